package collections_test

import (
	"context"
	"fmt"
	"testing"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/testnet"
)

// setDriver runs scripts on a Set.
type setDriver[T comparable] struct {
	commonMethods
	r *collections.SetReader[T]
	w *collections.Set[T]
}

func openSet[T comparable](net *mosaik.Network, name string, reader bool, opts ...collections.Option) (driver, error) {
	if reader {
		r, err := collections.NewSetReader[T](net, name, opts...)
		return setDriver[T]{r, r, nil}, err
	}
	w, err := collections.NewSet[T](net, name, opts...)
	if err != nil {
		return nil, err
	}
	return setDriver[T]{w, &w.SetReader, w}, nil
}

func (d setDriver[T]) exec(ctx context.Context, verb string, args []string) (string, collections.Version, error) {
	switch verb {
	case "add":
		return formatOutcome(d.w.Add(ctx, parseArg[T](args[0])))
	case "addall":
		return formatOutcome(d.w.AddAll(ctx, parseArgs[T](args)...))
	case "fill":
		return formatOutcome(d.w.AddAll(ctx, parseArgs[T](numberRange(args))...))
	case "remove":
		return formatOutcome(d.w.Remove(ctx, parseArg[T](args[0])))
	case "removeall":
		return formatOutcome(d.w.RemoveAll(ctx, parseArgs[T](args)...))
	case "clear":
		return formatOutcome(d.w.Clear(ctx))
	}
	return unknownVerb(verb)
}

func (d setDriver[T]) dump() (string, error) {
	var out []string
	for v := range d.r.All() {
		if !d.r.Has(v) {
			return "", fmt.Errorf("All yields %v, but Has returns false", v)
		}
		out = append(out, fmt.Sprint(v))
	}
	return formatElements(d, out)
}

func TestSetScripts(t *testing.T) {
	t.Parallel()
	numbers, texts := openSet[int], openSet[string]
	runScripts(t, []script{
		// spec: collections/set/smoke_no_catchup
		{"smoke_no_catchup", numbers, `wr
			clear = 0 false | nothing
			add 1 = 1 true | 1
			add 1 = 1 false | 1
			addall 1 2 3 4 5 = 4 true | 1 2 3 4 5
			remove 3 = 3 true | 1 2 4 5
			clear = 4 true | nothing`},
		// spec: collections/set/catchup_single_reader
		{"catchup_single_reader", numbers, `w
			fill 0 100
			addall 100 101 102
			open r | #103
			remove 50 = 50 true | #102`},
		// spec: collections/set/multiple_readers
		{"multiple_readers", numbers, `wrrr
			fill 1 6 | 1 2 3 4 5
			add 6 | 1 2 3 4 5 6
			remove 1 | 2 3 4 5 6`},
		// spec: collections/set/multiple_writers
		{"multiple_writers", numbers, `wwr
			0 add 1
			1 add 2
			0 add 3 | 1 2 3
			1 addall 4 5 | 1 2 3 4 5`},
		// spec: collections/set/catchup_multiple_readers
		{"catchup_multiple_readers", numbers, `w
			fill 0 50
			add 50
			open r | #51
			fill 51 81
			add 81
			open r | #82`},
		// spec: collections/set/insert_duplicate
		{"insert_duplicate", numbers, `wr
			add 1 = 1 true
			add 1 = 1 false
			add 1 = 1 false | 1`},
		// spec: collections/set/extend_with_duplicates
		{"extend_with_duplicates", numbers, `wr
			addall 1 2 3 = 3 true
			addall 2 3 4 5 5 = 2 true | 1 2 3 4 5`},
		// spec: collections/set/remove_nonexistent
		{"remove_nonexistent", numbers, `wr
			addall 1 2
			remove 3 = 3 false | 1 2`},
		// spec: collections/set/clear_then_rebuild
		{"clear_then_rebuild", numbers, `wr
			addall 1 2 3
			clear | nothing
			add 4 | 4`},
		// spec: collections/set/extend_empty
		{"extend_empty", numbers, `wr
			add 1
			addall = 0 false | 1`},
		// spec: collections/set/many_writers_many_readers
		{"many_writers_many_readers", numbers, `wwrr
			0 add 1
			1 add 2
			0 addall 3 4
			1 addall 5 6
			1 remove 1 | 2 3 4 5 6`},
		// spec: collections/set/late_writer_catchup
		{"late_writer_catchup", numbers, `w
			fill 0 5
			open w | 0 1 2 3 4
			1 add 5 | 0 1 2 3 4 5`},
		// spec: collections/set/writer_reads_own_writes
		{"writer_reads_own_writes", texts, `w
			addall pear apple | apple pear
			add fig = fig true | apple fig pear`},
		// spec: collections/set/remove_all_elements
		{"remove_all_elements", numbers, `wr
			addall 1 2 3
			remove 1
			remove 2
			remove 3 | nothing
			add 4 | 4`},
		// spec: collections/set/remove_many
		{"remove_many", numbers, `wr
			fill 1 6
			removeall 1 3 5 9 = 3 true | 2 4
			removeall 2 = 1 true | 4
			removeall = 0 false | 4`},

		// spec: collections/sync/insert_duplicates (S)
		{"insert_duplicates", numbers, `wr
			fill 0 100 = 100 true
			fill 0 100 = 0 false | #100
			open r | #100`},
		// spec: collections/sync/remove_nonexistent_values (S)
		{"remove_nonexistent_values", numbers, `wr
			fill 0 10
			removeall 10 11 12 = 0 false | #10
			remove 3 = 3 true | #9
			open r | #9`},
		// spec: collections/sync/string_elements (S)
		{"string_elements", texts, `wr
			fill 0 50 | #50
			open r | #50`},
		// spec: collections/sync/mixed_mutations (S)
		{"mixed_mutations", numbers, `wr
			fill 1 6 | 1 2 3 4 5
			add 6 | 1 2 3 4 5 6
			remove 2 | 1 3 4 5 6
			removeall 3 4 | 1 5 6
			clear | nothing
			addall 8 7 | 7 8
			open r | 7 8`},
	})
}

// spec: collections/set/subset_check
func TestSubset(t *testing.T) {
	t.Parallel()
	withNet(t, 3, func(t *testing.T, net *testnet.Net) {
		s := mustOpen[*collections.Set[int]](t)(collections.NewSet[int](net.Node(0), "s"))
		o := mustWrite[int](t)(s.AddAll(t.Context(), 1, 2, 3))
		var rs []*collections.SetReader[int]
		for i := range 2 {
			r := mustOpen[*collections.SetReader[int]](t)(collections.NewSetReader[int](net.Node(1+i), "s"))
			waitVersion(t, o.Version, r)
			rs = append(rs, r)
		}
		if !rs[0].SubsetOf(rs[1]) || !rs[1].SubsetOf(rs[0]) || !s.SubsetOf(rs[0]) {
			t.Error("equal sets are not subsets of each other")
		}
		other := mustOpen[*collections.Set[int]](t)(collections.NewSet[int](net.Node(0), "other"))
		mustWrite[int](t)(other.AddAll(t.Context(), 1, 2))
		if !other.SubsetOf(rs[0]) || rs[0].SubsetOf(other) {
			t.Error("the smaller set is not the only subset")
		}
	})
}
