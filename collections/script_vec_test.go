package collections_test

import (
	"context"
	"fmt"
	"testing"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
)

// vecDriver runs scripts on a Vec.
type vecDriver[T comparable] struct {
	commonMethods
	r *collections.VecReader[T]
	w *collections.Vec[T]
}

func openVec[T comparable](net *mosaik.Network, name string, reader bool, opts ...collections.Option) (driver, error) {
	if reader {
		r, err := collections.NewVecReader[T](net, name, opts...)
		return vecDriver[T]{r, r, nil}, err
	}
	w, err := collections.NewVec[T](net, name, opts...)
	if err != nil {
		return nil, err
	}
	return vecDriver[T]{w, &w.VecReader, w}, nil
}

func (d vecDriver[T]) exec(ctx context.Context, verb string, args []string) (string, collections.Version, error) {
	at := func(i int) int { return parseArg[int](args[i]) }
	switch verb {
	case "push":
		return formatOutcome(d.w.PushBack(ctx, parseArg[T](args[0])))
	case "pushfront":
		return formatOutcome(d.w.PushFront(ctx, parseArg[T](args[0])))
	case "extend":
		return formatOutcome(d.w.Extend(ctx, parseArgs[T](args)...))
	case "fill":
		return formatOutcome(d.w.Extend(ctx, parseArgs[T](numberRange(args))...))
	case "insert":
		return formatOutcome(d.w.Insert(ctx, at(0), parseArg[T](args[1])))
	case "set":
		return formatOutcome(d.w.Set(ctx, at(0), parseArg[T](args[1])))
	case "swap":
		return formatOutcome(d.w.Swap(ctx, at(0), at(1)))
	case "pop":
		return formatOutcome(d.w.PopBack(ctx))
	case "popfront":
		return formatOutcome(d.w.PopFront(ctx))
	case "remove":
		return formatOutcome(d.w.Remove(ctx, at(0)))
	case "truncate":
		return formatOutcome(d.w.Truncate(ctx, at(0)))
	case "clear":
		return formatOutcome(d.w.Clear(ctx))
	}
	return unknownVerb(verb)
}

func (d vecDriver[T]) dump() (string, error) {
	var out []string
	first := make(map[T]int)
	for i, v := range d.r.All() {
		if _, seen := first[v]; !seen {
			first[v] = i
		}
		got, ok := d.r.Get(i)
		if !ok || got != v || i != len(out) {
			return "", fmt.Errorf("All yields %d=%v, but Get returns %v, %v", i, v, got, ok)
		}
		if i < 10 { // Index is a linear search
			if at, ok := d.r.Index(v); !ok || at != first[v] || !d.r.Contains(v) {
				return "", fmt.Errorf("the first %v is at %d, but Index returns %v, %v", v, first[v], at, ok)
			}
		}
		out = append(out, fmt.Sprint(v))
	}
	front, some := d.r.Front()
	back, _ := d.r.Back()
	if some != (len(out) > 0) || some && (fmt.Sprint(front) != out[0] || fmt.Sprint(back) != out[len(out)-1]) {
		return "", fmt.Errorf("Front is %v, Back is %v of %v", front, back, out)
	}
	for _, i := range []int{-1, len(out), len(out) + 1} {
		if v, ok := d.r.Get(i); ok {
			return "", fmt.Errorf("Get(%d) returns %v for a position out of range", i, v)
		}
	}
	return formatElements(d, out)
}

