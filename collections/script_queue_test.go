package collections_test

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
)

// queueDriver runs scripts on a PriorityQueue. Entries are written as priority:key=value, from the lowest priority to
// the highest.
type queueDriver[P cmp.Ordered, K, V comparable] struct {
	commonMethods
	r *collections.PriorityQueueReader[P, K, V]
	w *collections.PriorityQueue[P, K, V]
}

func openQueue[P cmp.Ordered, K, V comparable](net *mosaik.Network, name string, reader bool, opts ...collections.Option) (driver, error) {
	if reader {
		r, err := collections.NewPriorityQueueReader[P, K, V](net, name, opts...)
		return queueDriver[P, K, V]{r, r, nil}, err
	}
	w, err := collections.NewPriorityQueue[P, K, V](net, name, opts...)
	if err != nil {
		return nil, err
	}
	return queueDriver[P, K, V]{w, &w.PriorityQueueReader, w}, nil
}

func parseEntries[P cmp.Ordered, K, V comparable](args []string) (out []collections.Entry[P, K, V]) {
	for _, a := range args {
		p, rest, _ := strings.Cut(a, ":")
		k, v, _ := strings.Cut(rest, "=")
		out = append(out, collections.Entry[P, K, V]{Priority: parseArg[P](p), Key: parseArg[K](k), Value: parseArg[V](v)})
	}
	return out
}

func (d queueDriver[P, K, V]) exec(ctx context.Context, verb string, args []string) (string, collections.Version, error) {
	switch verb {
	case "push":
		e := parseEntries[P, K, V](args)[0]
		return formatOutcome(d.w.Push(ctx, e.Priority, e.Key, e.Value))
	case "pushall":
		return formatOutcome(d.w.PushAll(ctx, parseEntries[P, K, V](args)...))
	case "fill": // the priority is ten times the key
		var all []string
		for _, n := range numberRange(args) {
			all = append(all, n+"0:"+n+"="+n)
		}
		return formatOutcome(d.w.PushAll(ctx, parseEntries[P, K, V](all)...))
	case "popmin":
		return formatOutcome(d.w.PopMin(ctx))
	case "popmax":
		return formatOutcome(d.w.PopMax(ctx))
	case "removemany":
		return formatOutcome(d.w.RemoveMany(ctx, parseArgs[K](args)...))
	case "between":
		return formatOutcome(d.w.RemoveRange(ctx, parseArg[P](args[0]), parseArg[P](args[1])))
	case "below":
		return formatOutcome(d.w.RemoveBelow(ctx, parseArg[P](args[0])))
	case "above":
		return formatOutcome(d.w.RemoveAbove(ctx, parseArg[P](args[0])))
	case "clear":
		return formatOutcome(d.w.Clear(ctx))
	}
	k := parseArg[K](args[0])
	switch verb {
	case "priority":
		return formatOutcome(d.w.SetPriority(ctx, k, parseArg[P](args[1])))
	case "value":
		return formatOutcome(d.w.SetValue(ctx, k, parseArg[V](args[1])))
	case "cas":
		return formatOutcome(d.w.CompareAndSwap(ctx, k, parseArg[V](args[1]), parseArg[V](args[2])))
	case "car":
		return formatOutcome(d.w.CompareAndRemove(ctx, k, parseArg[V](args[1])))
	case "remove":
		return formatOutcome(d.w.Remove(ctx, k))
	}
	return unknownVerb(verb)
}

func (d queueDriver[P, K, V]) dump() (string, error) {
	up, down := slices.Collect(d.r.Ascend()), slices.Collect(d.r.Descend())
	byPriority := func(a, b collections.Entry[P, K, V]) int { return cmp.Compare(b.Priority, a.Priority) }
	if sorted := slices.Clone(up); !slices.Equal(down, sorted) {
		slices.SortStableFunc(sorted, byPriority)
		if !slices.Equal(down, sorted) {
			return "", fmt.Errorf("ascending %v, descending %v", up, down)
		}
	}
	lowest, some := d.r.Min()
	highest, _ := d.r.Max()
	if some != (len(up) > 0) || some && (lowest != up[0] || highest != down[0]) {
		return "", fmt.Errorf("Min is %v, Max is %v of %v", lowest, highest, up)
	}
	var out []string
	for _, e := range up {
		v, ok := d.r.Get(e.Key)
		if priority, _ := d.r.Priority(e.Key); !ok || v != e.Value || priority != e.Priority || !d.r.Has(e.Key) {
			return "", fmt.Errorf("%v, but Get returns %v, %v and Priority returns %v", e, v, ok, priority)
		}
		out = append(out, fmt.Sprintf("%v:%v=%v", e.Priority, e.Key, e.Value))
	}
	return formatElements(d, out)
}

