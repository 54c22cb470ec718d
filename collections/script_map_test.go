package collections_test

import (
	"context"
	"fmt"
	"iter"
	"slices"
	"strings"
	"testing"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
)

// mapDriver runs scripts on a Map. Entries are written as key=value.
type mapDriver[K, V comparable] struct {
	commonMethods
	r *collections.MapReader[K, V]
	w *collections.Map[K, V]
}

func openMap[K, V comparable](net *mosaik.Network, name string, reader bool, opts ...collections.Option) (driver, error) {
	if reader {
		r, err := collections.NewMapReader[K, V](net, name, opts...)
		return mapDriver[K, V]{r, r, nil}, err
	}
	w, err := collections.NewMap[K, V](net, name, opts...)
	if err != nil {
		return nil, err
	}
	return mapDriver[K, V]{w, &w.MapReader, w}, nil
}

func parsePairs[K, V any](args []string) iter.Seq2[K, V] {
	return func(yield func(K, V) bool) {
		for _, a := range args {
			k, v, _ := strings.Cut(a, "=")
			if !yield(parseArg[K](k), parseArg[V](v)) {
				return
			}
		}
	}
}

func (d mapDriver[K, V]) exec(ctx context.Context, verb string, args []string) (string, collections.Version, error) {
	var k K
	if len(args) > 0 && verb != "putall" {
		k = parseArg[K](args[0])
	}
	switch verb {
	case "put":
		return formatOutcome(d.w.Put(ctx, k, parseArg[V](args[1])))
	case "add":
		return formatOutcome(d.w.PutIfAbsent(ctx, k, parseArg[V](args[1])))
	case "putall":
		return formatOutcome(d.w.PutAll(ctx, parsePairs[K, V](args)))
	case "fill": // the value is ten times the key
		var all []string
		for _, n := range numberRange(args) {
			all = append(all, n+"="+n+"0")
		}
		return formatOutcome(d.w.PutAll(ctx, parsePairs[K, V](all)))
	case "cas":
		return formatOutcome(d.w.CompareAndSwap(ctx, k, parseArg[V](args[1]), parseArg[V](args[2])))
	case "cad":
		return formatOutcome(d.w.CompareAndDelete(ctx, k, parseArg[V](args[1])))
	case "sum":
		return formatOutcome(d.w.Add(ctx, k, parseArg[V](args[1])))
	case "none": // an update that removes the key
		return formatOutcome(d.w.Update(ctx, k, func(v V, _ bool) (V, bool) { return v, false }))
	case "delete":
		return formatOutcome(d.w.Delete(ctx, k))
	case "deletemany":
		return formatOutcome(d.w.DeleteMany(ctx, parseArgs[K](args)...))
	case "clear":
		return formatOutcome(d.w.Clear(ctx))
	}
	return unknownVerb(verb)
}

func (d mapDriver[K, V]) dump() (string, error) {
	var out []string
	keys, values := slices.Collect(d.r.Keys()), slices.Collect(d.r.Values())
	for k, v := range d.r.All() {
		if got, ok := d.r.Get(k); !ok || got != v || !d.r.Has(k) || keys[len(out)] != k || values[len(out)] != v {
			return "", fmt.Errorf("All yields %v=%v, but Get returns %v, %v", k, v, got, ok)
		}
		out = append(out, fmt.Sprintf("%v=%v", k, v))
	}
	return formatElements(d, out)
}

