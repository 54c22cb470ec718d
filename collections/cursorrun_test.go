package collections_test

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/testnet"
)

type paymentHandler = func(context.Context, []paymentItem) error

// runTo runs a stage until it has handled an offset, and returns the batches that have succeeded, such as "1-4 5-6 ".
func runTo(t *testing.T, c *collections.Cursor[payment], offset uint64, handle paymentHandler, opts ...collections.RunOption) (batches string, err error) {
	ctx, stop := context.WithTimeout(t.Context(), 5*time.Minute)
	defer stop()
	err = c.Run(ctx, func(ctx context.Context, batch []paymentItem) error {
		if err := handle(ctx, batch); err != nil {
			return err
		}
		last := batch[len(batch)-1].Offset
		batches += fmt.Sprintf("%d-%d ", batch[0].Offset, last)
		if last >= offset {
			stop()
		}
		return nil
	}, opts...)
	return batches, err
}

func checkRun(t *testing.T, c *collections.Cursor[payment], offset uint64, handle paymentHandler, want string, opts ...collections.RunOption) {
	t.Helper()
	if got, err := runTo(t, c, offset, handle, opts...); got != want || err != nil {
		t.Errorf("Run has handled %q and returned %v, want %q", got, err, want)
	}
}

func ignoreBatch(context.Context, []paymentItem) error { return nil }

// copyTo returns a handler that appends each batch to a log.
func copyTo(target paymentLog) paymentHandler {
	return func(ctx context.Context, batch []paymentItem) error {
		var output []payment
		for _, item := range batch {
			output = append(output, item.Value)
		}
		_, err := target.Append(collections.Step(ctx, "copy"), output...)
		return err
	}
}

// openCopies opens a second log on the first node. It returns that replica, or a client on the last node.
func (c *logCluster) openCopies() paymentLog {
	copies := mustOpen[*collections.Log[payment]](c.t)(collections.NewLog[payment](c.Node(0), "copies"))
	if !c.clients {
		return copies
	}
	client := must(collections.NewLogClient[payment](c.Node(c.Len()-1), "copies"))
	c.t.Cleanup(func() { client.Close() })
	return client
}

func TestRunWritesOnceWhenBatchesDiffer(t *testing.T) {
	withLog(t, func(t *testing.T, c *logCluster) {
		l := c.add()
		copies, cursor, crash := c.openCopies(), l.Cursor("copy"), errors.New("crash")
		appendPayments(t, l, 1, 100, 0)
		_, err := runTo(t, cursor, 100, func(ctx context.Context, batch []paymentItem) error {
			return errors.Join(copyTo(copies)(ctx, batch), crash)
		}, collections.BatchSize(5))
		if !errors.Is(err, crash) {
			t.Errorf("Run returned %v instead of the handler's error", err)
		}
		checkRun(t, cursor, 20, copyTo(copies), "1-5 6-25 ", collections.BatchSize(20))

		before := c.voters[c.leader()].Version()
		checkRun(t, cursor, 100, copyTo(copies), "26-26 27-100 ") // an earlier reader may have made a step for item 26 alone
		if writes := c.voters[c.leader()].Version() - before; writes > 5 {
			t.Errorf("two batches took %d writes to the input log", writes)
		}
		checkNoError(t, cursor.Seek(t.Context(), collections.Oldest()))
		_, err = runTo(t, cursor, 100, copyTo(copies), collections.BatchSize(60))
		checkIs(t, err, collections.ErrAlreadyFinished)
		checkRead(t, copies, collections.Oldest(), collections.Next(), "1-100")

		if _, err := runTo(t, cursor, 1, ignoreBatch, collections.BatchSize(0)); err == nil {
			t.Error("Run has accepted a batch size of zero")
		}
	})
}

