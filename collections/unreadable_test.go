package collections_test

import (
	"errors"
	"iter"
	"strings"
	"testing"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/testnet"
)

// mismatches runs a loop to its end, and reports for each item whether it has an ErrTypeMismatch.
func mismatches[T any](items iter.Seq2[T, error]) (all []bool) {
	for _, err := range items {
		all = append(all, errors.Is(err, collections.ErrTypeMismatch))
	}
	return all
}

// Each read that has an error reports an element that its type cannot hold, and loops continue after it.
func TestReadsReportUnreadableElement(t *testing.T) {
	t.Parallel()
	localAndRemote(t, func(t *testing.T, member, client *mosaik.Network) {
		ctx := t.Context()
		fails := func(results ...any) {
			t.Helper()
			err, _ := results[len(results)-1].(error)
			checkIs(t, err, collections.ErrTypeMismatch)
		}
		stock, list := must(collections.NewMap[string, any](member, "m")), must(collections.NewVec[any](member, "list"))
		queue := must(collections.NewPriorityQueue[int, string, any](member, "jobs"))
		for i, value := range []any{9.5, 3} {
			key := string(rune('a' + i))
			must(stock.Put(ctx, key, value))
			must(list.PushBack(ctx, value))
			must(queue.Push(ctx, 0, key, value))
		}
		must(must(collections.NewOnce[any](member, "once")).Store(ctx, 9.5))

		m := must(collections.NewMapClient[string, int](client, "m"))
		fails(m.Get(ctx, "a"))
		fails(m.Has(ctx, "a"))
		expect(t, "3 true")(m.Get(ctx, "b"))
		expect(t, "0 false")(m.Get(ctx, "missing"))
		expect(t, "[true false] [true false]")(mismatches(m.All(ctx)), mismatches(m.Changes(ctx, 0)))
		page, err := m.Page(ctx, collections.PageQuery[string]{})
		fails(err)
		expect(t, "[{b 3}] true")(page.Items, err != nil && strings.Contains(err.Error(), "key a"))

		v := must(collections.NewVecClient[int](client, "list"))
		fails(v.Front(ctx))
		fails(v.Page(ctx, 0, 0))
		expect(t, "[true false] [true false]")(mismatches(v.All(ctx)), mismatches(v.Changes(ctx, 0)))

		q := must(collections.NewPriorityQueueClient[int, string, int](client, "jobs"))
		fails(q.Lookup(ctx, "a"))
		fails(q.Min(ctx))
		expect(t, "[true false] [true false] [true false]")(mismatches(q.Jobs(ctx)), mismatches(q.Ascend(ctx)), mismatches(q.Changes(ctx, 0)))

		once := must(collections.NewOnceClient[int](client, "once"))
		fails(once.Load(ctx))
		fails(once.Wait(ctx))
		fails(must(collections.NewOnce[int](client, "once")).Wait(ctx))
	})
}

func TestStrongReportsIncompatibleType(t *testing.T) {
	t.Parallel()
	withNet(t, 2, func(t *testing.T, net *testnet.Net) {
		must(openCounters(t, net.Node(0)).Put(t.Context(), "k", 7))
		wrong := must(collections.NewMap[string, string](net.Node(1), "m"))
		checkIs(t, wrong.Strong(t.Context()), collections.ErrTypeMismatch)
	})
}