// defects: 45, 48
func TestVecScripts(t *testing.T) {
	t.Parallel()
	numbers, texts := openVec[int], openVec[string]
	runScripts(t, []script{
		// spec: collections/vec/smoke_no_catchup
		{"smoke_no_catchup", numbers, `wr
			push 10 | 10
			pushfront 5 | 5 10
			extend 20 30 = 2 true | 5 10 20 30
			insert 1 7 = 0 true | 5 7 10 20 30
			set 1 8 = 7 true | 5 8 10 20 30
			swap 0 4 = 0 true | 30 8 10 20 5
			pop = 5 true | 30 8 10 20
			popfront = 30 true | 8 10 20
			remove 0 = 8 true | 10 20
			truncate 1 = 1 true | 10
			clear = 1 true | nothing`},
		// spec: collections/vec/catchup_single_reader
		{"catchup_single_reader", numbers, `w
			fill 0 100
			extend 100 101 102 103 104 105 106
			open r | #107
			remove 50 = 50 true | #106
			set 50 1 = 51 true
			set 104 1 = 105 true | #106`},
		// spec: collections/vec/multiple_readers
		{"multiple_readers", numbers, `wrrr
			fill 1 6 | 1 2 3 4 5
			pushfront 0 | 0 1 2 3 4 5
			pop = 5 true | 0 1 2 3 4`},
		// spec: collections/vec/multiple_writers
		{"multiple_writers", numbers, `wwr
			0 push 1
			1 push 2
			0 push 3 | 1 2 3
			1 extend 4 5 | 1 2 3 4 5`},
		// spec: collections/vec/catchup_multiple_readers
		{"catchup_multiple_readers", numbers, `w
			fill 0 50
			push 50
			open r | #51
			fill 51 81
			push 81
			open r | #82`},
		// spec: collections/vec/push_front_back_ordering
		{"push_front_back_ordering", numbers, `wr
			push 3
			pushfront 2
			push 4
			pushfront 1
			push 5 | 1 2 3 4 5`},
		// spec: collections/vec/pop_until_empty
		{"pop_until_empty", numbers, `wr
			extend 1 2 3
			pop = 3 true
			pop = 2 true
			pop = 1 true | nothing
			pop = 0 false | nothing
			extend 4 5 6
			popfront = 4 true
			popfront = 5 true
			popfront = 6 true | nothing
			popfront = 0 false | nothing`},
		// spec: collections/vec/swap_variations
		{"swap_variations", numbers, `wr
			extend 1 2 3
			swap 0 2 = 0 true | 3 2 1
			swap 1 1 = 0 true | 3 2 1
			swap 0 3 = 0 false | 3 2 1
			swap -1 0 = 0 false | 3 2 1`},
		// spec: collections/vec/insert_at_positions
		{"insert_at_positions", numbers, `wr
			insert 0 30 = 0 true
			insert 0 10
			insert 2 90
			insert 2 50 | 10 30 50 90
			insert 5 1 = 0 false | 10 30 50 90
			insert -1 1 = 0 false | 10 30 50 90`},
		// spec: collections/vec/truncate_edge_cases
		{"truncate_edge_cases", numbers, `wr
			fill 1 6
			truncate 10 = 0 false | 1 2 3 4 5
			truncate 5 = 0 false | 1 2 3 4 5
			truncate 3 = 2 true | 1 2 3
			truncate 0 = 3 true | nothing
			truncate 0 = 0 false | nothing`},
		// spec: collections/vec/clear_then_rebuild
		{"clear_then_rebuild", numbers, `wr
			fill 0 5
			clear = 5 true | nothing
			push 100 | 100`},
		// spec: collections/vec/extend_empty
		{"extend_empty", numbers, `wr
			push 1
			extend = 0 false | 1
			push 2 | 1 2`},
		// spec: collections/vec/remove_out_of_bounds
		{"remove_out_of_bounds", numbers, `wr
			extend 1 2
			remove 2 = 0 false | 1 2
			remove -1 = 0 false | 1 2
			set 2 9 = 0 false | 1 2
			set -1 9 = 0 false | 1 2`},
		// spec: collections/vec/many_writers_many_readers
		{"many_writers_many_readers", numbers, `wwrr
			0 push 10
			1 push 20
			0 extend 30 40
			1 extend 50 60
			1 popfront = 10 true | 20 30 40 50 60`},
		// spec: collections/vec/late_writer_catchup
		{"late_writer_catchup", numbers, `w
			fill 0 5
			open w | 0 1 2 3 4
			1 push 5 | 0 1 2 3 4 5`},
		// spec: collections/vec/writer_reads_own_writes
		{"writer_reads_own_writes", texts, `w
			extend a b a c | a b a c
			remove 0 = a true | b a c`},

		// spec: collections/sync/string_elements (V)
		{"string_elements", texts, `wr
			fill 0 50 | #50
			open r | #50`},
		// spec: collections/sync/mixed_mutations (V)
		{"mixed_mutations", numbers, `wr
			fill 0 10 | 0 1 2 3 4 5 6 7 8 9
			popfront | 1 2 3 4 5 6 7 8 9
			pop | 1 2 3 4 5 6 7 8
			remove 2 | 1 2 4 5 6 7 8
			insert 2 30 | 1 2 30 4 5 6 7 8
			swap 0 7 | 8 2 30 4 5 6 7 1
			truncate 4 | 8 2 30 4
			pushfront 0 | 0 8 2 30 4
			push 9 | 0 8 2 30 4 9
			open r | 0 8 2 30 4 9`},
	})
}