// bounded returns an opener for queues with capacity n.
func bounded(n int) opener {
	return func(net *mosaik.Network, name string, reader bool, opts ...collections.Option) (driver, error) {
		return openQueue[int, string, int](net, name, reader, append(opts, collections.Bounded(n))...)
	}
}

// defects: 48
func TestQueueScripts(t *testing.T) {
	t.Parallel()
	numbers, texts := openQueue[int, int, int], openQueue[int, string, string]
	runScripts(t, []script{
		// spec: collections/depq/smoke_no_catchup
		{"smoke_no_catchup", numbers, `wr
			clear = 0 false | nothing
			push 10:1=100 = 0 false | 10:1=100
			push 20:2=200 | 10:1=100 20:2=200
			push 5:2=201 = 200 true | 5:2=201 10:1=100
			pushall 30:3=300 -7:4=400 = 2 true | -7:4=400 5:2=201 10:1=100 30:3=300
			remove 2 = 201 true | -7:4=400 10:1=100 30:3=300
			popmin = {-7 4 400} true | 10:1=100 30:3=300
			popmax = {30 3 300} true | 10:1=100
			clear = 1 true | nothing
			popmin = {0 0 0} false | nothing
			popmax = {0 0 0} false | nothing`},
		// spec: collections/depq/catchup_single_reader
		{"catchup_single_reader", numbers, `w
			fill 0 100
			pushall 1000:100=1 1010:101=1 1020:102=1
			open r | #103
			remove 50 = 50 true | #102
			popmin = {0 0 0} true
			popmax = {1020 102 1} true | #100`},
		// spec: collections/depq/multiple_readers
		{"multiple_readers", numbers, `wrrr
			fill 1 6 | 10:1=1 20:2=2 30:3=3 40:4=4 50:5=5
			push 60:6=6 | #6
			remove 1 | 20:2=2 30:3=3 40:4=4 50:5=5 60:6=6`},
		// spec: collections/depq/multiple_writers
		{"multiple_writers", numbers, `wwr
			0 push 10:1=1
			1 push 20:2=2
			0 push 5:3=3 | 5:3=3 10:1=1 20:2=2
			1 pushall 1:4=4 30:5=5 | 1:4=4 5:3=3 10:1=1 20:2=2 30:5=5`},
		// spec: collections/depq/catchup_multiple_readers
		{"catchup_multiple_readers", numbers, `w
			fill 0 50
			push 1:50=1
			open r | #51
			fill 51 81
			push 1:81=1
			open r | #82`},
		// spec: collections/depq/insert_overwrite
		{"insert_overwrite", numbers, `wr
			push 10:1=100
			push 99:1=200 = 100 true | 99:1=200`},
		// spec: collections/depq/update_priority
		{"update_priority", numbers, `wr
			pushall 10:1=1 20:2=2 30:3=3
			priority 1 50 = 1 true | 20:2=2 30:3=3 50:1=1
			priority 9 1 = 0 false | 20:2=2 30:3=3 50:1=1`},
		// spec: collections/depq/update_value
		{"update_value", numbers, `wr
			push 10:1=200
			value 1 999 = 200 true | 10:1=999
			value 9 1 = 0 false | 10:1=999`},
		// spec: collections/depq/remove_range
		{"remove_range", numbers, `wr
			fill 1 6 | #5
			below 25 = 2 true | 30:3=3 40:4=4 50:5=5
			above 40 = 1 true | 30:3=3 40:4=4
			between 41 50 = 0 false | #2
			between 50 41 = 0 false | #2
			between 30 40 = 2 true | nothing`},
		// spec: collections/depq/remove_nonexistent
		{"remove_nonexistent", numbers, `wr
			push 10:1=1
			remove 2 = 0 false | 10:1=1`},
		// spec: collections/depq/clear_then_rebuild
		{"clear_then_rebuild", numbers, `wr
			fill 0 5
			clear = 5 true | nothing
			push 1:1=1 | 1:1=1`},
		// spec: collections/depq/extend_empty
		{"extend_empty", numbers, `wr
			push 1:1=1
			pushall = 0 false | 1:1=1`},
		// spec: collections/depq/extend_overwrite
		{"extend_overwrite", numbers, `wr
			pushall 10:1=1 20:2=2 30:3=3
			pushall 25:1=11 5:3=33 40:4=4 = 1 true | 5:3=33 20:2=2 25:1=11 40:4=4`},
		// spec: collections/depq/same_priority_bucket
		{"same_priority_bucket", numbers, `wr
			pushall 10:3=3 10:1=1 10:2=2 20:4=4 | 10:3=3 10:1=1 10:2=2 20:4=4
			remove 3 | 10:1=1 10:2=2 20:4=4
			push 10:1=9 | 10:1=9 10:2=2 20:4=4
			removemany 1 2 | 20:4=4`},
		// spec: collections/depq/many_writers_many_readers
		{"many_writers_many_readers", numbers, `wwrr
			0 push 1:1=1
			1 push 2:2=2
			0 pushall 3:3=3 4:4=4
			1 pushall 5:5=5 6:6=6
			1 remove 1 | 2:2=2 3:3=3 4:4=4 5:5=5 6:6=6`},
		// spec: collections/depq/late_writer_catchup
		{"late_writer_catchup", numbers, `w
			fill 0 5
			open w | #5
			1 push 7:7=7 | #6`},
		// spec: collections/depq/writer_reads_own_writes
		{"writer_reads_own_writes", texts, `w
			push 2:b=two
			push 1:z=one | 1:z=one 2:b=two`},
		// spec: collections/depq/remove_all_entries
		{"remove_all_entries", numbers, `wr
			pushall 1:1=1 2:2=2
			remove 2
			remove 1 | nothing
			push 3:3=3 | 3:3=3`},
		// spec: collections/depq/remove_keys
		{"remove_keys", numbers, `wr
			fill 1 6
			removemany 1 2 3 9 = 3 true | 40:4=4 50:5=5
			removemany 4 = 1 true | 50:5=5
			removemany = 0 false | 50:5=5
			push 1:1=1 | 1:1=1 50:5=5`},
		// spec: collections/depq/remove_range_empty
		{"remove_range_empty", numbers, `wr
			between 1 10 = 0 false | nothing
			below 10 = 0 false
			above 10 = 0 false | nothing`},
		// spec: collections/depq/iter_ordering_after_mutations
		{"iter_ordering_after_mutations", numbers, `wr
			pushall 10:1=1 20:2=2 30:3=3 40:4=4
			push 45:5=5
			remove 3
			priority 1 50 | 20:2=2 40:4=4 45:5=5 50:1=1`},
		// spec: collections/depq/compare_exchange_value_success
		{"compare_exchange_value_success", numbers, `wr
			push 10:1=100
			cas 1 100 200 = 200 true | 10:1=200`},
		// spec: collections/depq/compare_exchange_value_remove
		{"compare_exchange_value_remove", numbers, `wr
			pushall 10:1=100 20:2=200
			car 1 100 = 100 true | 20:2=200`},
		// spec: collections/depq/compare_exchange_value_mismatch
		{"compare_exchange_value_mismatch", numbers, `wr
			push 10:1=100
			cas 1 101 200 = 100 false | 10:1=100
			car 1 101 = 100 false | 10:1=100`},
		// spec: collections/depq/compare_exchange_value_missing_key
		{"compare_exchange_value_missing_key", numbers, `wr
			cas 1 100 200 = 0 false | nothing
			push 10:2=1
			cas 1 0 200 = 0 false | 10:2=1
			car 1 0 = 0 false | 10:2=1`},
		// spec: collections/depq/compare_exchange_value_replicates_to_readers
		{"compare_exchange_value_replicates_to_readers", numbers, `wrr
			push 10:1=100
			cas 1 100 200 | 10:1=200`},
		// spec: collections/depq/compare_exchange_value_chained
		{"compare_exchange_value_chained", numbers, `wr
			push 10:1=100
			cas 1 100 200
			cas 1 200 300 | 10:1=300
			car 1 300 | nothing`},
		// spec: collections/depq/compare_exchange_value_preserves_priority
		{"compare_exchange_value_preserves_priority", numbers, `wr
			fill 1 4
			cas 2 2 9 | 10:1=1 20:2=9 30:3=3`},
		// spec: collections/depq/compare_exchange_value_mixed_with_mutations
		{"compare_exchange_value_mixed_with_mutations", numbers, `wr
			push 10:1=1
			value 1 2
			cas 1 2 3 = 3 true | 10:1=3
			priority 1 20
			cas 1 3 4 = 4 true | 20:1=4
			push 5:1=5
			cas 1 4 6 = 5 false | 5:1=5`},
		// spec: collections/depq/compare_exchange_value_catchup
		{"compare_exchange_value_catchup", numbers, `w
			pushall 10:1=1 20:2=2
			cas 1 1 11
			cas 2 2 22
			open r | 10:1=11 20:2=22`},
		// spec: collections/depq/compare_exchange_value_remove_affects_minmax
		{"compare_exchange_value_remove_affects_minmax", numbers, `wr
			fill 1 5
			car 1 1 | 20:2=2 30:3=3 40:4=4
			car 4 4 | 20:2=2 30:3=3`},
		// spec: collections/depq/bounded_evicts_lowest_priority
		{"bounded_evicts_lowest_priority", bounded(3), `wr
			pushall 10:a=1 20:b=2 30:c=3
			push 40:d=4 = 0 false | 20:b=2 30:c=3 40:d=4`},
		// spec: collections/depq/bounded_insert_lower_than_all
		{"bounded_insert_lower_than_all", bounded(2), `wr
			pushall 10:a=1 20:b=2
			push 5:c=3 = 0 false | 10:a=1 20:b=2`},
		// spec: collections/depq/bounded_extend_evicts_multiple
		{"bounded_extend_evicts_multiple", bounded(3), `wr
			pushall 10:a=1 20:b=2
			pushall 30:c=3 5:d=4 40:e=5 | 20:b=2 30:c=3 40:e=5`},
		// spec: collections/depq/bounded_update_priority_no_eviction
		{"bounded_update_priority_no_eviction", bounded(3), `wr
			pushall 10:a=1 20:b=2 30:c=3
			priority a 50 | 20:b=2 30:c=3 50:a=1`},
		// spec: collections/depq/bounded_upsert_no_eviction
		{"bounded_upsert_no_eviction", bounded(2), `wr
			pushall 10:a=1 20:b=2
			push 5:a=9 = 1 true | 5:a=9 20:b=2`},

		// spec: collections/sync/overwrite_keys (P)
		{"overwrite_keys", numbers, `wr
			fill 0 100
			fill 0 100 = 0 false | #100
			push 0:99=1 = 99 true
			open r | #100`},
		// spec: collections/sync/remove_range_sync (P)
		{"remove_range_sync", numbers, `wr
			fill 0 100
			between 200 499 = 30 true | #70
			open r | #70`},
		// spec: collections/sync/min_max_after_sync (P)
		{"min_max_after_sync", numbers, `w
			pushall 500:1=1 999:2=2 3:3=3 1:4=4 700:5=5
			open r | 1:4=4 3:3=3 500:1=1 700:5=5 999:2=2`},
		// spec: collections/sync/mixed_mutations (P)
		{"mixed_mutations", numbers, `wr
			fill 1 6 | #5
			push 15:1=9 | 15:1=9 20:2=2 30:3=3 40:4=4 50:5=5
			priority 2 5 | 5:2=2 15:1=9 30:3=3 40:4=4 50:5=5
			value 3 33 | 5:2=2 15:1=9 30:3=33 40:4=4 50:5=5
			remove 4 | 5:2=2 15:1=9 30:3=33 50:5=5
			cas 5 5 55 | 5:2=2 15:1=9 30:3=33 50:5=55
			between 10 20 | 5:2=2 30:3=33 50:5=55
			popmin | 30:3=33 50:5=55
			push 30:6=6 | 30:3=33 30:6=6 50:5=55
			open r | 30:3=33 30:6=6 50:5=55`},
	})
}
