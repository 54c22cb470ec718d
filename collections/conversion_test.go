package collections_test

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/testnet"
)

// The declaration of the types gives a new collection its format, so it needs no further command.
func TestNewCollectionHasLatestFormat(t *testing.T) {
	t.Parallel()
	withNet(t, 1, func(t *testing.T, net *testnet.Net) {
		q := openJobs(t, net.Node(0))
		net.WaitFor("the declaration", func() bool { return q.Version() > 0 })
		declared := q.Version()
		expect(t, "true true")(q.Status().Jobs.Managed, q.Status().Deduplicates)
		expect(t, "1")(mustWrite[int](t)(q.Push(t.Context(), 0, "a", 0)).Version - declared)
	})
}

// withOlderQueue runs a test with a queue whose member of v0.2 has left, and which no write has converted yet. It has the entry "old".
func withOlderQueue(t *testing.T, do func(*testing.T, *jobQueue)) {
	withSim(t, 2, func(t *testing.T, net *testnet.Sim) {
		g := joinAsV2(t, net.Node(1), "queue", replica.KindQueue, "older")
		q := mustOpen[*jobQueue](t)(collections.NewPriorityQueue[int, string, int](net.Node(0), "older", collections.Bounded(2)))
		mustWrite[int](t)(q.Push(t.Context(), 0, "old", 0))
		before := q.Status().Group.Type
		g.Close()
		net.WaitFor("the new command type", func() bool { return q.Status().Group.Type != before })
		checkNoError(t, q.Strong(t.Context()))
		expect(t, "false 1")(q.Status().Jobs.Managed, q.Len())
		do(t, q)
	})
}

func TestConcurrentWritesConvertOnce(t *testing.T) {
	t.Parallel()
	withOlderQueue(t, func(t *testing.T, q *jobQueue) {
		before := q.Version()
		var pushers sync.WaitGroup
		for range 8 {
			pushers.Go(func() {
				if _, err := q.Push(t.Context(), 0, "new", 0); err != nil {
					t.Error(err)
				}
			})
		}
		pushers.Wait()
		expect(t, "9 true true")(q.Version()-before, q.Status().Jobs.Managed, q.Has("old"))
	})
}

// The conversion changes a queue, so it would conflict with a transaction that had started before it.
func TestConversionPrecedesTransaction(t *testing.T) {
	t.Parallel()
	withOlderQueue(t, func(t *testing.T, q *jobQueue) {
		runs := 0
		must(q.Tx(t.Context(), func(ctx context.Context, tx *jobQueue) error {
			runs++
			_, err := tx.Push(ctx, 0, "new", tx.Len())
			return err
		}))
		expect(t, "1 true")(runs, q.Status().Jobs.Managed)
	})
}

func TestConvertedQueueKeepsRunningJob(t *testing.T) {
	t.Parallel()
	withOlderQueue(t, func(t *testing.T, q *jobQueue) {
		mustTake(t, q, time.Hour)
		for i := range 3 {
			mustWrite[int](t)(q.Push(t.Context(), 1+i, fmt.Sprint(i), 0))
		}
		expect(t, "2 ready 0, old taken 1")(jobStates(q))
	})
}

// While a collection cannot be converted, it accepts plain writes, and rejects those whose meaning would be lost.
func TestWritesBeforeConversion(t *testing.T) {
	t.Parallel()
	withSim(t, 3, func(t *testing.T, net *testnet.Sim) {
		ctx := t.Context()
		joinAsV2(t, net.Node(1), "queue", replica.KindQueue, "older")
		q := mustOpen[*jobQueue](t)(collections.NewPriorityQueue[int, string, int](net.Node(0), "older"))
		client := must(collections.NewPriorityQueueClient[int, string, int](net.Node(2), "older"))
		defer client.Close()
		mustWrite[int](t)(q.Push(ctx, 0, "member", 0))
		mustWrite[int](t)(client.Push(ctx, 0, "client", 0))

		const deadLetter = `{"priority":0,"key":"x","value":1,"state":"failed"}`
		_, keyed := client.Push(collections.WithIdempotencyKey(ctx, "key"), 0, "x", 0)
		_, imported := q.Import(ctx, strings.NewReader(deadLetter))
		_, staged := q.Tx(ctx, func(ctx context.Context, tx *jobQueue) error {
			_, err := tx.Import(ctx, strings.NewReader(deadLetter))
			return err
		})
		for _, err := range []error{keyed, imported, staged} {
			checkIs(t, err, groups.ErrUnsupportedByMember, collections.ErrNotApplied)
		}
		checkNoError(t, q.Strong(ctx))
		expect(t, "member ready 0, client ready 0")(jobStates(q))
	})
}