func TestRunRepeatsAndSplitsBatches(t *testing.T) {
	withLog(t, func(t *testing.T, c *logCluster) {
		l := c.add()
		appendPayments(t, l, 1, 8, 0)
		failures := []error{groups.ErrOffline, collections.ErrOutcomeUnknown, groups.ErrTooLarge, collections.ErrLogFull, collections.ErrDiskFull}
		checkRun(t, l.Cursor("stage"), 8, func(_ context.Context, batch []paymentItem) (err error) {
			if uint64(batch[0].Value.N) != batch[0].Offset {
				t.Error("a repetition has the handler's changes")
			}
			if len(failures) > 0 {
				batch[0].Value.N, err, failures = -1, fmt.Errorf("wrapped: %w", failures[0]), failures[1:]
			}
			return err
		}, "1-4 5-8 ")
		_, err := runTo(t, l.Cursor("large"), 8, func(context.Context, []paymentItem) error { return groups.ErrTooLarge })
		if !errors.Is(err, groups.ErrTooLarge) {
			t.Errorf("for one item that is too large, Run returned %v", err)
		}
	})
}

// A partition cancels the handler before a standby takes over. Run then waits for the cursor again, as it does after a Seek.
func TestRunContinuesAfterTakeover(t *testing.T) {
	withLog(t, func(t *testing.T, c *logCluster) {
		l := c.add()
		appendPayments(t, l, 1, 6, 0)
		var standby sync.WaitGroup
		defer standby.Wait()
		canceled, calls := make(chan struct{}), 0
		checkRun(t, l.Cursor("stage"), 6, func(ctx context.Context, _ []paymentItem) error {
			switch calls++; calls {
			case 1:
				c.Isolate(3)
				standby.Go(func() {
					checkRun(t, c.voters[0].Cursor("stage"), 2, func(context.Context, []paymentItem) error {
						select {
						case <-canceled:
						default:
							t.Error("two handlers are running")
						}
						time.Sleep(30 * time.Second) // longer than calls wait for a leader
						c.Heal()
						return nil
					}, "1-2 ", collections.BatchSize(2))
				})
				<-ctx.Done()
				close(canceled)
				checkLost(t, "the handler's context", context.Cause(ctx))
				return ctx.Err()
			case 2:
				return c.voters[0].Cursor("stage").Seek(t.Context(), collections.AtOffset(2))
			}
			return nil
		}, "3-5 2-4 5-6 ", collections.BatchSize(3))

		standby.Go(func() {
			time.Sleep(time.Second)
			l.Close()
		})
		if _, err := runTo(t, l.Cursor("stage"), 7, ignoreBatch); !errors.Is(err, collections.ErrClosed) {
			t.Errorf("after Close, Run returned %v", err)
		}
	}, collections.LeaseTime(3*time.Second))
}

func TestRunStopsAtLostAndUndecodableItems(t *testing.T) {
	t.Parallel()
	withSim(t, 1, func(t *testing.T, net *testnet.Sim) {
		l := openPayments(t, net.Node(0), collections.KeepFor(time.Minute))
		cursor := l.Cursor("stage")
		checkNoError(t, cursor.Seek(t.Context(), collections.Oldest()))
		appendPayments(t, l, 1, 2, 0)
		time.Sleep(2 * time.Minute)
		appendPayments(t, l, 3, 4, 0)
		if batches, err := runTo(t, cursor, 4, ignoreBatch); batches != "" || !errors.Is(err, collections.ErrTrimmed) {
			t.Errorf("Run has handled %q and returned %v", batches, err)
		}
		checkNoError(t, cursor.Seek(t.Context(), collections.Oldest()))
		checkRun(t, cursor, 4, ignoreBatch, "3-4 ")

		must(l.Append(t.Context(), payment{N: 5}, payment{N: 1000}, payment{N: 7}))
		other := mustOpen[*collections.Log[narrowPayment]](t)(collections.NewLog[narrowPayment](net.Node(0), "payments"))
		handled := 0
		err := other.Cursor("stage").Run(t.Context(), func(_ context.Context, batch []collections.Item[narrowPayment]) error {
			handled += len(batch)
			return nil
		})
		if at := must(l.Info(t.Context())).Cursors[0].Offset; handled != 1 || at != 6 || !errors.Is(err, collections.ErrUndecodable) {
			t.Errorf("Run has handled %d items, stopped at %d and returned %v", handled, at, err)
		}
	})
}

