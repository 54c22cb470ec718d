package collections_test

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// cellDriver runs scripts on a Cell or a Once.
type cellDriver[T comparable] struct {
	commonMethods
	load func() (T, bool)
	w    *collections.Cell[T]
	once *collections.Once[T]
}

func openCell[T comparable](net *mosaik.Network, name string, reader bool, opts ...collections.Option) (driver, error) {
	if reader {
		r, err := collections.NewCellReader[T](net, name, opts...)
		if err != nil {
			return nil, err
		}
		return cellDriver[T]{commonMethods: r, load: r.Load}, nil
	}
	w, err := collections.NewCell[T](net, name, opts...)
	if err != nil {
		return nil, err
	}
	return cellDriver[T]{commonMethods: w, load: w.Load, w: w}, nil
}

func openOnce[T comparable](net *mosaik.Network, name string, reader bool, opts ...collections.Option) (driver, error) {
	if reader {
		r, err := collections.NewOnceReader[T](net, name, opts...)
		if err != nil {
			return nil, err
		}
		return cellDriver[T]{commonMethods: r, load: r.Load}, nil
	}
	w, err := collections.NewOnce[T](net, name, opts...)
	if err != nil {
		return nil, err
	}
	return cellDriver[T]{commonMethods: w, load: w.Load, once: w}, nil
}

func (d cellDriver[T]) exec(ctx context.Context, verb string, args []string) (string, collections.Version, error) {
	vs := append(parseArgs[T](args), *new(T))
	if d.once != nil {
		return formatOutcome(d.once.Store(ctx, vs[0]))
	}
	switch verb {
	case "store":
		return formatOutcome(d.w.Store(ctx, vs[0]))
	case "add":
		return formatOutcome(d.w.StoreIfEmpty(ctx, vs[0]))
	case "cas":
		return formatOutcome(d.w.CompareAndSwap(ctx, vs[0], vs[1]))
	case "cac":
		return formatOutcome(d.w.CompareAndClear(ctx, vs[0]))
	case "sum":
		return formatOutcome(d.w.Add(ctx, vs[0]))
	case "none":
		return formatOutcome(d.w.Update(ctx, func(v T, _ bool) (T, bool) { return v, false }))
	case "clear":
		return formatOutcome(d.w.Clear(ctx))
	}
	return unknownVerb(verb)
}

func (d cellDriver[T]) dump() (string, error) {
	var out []string
	if v, ok := d.load(); ok {
		out = append(out, fmt.Sprint(v))
	}
	return formatElements(d, out)
}