// defects: 48
func TestMapScripts(t *testing.T) {
	t.Parallel()
	numbers, texts := openMap[int, int], openMap[string, string]
	runScripts(t, []script{
		// spec: collections/map/catchup_single_reader
		{"catchup_single_reader", numbers, `w
			fill 0 100 = 100 true
			putall 100=1 101=2 102=3 = 3 true
			open r | #103
			delete 50 = 500 true | #102`},
		// spec: collections/map/multiple_readers
		{"multiple_readers", numbers, `wrrr
			putall 1=1 2=2 3=3 4=4 5=5 | 1=1 2=2 3=3 4=4 5=5
			put 6 6 = 0 false | #6
			delete 1 = 1 true | 2=2 3=3 4=4 5=5 6=6`},
		// spec: collections/map/multiple_writers
		{"multiple_writers", numbers, `wwr
			0 put 1 10
			1 put 2 20
			0 put 3 30 | 1=10 2=20 3=30
			1 putall 4=40 5=50 | 1=10 2=20 3=30 4=40 5=50`},
		// spec: collections/map/catchup_multiple_readers
		{"catchup_multiple_readers", numbers, `w
			fill 0 50
			put 50 1
			open r | #51
			fill 51 81
			put 81 1
			open r | #82`},
		// spec: collections/map/insert_overwrite
		{"insert_overwrite", numbers, `wr
			put 1 10 = 0 false
			put 1 99 = 10 true
			put 1 200 = 99 true | 1=200`},
		// spec: collections/map/extend_overwrite
		{"extend_overwrite", numbers, `wr
			putall 1=10 2=20 3=30 = 3 true
			putall 2=21 3=31 4=40 = 1 true | 1=10 2=21 3=31 4=40
			putall 5=1 5=2 | 1=10 2=21 3=31 4=40 5=2`},
		// spec: collections/map/remove_nonexistent
		{"remove_nonexistent", numbers, `wr
			putall 1=10 2=20 3=30
			delete 9 = 0 false | 1=10 2=20 3=30`},
		// spec: collections/map/clear_then_rebuild
		{"clear_then_rebuild", numbers, `wr
			putall 1=10 2=20 3=30
			clear = 3 true | nothing
			put 7 70 | 7=70
			clear
			clear = 0 false | nothing`},
		// spec: collections/map/extend_empty
		{"extend_empty", numbers, `wr
			put 1 10
			putall = 0 false | 1=10
			put 2 20 | 1=10 2=20`},
		// spec: collections/map/many_writers_many_readers
		{"many_writers_many_readers", numbers, `wwrr
			0 put 1 10
			1 put 2 20
			0 putall 3=30 4=40
			1 putall 5=50 6=60
			1 delete 1 = 10 true | 2=20 3=30 4=40 5=50 6=60`},
		// spec: collections/map/late_writer_catchup
		{"late_writer_catchup", numbers, `w
			fill 0 5
			open w | 0=0 1=10 2=20 3=30 4=40
			1 put 5 50 = 0 false | #6`},
		// spec: collections/map/writer_reads_own_writes
		{"writer_reads_own_writes", texts, `w
			put one eins | one=eins
			putall two=zwei three=drei | one=eins three=drei two=zwei`},
		// spec: collections/map/remove_all_entries
		{"remove_all_entries", numbers, `wr
			putall 1=10 2=20 3=30
			delete 2
			delete 1
			delete 3 | nothing
			put 4 40 | 4=40`},
		// spec: collections/map/remove_many
		{"remove_many", numbers, `wr
			fill 1 6
			deletemany 1 3 5 9 = 3 true | 2=20 4=40
			deletemany = 0 false | 2=20 4=40
			deletemany 7 8 = 0 false | 2=20 4=40
			put 6 60 | 2=20 4=40 6=60`},
		// spec: collections/map/compare_exchange_success
		{"compare_exchange_success", numbers, `wr
			put 1 10
			cas 1 10 99 = 99 true | 1=99`},
		// spec: collections/map/compare_exchange_insert_new_key
		{"compare_exchange_insert_new_key", numbers, `wr
			add 1 10 = 10 true | 1=10`},
		// spec: collections/map/compare_exchange_remove_key
		{"compare_exchange_remove_key", numbers, `wr
			putall 1=10 2=20
			cad 1 10 = 10 true | 2=20`},
		// spec: collections/map/compare_exchange_mismatch_no_change
		{"compare_exchange_mismatch_no_change", numbers, `wr
			put 1 10
			cas 1 11 99 = 10 false | 1=10
			cad 1 11 = 10 false | 1=10
			add 1 99 = 10 false | 1=10`},
		// spec: collections/map/compare_exchange_mismatch_on_missing_key
		{"compare_exchange_mismatch_on_missing_key", numbers, `wr
			cas 1 10 99 = 0 false | nothing
			cas 1 0 99 = 0 false | nothing
			cad 1 0 = 0 false | nothing`},
		// spec: collections/map/compare_exchange_replicates_to_readers
		{"compare_exchange_replicates_to_readers", numbers, `wrr
			putall 1=10 2=20
			cas 1 10 100 | 1=100 2=20`},
		// spec: collections/map/compare_exchange_chained
		{"compare_exchange_chained", numbers, `wr
			add 1 1
			cas 1 1 2
			cas 1 2 3 | 1=3
			cad 1 3 | nothing`},
		// spec: collections/map/compare_exchange_mixed_with_insert_remove
		{"compare_exchange_mixed_with_insert_remove", numbers, `wr
			put 1 10
			cas 1 10 11
			put 1 12
			cas 1 11 99 = 12 false | 1=12
			delete 1
			add 1 13 = 13 true | 1=13
			clear
			cas 1 13 99 = 0 false | nothing`},
		// spec: collections/map/compare_exchange_multiple_keys
		{"compare_exchange_multiple_keys", numbers, `wr
			putall 1=10 2=20 3=30 4=40
			cas 1 10 11
			cad 2 20
			cas 3 31 99 = 30 false | 1=11 3=30 4=40`},
		// spec: collections/map/compare_exchange_none_to_none
		{"compare_exchange_none_to_none", numbers, `wr
			none 1 = 0 false | nothing`},
		// spec: collections/map/compare_exchange_catchup
		{"compare_exchange_catchup", numbers, `w
			putall 1=10 2=20 3=30
			cas 1 10 11
			cad 3 30
			open r | 1=11 2=20`},
		// spec: collections/map/compare_exchange_string_keys
		{"compare_exchange_string_keys", texts, `wr
			add name ada = ada true | name=ada
			cas name ada grace | name=grace
			cad name grace | nothing`},
		{"sums", numbers, `wwr
			0 sum 1 10 = 10 false | 1=10
			1 sum 1 -3 = 7 true | 1=7
			put 2 20
			sum 2 0 = 20 true | 1=7 2=20`},

		// spec: collections/sync/overwrite_keys (M)
		{"overwrite_keys", numbers, `wr
			fill 0 100
			fill 0 100 = 0 false | #100
			cas 99 990 1
			open r | #100`},
		// spec: collections/sync/extend_with_overlapping_keys (M)
		{"extend_with_overlapping_keys", numbers, `wr
			fill 0 100
			put 70 1
			fill 50 150 = 50 true | #150
			cas 70 700 2 = 2 true
			open r | #150`},
		// spec: collections/sync/remove_nonexistent_keys (M)
		{"remove_nonexistent_keys", numbers, `wr
			fill 0 10
			deletemany 10 11 12 = 0 false | #10
			delete 3 = 30 true | #9
			open r | #9`},
		// spec: collections/sync/string_keys (M)
		{"string_keys", texts, `wr
			fill 0 50 | #50
			open r | #50`},
		// spec: collections/sync/mixed_mutations (M)
		{"mixed_mutations", numbers, `wr
			fill 1 6 | 1=10 2=20 3=30 4=40 5=50
			put 1 11 = 10 true | 1=11 2=20 3=30 4=40 5=50
			delete 2 = 20 true | 1=11 3=30 4=40 5=50
			deletemany 3 4 | 1=11 5=50
			cas 5 50 51 | 1=11 5=51
			add 6 60 | 1=11 5=51 6=60
			cad 1 11 | 5=51 6=60
			clear | nothing
			putall 1=1 2=2 | 1=1 2=2
			open r | 1=1 2=2`},
	})
}