func TestApplyAddsAtomically(t *testing.T) {
	t.Parallel()
	withSim(t, 2, func(t *testing.T, net *testnet.Sim) {
		ctx := t.Context()
		m := mustOpen[*collections.Map[string, int]](t)(collections.NewMap[string, int](net.Node(0), "balances"))
		client := must(collections.NewMapClient[string, int](net.Node(1), "balances"))
		defer client.Close()
		must(m.Put(ctx, "rich", math.MaxInt))
		type write = collections.MapWrite[string, int]
		numbered := func(n uint64) context.Context { return collections.WithSequence(ctx, "stage", n) }
		if _, err := client.Apply(numbered(1), write{Add: map[string]int{"ann": -1, "rich": 1, "zoe": 1}, Delete: []string{"rich"}}); !errors.Is(err, collections.ErrOverflow) {
			t.Errorf("a write with an overflow returned %v", err)
		}
		transfer := write{Add: map[string]int{"ann": -5, "bob": 2, "eve": 3}, If: []collections.Condition[string, int]{{Key: "rich", Absent: true}}}
		if must(client.Apply(numbered(2), transfer)).OK {
			t.Error("the condition was ignored")
		}
		transfer.If = nil
		once, keyed := numbered(3), collections.WithIdempotencyKey(ctx, "transfer")
		for i, ctx := range []context.Context{once, keyed, once, keyed, keyed, keyed} {
			if out := must(client.Apply(ctx, transfer)); !out.OK || out.Duplicate != (i > 1) {
				t.Errorf("write %d returned %+v", i, out)
			}
		}
		checkNoError(t, m.Strong(ctx))
		var values []int
		for _, v := range m.All() {
			values = append(values, v)
		}
		if want := []int{-10, 4, 6, math.MaxInt}; !slices.Equal(values, want) {
			t.Errorf("the values are %v, want %v", values, want)
		}
	})
}

// The readers of a node share their renewals, also across handles, and each still learns when it is fenced.
func TestIdleCursorsShareRenewals(t *testing.T) {
	withLog(t, func(t *testing.T, c *logCluster) {
		const readers = 40
		first := c.add()
		second := must(collections.NewLogClient[payment](c.Node(3), "payments"))
		defer second.Close()
		ctx, stop := context.WithCancel(t.Context())
		var running sync.WaitGroup
		defer running.Wait()
		defer stop()
		ended := make(chan string, readers)
		for i := range readers {
			running.Go(func() {
				err := lastError([]paymentLog{first, second}[i%2].Cursor(fmt.Sprint(i)).Tail(ctx))
				ended <- fmt.Sprint(i, errors.Is(err, collections.ErrLost))
			})
			time.Sleep(70 * time.Millisecond)
		}
		time.Sleep(5 * time.Second)
		before := c.voters[0].Version()
		time.Sleep(20 * time.Second)
		if writes := c.voters[0].Version() - before; writes > 8 {
			t.Errorf("%d idle cursors have caused %d writes in 20 s", readers, writes)
		}
		checkNoError(t, first.Cursor("7").Seek(ctx, collections.Oldest()))
		time.Sleep(15 * time.Second)
		if len(ended) != 1 || <-ended != "7 true" {
			t.Error("the moved cursor must be the only one whose reader fails, with ErrLost")
		}
		for _, info := range must(first.Info(ctx)).Cursors {
			if (info.Reader == "") != (info.Name == "7") {
				t.Errorf("the cursor %s has the reader %q", info.Name, info.Reader)
			}
		}
	})
}