func TestCellScripts(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	t.Parallel()
	numbers, texts := openCell[int], openCell[string]
	runScripts(t, []script{
		// spec: collections/cell/smoke_no_catchup
		{"smoke_no_catchup", numbers, `wr
			clear = 0 false | nothing
			store 42 = 0 false | 42
			store 99 = 42 true | 99
			store 123 | 123
			clear = 123 true | nothing`},
		{"sums", numbers, `wr
			sum 2 = 2 false | 2
			sum 3 = 5 true | 5`},
		// spec: collections/cell/catchup_single_reader
		{"catchup_single_reader", numbers, "w\n" + strings.Repeat("store 5\nstore 6\n", 20) + `
			store 999
			open r | 999
			store 1000 | 1000`},
		// spec: collections/cell/multiple_readers
		{"multiple_readers", numbers, `wrrr
			store 42 | 42
			store 100 | 100
			clear | nothing`},
		// spec: collections/cell/multiple_writers
		{"multiple_writers", numbers, `www
			0 store 10
			1 store 20 = 10 true
			2 store 30 = 20 true | 30`},
		// spec: collections/cell/catchup_multiple_readers
		{"catchup_multiple_readers", numbers, `w
			store 1
			store 999
			open r | 999
			open r | 999
			store 1000 | 1000`},
		// spec: collections/cell/overwrite_keeps_latest
		{"overwrite_keeps_latest", numbers, `wr
			store 1
			store 2
			store 3 | 3`},
		// spec: collections/cell/clear_then_write
		{"clear_then_write", numbers, `wr
			store 42
			clear | nothing
			store 100 | 100`},
		// spec: collections/cell/clear_empty
		{"clear_empty", numbers, `wr
			clear = 0 false | nothing
			store 1 | 1`},
		// spec: collections/cell/many_writers_many_readers
		{"many_writers_many_readers", numbers, `wwrr
			0 store 10 | 10
			1 store 20 | 20
			0 clear | nothing
			1 store 30 | 30`},
		// spec: collections/cell/late_writer_catchup
		{"late_writer_catchup", numbers, `w
			store 42
			open w | 42
			1 store 99 = 42 true | 99`},
		// spec: collections/cell/writer_reads_own_writes
		{"writer_reads_own_writes", texts, `w
			store one | one
			store two = one true | two`},
		// spec: collections/cell/compare_exchange_success
		{"compare_exchange_success", numbers, `wr
			store 42
			cas 42 99 = 99 true | 99`},
		// spec: collections/cell/compare_exchange_from_none
		{"compare_exchange_from_none", numbers, `wr
			add 10 = 10 true | 10`},
		// spec: collections/cell/compare_exchange_to_none
		{"compare_exchange_to_none", numbers, `wr
			store 42
			cac 42 = 42 true | nothing`},
		// spec: collections/cell/compare_exchange_mismatch_no_change
		{"compare_exchange_mismatch_no_change", numbers, `wr
			store 42
			cas 41 99 = 42 false | 42
			cac 41 = 42 false | 42
			add 99 = 42 false | 42`},
		// spec: collections/cell/compare_exchange_mismatch_on_empty
		{"compare_exchange_mismatch_on_empty", numbers, `wr
			cas 42 99 = 0 false | nothing
			cas 0 99 = 0 false | nothing`},
		// spec: collections/cell/compare_exchange_replicates_to_readers
		{"compare_exchange_replicates_to_readers", numbers, `wrr
			store 1
			cas 1 2 | 2`},
		// spec: collections/cell/compare_exchange_chained
		{"compare_exchange_chained", numbers, `wr
			add 1
			cas 1 2
			cas 2 3 | 3
			cac 3 | nothing`},
		// spec: collections/cell/compare_exchange_mixed_with_write_clear
		{"compare_exchange_mixed_with_write_clear", numbers, `wr
			store 10
			cas 10 20 | 20
			clear | nothing
			add 30 | 30
			store 40 | 40`},
		// spec: collections/cell/compare_exchange_none_to_none
		{"compare_exchange_none_to_none", numbers, `wr
			none | nothing
			store 1 | 1`},
		// spec: collections/cell/compare_exchange_catchup
		{"compare_exchange_catchup", numbers, `w
			add 1
			cas 1 2
			cas 2 3
			open r | 3`},
		// spec: collections/cell/write_clear_cycle
		{"write_clear_cycle", numbers, "wr\n" + strings.Repeat("store 5 | 5\nclear | nothing\n", 10) + "store 999 | 999"},
	})
}

func TestOnceScripts(t *testing.T) {
	t.Parallel()
	numbers, texts := openOnce[int], openOnce[string]
	runScripts(t, []script{
		// spec: collections/once/smoke
		{"smoke", numbers, `wr
			store 42 = 42 true | 42
			store 99 = 42 false | 42`},
		// spec: collections/once/catchup_single_reader
		{"catchup_single_reader", numbers, `w
			store 999
			store 1
			open r | 999`},
		// spec: collections/once/multiple_readers
		{"multiple_readers", numbers, `wrrr
			store 42 | 42`},
		// spec: collections/once/multiple_writers
		{"multiple_writers", numbers, `www
			0 store 10 = 10 true
			1 store 20 = 10 false
			2 store 30 = 10 false | 10`},
		// spec: collections/once/writer_reads_own_write
		{"writer_reads_own_write", texts, `w
			store first | first
			store second = first false | first`},
		// spec: collections/once/late_writer_catchup
		{"late_writer_catchup", numbers, `w
			store 42
			open w | 42
			1 store 99 = 42 false | 42`},
	})
}
