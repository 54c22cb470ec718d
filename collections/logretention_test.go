package collections_test

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/testnet"
)

func checkRejected(t *testing.T, err, want error, text string) {
	t.Helper()
	if !errors.Is(err, want) || !errors.Is(err, collections.ErrNotApplied) || !strings.Contains(err.Error(), text) {
		t.Fatalf("got the error %v, want %v with %q", err, want, text)
	}
}

func TestFullLogKeepsUnreadItems(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	withLog(t, func(t *testing.T, c *logCluster) {
		ctx, l := t.Context(), c.add()
		audit, billing := l.Cursor("audit"), l.Workers("billing")
		checkNoError(t, errors.Join(audit.Seek(ctx, collections.Oldest()), billing.Seek(ctx, collections.Oldest())))
		appendPayments(t, l, 1, 20, 1000)
		appendMore := func() error {
			_, err := l.AppendFrom(ctx, "source", 1, payments(21, 25, 1000)...)
			return err
		}
		checkRejected(t, appendMore(), collections.ErrLogFull, `cursor "audit" has not committed offset 1`)
		_, err := l.Append(ctx, payments(21, 25, 1000)...)
		checkRejected(t, err, collections.ErrLogFull, "audit")
		checkNote(t, c.voters[0].Status(), `cursor "audit" fills the log`)

		checkNoError(t, audit.Seek(ctx, collections.Next()))
		checkRejected(t, appendMore(), collections.ErrLogFull, `worker group "billing" has not processed offset 1`)
		checkNoError(t, takeOffset(t, billing, 1).Fail(ctx, collections.Permanent(errors.New("invalid"))))
		for offset := range uint64(9) {
			checkNoError(t, takeOffset(t, billing, offset+2).Done(ctx))
		}
		checkRejected(t, appendMore(), collections.ErrLogFull, "has a dead letter at offset 1")
		time.Sleep(2 * time.Minute)
		checkRead(t, l, collections.Oldest(), collections.Next(), "1-20")

		must(billing.PurgeFailed(ctx))
		checkNoError(t, appendMore()) // the rejections have not used up the sequence number
		checkRead(t, l, collections.Oldest(), collections.Next(), "11-25")
		checkNoError(t, l.SetRetention(ctx, collections.DiscardUnread()))
		checkRead(t, l, collections.Oldest(), collections.Next(), "21-25")
	}, collections.KeepUnread(), collections.KeepBytes(24000), collections.KeepFor(time.Minute))
}

func TestFirstOptionsKeepLaterChanges(t *testing.T) {
	withLog(t, func(t *testing.T, c *logCluster) {
		ctx, l := t.Context(), c.add()
		appendPayments(t, l, 1, 1, 0)
		if i := must(l.Info(ctx)); i.KeepBytes != 8000 || i.KeepFor != time.Hour || !i.KeepUnread {
			t.Errorf("the initial retention is %+v", i)
		}
		checkNoError(t, l.SetRetention(ctx, collections.KeepBytes(1<<20), collections.DiscardUnread()))
		appendPayments(t, l, 2, 40, 1000)
		appendPayments(t, c.add(), 41, 41, 0)
		if i := must(l.Info(ctx)); i.KeepBytes != 1<<20 || i.KeepUnread || i.Oldest != 1 {
			t.Errorf("after another handle has opened, the log is %+v", i)
		}
	}, collections.KeepBytes(8000), collections.KeepFor(time.Hour), collections.KeepUnread())
}

func TestOptionsKeepRunTimeChanges(t *testing.T) {
	t.Parallel()
	withSim(t, 2, func(t *testing.T, net *testnet.Sim) {
		ctx, l := t.Context(), openPayments(t, net.Node(0))
		restart := func(opts ...collections.Option) collections.LogInfo {
			other := openPayments(t, net.Node(1), append(opts, collections.Observer())...)
			time.Sleep(time.Minute)
			checkNoError(t, other.Close())
			return must(l.Info(ctx))
		}
		appendPayments(t, l, 1, 3, 0)
		restart(collections.KeepFor(2*time.Hour), collections.KeepBytes(1<<20), collections.DiscardUnread())
		if i := restart(collections.KeepFor(time.Hour)); i.KeepFor != time.Hour || i.KeepBytes != 1<<20 {
			t.Errorf("after a change of an option, the log is %+v", i)
		}

		checkNoError(t, l.SetRetention(ctx, collections.KeepFor(24*time.Hour), collections.KeepUnread()))
		time.Sleep(2 * time.Hour)
		for _, age := range []time.Duration{time.Hour, 24 * time.Hour, time.Minute} {
			i := restart(collections.KeepFor(age), collections.KeepBytes(int64(age)), collections.DiscardUnread())
			if i.Oldest != 1 || i.KeepFor != 24*time.Hour || !i.KeepUnread || i.KeepBytes != int64(age) {
				t.Errorf("after a restart with KeepFor(%v), the log is %+v", age, i)
			}
		}
		for s := range l.Sources(ctx) {
			t.Errorf("the log lists the source %+v", s)
		}
	})
}

// The option of a client that had no effect does not keep a replica's option from changing the setting later.
func TestIneffectiveOptionIsNotRecorded(t *testing.T) {
	t.Parallel()
	withSim(t, 2, func(t *testing.T, net *testnet.Sim) {
		ctx, l := t.Context(), openPayments(t, net.Node(0))
		checkNoError(t, l.SetRetention(ctx, collections.KeepFor(time.Hour))) // without a record, like an option in a store of v0.14
		client := must(collections.NewLogClient[payment](net.Node(1), "payments", collections.KeepFor(time.Minute)))
		appendPayments(t, client, 1, 1, 0)
		checkNoError(t, client.Close())
		for _, age := range []time.Duration{time.Hour, 24 * time.Hour} {
			other := openPayments(t, net.Node(1), collections.KeepFor(age), collections.Observer())
			time.Sleep(time.Minute)
			checkNoError(t, other.Close())
			if i := must(l.Info(ctx)); i.KeepFor != age {
				t.Errorf("after a start with KeepFor(%v), the log is %+v", age, i)
			}
		}
	})
}

// The limit of a log without KeepBytes does not count as a setting.
func TestInitialSizeLimitReplacesDefault(t *testing.T) {
	t.Parallel()
	withSim(t, 2, func(t *testing.T, net *testnet.Sim) {
		ctx, l := t.Context(), openPayments(t, net.Node(0), collections.KeepFor(time.Hour))
		for n := range 2 {
			if i := must(l.Info(ctx)); i.KeepBytes != 0 || i.MaxBytes != 1<<30 {
				t.Errorf("with %d items, the log is %+v", n, i)
			}
			appendPayments(t, l, n+1, n+1, 0)
		}
		client := must(collections.NewLogClient[payment](net.Node(1), "payments", collections.KeepBytes(1<<20)))
		defer client.Close()
		appendPayments(t, client, 3, 3, 0)
		if i := must(l.Info(ctx)); i.KeepBytes != 1<<20 || i.MaxBytes != 0 {
			t.Errorf("after a client has set the limit, the log is %+v", i)
		}
	})
}

func TestLogWithoutSizeLimitRejectsAppends(t *testing.T) {
	tier.Need(t, tier.CI, "it appends 1 GiB")
	withSim(t, 1, func(t *testing.T, net *testnet.Sim) {
		ctx, l := t.Context(), openPayments(t, net.Node(0))
		client := must(collections.NewLogClient[payment](net.Node(0), "payments"))
		defer client.Close()
		item := payment{Pad: strings.Repeat("x", 1_000_000)}
		const fitting = 1073
		for n := range uint64(fitting) {
			must(l.AppendFrom(ctx, "source", n+1, item))
			if n == 810 {
				checkNote(t, l.Status(), "75 % of the 1024 MiB at which it rejects appends")
			}
		}
		for _, h := range []paymentLog{l, client} {
			_, err := h.AppendFrom(ctx, "source", fitting+1, item)
			checkRejected(t, err, collections.ErrLogFull, "KeepBytes")
			if span := must(h.AppendFrom(ctx, "source", fitting, item)); span.First != fitting {
				t.Errorf("a repetition returned %+v", span)
			}
		}
		var appends sync.WaitGroup
		for range 32 { // the client sends these in batches
			appends.Go(func() {
				if _, err := client.Append(ctx, item); !errors.Is(err, collections.ErrLogFull) {
					t.Errorf("a concurrent append returned %v", err)
				}
			})
		}
		appends.Wait()

		checkNoError(t, l.Trim(ctx, collections.AtOffset(10)))
		must(client.AppendFrom(ctx, "source", fitting+1, item))
		checkNoError(t, l.SetRetention(ctx, collections.KeepBytes(0)))
		for range 20 {
			must(l.Append(ctx, item))
		}
		if i := must(l.Info(ctx)); i.Oldest != 10 || i.Bytes <= 1<<30 || l.Status().Note != "" {
			t.Errorf("without a limit, the log is %+v, with the note %q", i, l.Status().Note)
		}
	})
}

func TestAppendIf(t *testing.T) {
	withLog(t, func(t *testing.T, c *logCluster) {
		ctx, l := t.Context(), c.add()
		type result struct {
			span collections.Span
			ok   bool
		}
		check := func(want result) func(collections.Span, bool, error) {
			return func(span collections.Span, ok bool, err error) {
				t.Helper()
				if got := (result{span, ok}); got != want || err != nil {
					t.Errorf("AppendIf returned %v, %v, want %v", got, err, want)
				}
			}
		}
		endsAt := func(next uint64) result { return result{span: collections.Span{First: next, Last: next - 1}} }
		check(endsAt(1))(l.AppendIf(ctx, 0, payment{}))
		check(result{collections.Span{First: 1, Last: 2}, true})(l.AppendIf(ctx, 1, payments(1, 2, 0)...))
		check(endsAt(3))(l.AppendIf(ctx, 1, payment{}))
		keyed, numbered := collections.WithIdempotencyKey(ctx, "key"), collections.WithSequence(ctx, "source", 1)
		check(endsAt(3))(l.AppendIf(keyed, 2, payment{N: 3}))
		check(endsAt(3))(l.AppendIf(numbered, 4, payment{N: 4}))
		for range 2 {
			check(result{collections.Span{First: 3, Last: 3}, true})(l.AppendIf(keyed, 3, payment{N: 3}))
			check(result{collections.Span{First: 4, Last: 4}, true})(l.AppendIf(numbered, 4, payment{N: 4}))
		}
		checkRead(t, l, collections.Oldest(), collections.Next(), "1-4")
	})
}

func TestTrim(t *testing.T) {
	withLog(t, func(t *testing.T, c *logCluster) {
		ctx, l := t.Context(), c.add()
		appendPayments(t, l, 1, 10, 1000)
		time.Sleep(2 * time.Second)
		appendPayments(t, l, 11, 20, 1000)
		w := l.Workers("billing")
		held := takeOffset(t, w, 1)
		checkNoError(t, takeOffset(t, w, 2).Fail(ctx, collections.Permanent(errors.New("invalid"))))

		checkRejected(t, l.Trim(ctx, collections.AtOffset(22)), collections.ErrNotApplied, "beyond the end")
		checkNoError(t, l.Trim(ctx, collections.AtOffset(5)))
		checkRead(t, l, collections.AtOffset(1), collections.Next(), "lost 4, 5-20")
		checkNoError(t, held.Done(ctx))
		_, err := w.Take(ctx, time.Hour)
		checkRejected(t, err, collections.ErrTrimmed, "2 lost")
		for f, err := range w.FailedJobs(ctx) {
			if err != nil || !errors.Is(f.Unavailable, collections.ErrTrimmed) {
				t.Errorf("the dead letter is %+v, %v", f, err)
			}
		}

		checkNoError(t, l.Trim(ctx, collections.AtTime(time.Now().Add(-time.Second))))
		time.Sleep(15 * time.Second)
		checkRead(t, l, collections.Oldest(), collections.Next(), "11-20")
		if size := must(l.Info(ctx)).Bytes; size > 11000 {
			t.Errorf("the log still stores %d bytes", size)
		}

		keyed := collections.WithIdempotencyKey(ctx, "key")
		checkNoError(t, l.Trim(keyed, collections.Next()))
		appendPayments(t, l, 21, 21, 0)
		checkNoError(t, l.Trim(keyed, collections.Next()))
		checkRead(t, l, collections.Oldest(), collections.Next(), "21")
	}, collections.KeepUnread())
}

func TestKeyStopsAtDeadLetter(t *testing.T) {
	withLog(t, func(t *testing.T, c *logCluster) {
		ctx, l, invalid := t.Context(), c.add(), collections.Permanent(errors.New("invalid"))
		for _, account := range []string{"x", "a", "a", "b", "a"} {
			must(l.Append(ctx, payment{Account: account}))
		}
		_, err := l.Workers("billing", collections.StopAtDeadLetter()).Take(ctx, time.Hour)
		checkRejected(t, err, collections.ErrNotApplied, "only if it is ordered")
		plain, w := l.Workers("billing", collections.OrderBy("Account")), l.Workers("billing", collections.OrderBy("Account"), collections.StopAtDeadLetter())
		checkNoError(t, takeOffset(t, plain, 1).Fail(ctx, invalid))
		_, err = w.Take(ctx, time.Hour)
		checkRejected(t, err, collections.ErrNotApplied, "retry or purge")
		must(w.PurgeFailed(ctx))

		checkNoError(t, takeOffset(t, w, 2).Fail(ctx, invalid))
		checkNoError(t, takeOffset(t, plain, 4).Done(ctx))
		checkNoItem(t, plain)
		checkNote(t, c.voters[0].Status(), `"billing" has stopped 1 key at a dead letter, the oldest at offset 2`)
		must(w.Retry(ctx, 2))
		checkNoError(t, takeOffset(t, w, 2).Done(ctx))
		checkNoError(t, takeOffset(t, w, 3).Fail(ctx, invalid))
		checkNoItem(t, w)
		must(w.PurgeFailed(ctx))
		checkNoError(t, takeOffset(t, w, 5).Done(ctx))
		checkNoError(t, plain.Seek(ctx, collections.Oldest()))
		if !must(l.Info(ctx)).Workers[0].StopAtDeadLetter {
			t.Error("Seek has removed the option")
		}
	})
}

func TestTakeLeaseAddsStopAtDeadLetterToReplacedGroup(t *testing.T) {
	withLog(t, func(t *testing.T, c *logCluster) {
		ctx, l := t.Context(), c.add()
		appendAccounts(t, l, "a")
		w := l.Workers("w", collections.OrderBy("Account"), collections.StopAtDeadLetter())
		other := c.voters[0].Workers("w", collections.OrderBy("Account"))
		for round := range 2 {
			if _, ok, err := w.TakeLease(ctx, time.Minute, 0); !ok {
				t.Fatalf("round %d: TakeLease returned no item: %v", round, err)
			}
			if !workersInfo(t, l).StopAtDeadLetter {
				t.Errorf("round %d: the group lacks the option", round)
			}
			must(other.Delete(ctx))
			checkNoError(t, other.Seek(ctx, collections.Oldest()))
			time.Sleep(10 * time.Second)
		}
	})
}

// A worker that asks to stop at dead letters gets no item from a group that does not.
func TestStopAtDeadLetterAppliesOrFails(t *testing.T) {
	withLog(t, func(t *testing.T, c *logCluster) {
		ctx, l := t.Context(), c.add()
		plain := c.voters[0].Workers("w", collections.OrderBy("Account"))
		stopping := func() *collections.Workers[payment] {
			return l.Workers("w", collections.OrderBy("Account"), collections.StopAtDeadLetter())
		}
		failFirst := func() {
			checkNoError(t, takeOffset(t, plain, 1).Fail(ctx, collections.Permanent(errors.New("invalid"))))
		}
		wantRejected := func(w *collections.Workers[payment], text string) {
			t.Helper()
			ctx, cancel := context.WithTimeout(ctx, time.Minute)
			defer cancel()
			_, _, err := w.TakeLease(ctx, time.Hour, 0)
			checkRejected(t, err, collections.ErrNotApplied, text)
			err = w.RunPool(ctx, collections.Pool{}, func(_ context.Context, j *collections.LogJob[payment]) error {
				t.Errorf("item %d has overtaken a dead letter", j.Item().Offset)
				return nil
			})
			checkRejected(t, err, collections.ErrNotApplied, text)
		}
		appendAccounts(t, l, "a")
		failFirst()
		wantRejected(stopping(), "retry or purge") // although no item is ready
		appendAccounts(t, l, "a")
		wantRejected(stopping(), "retry or purge")

		must(plain.RetryFailed(ctx))
		w := stopping()
		checkNoError(t, takeOffset(t, w, 1).Return(ctx, 0))
		if _, ok, err := w.TakeLease(ctx, time.Hour, 0); !ok {
			t.Fatalf("TakeLease returned no item without dead letters: %v", err)
		}

		must(plain.Delete(ctx)) // w still believes that the group has the option
		failFirst()
		wantRejected(w, "retry or purge")
	})
}

// A member that has not applied the replacement of a group yet passes no item of the new group to such a worker.
func TestStopAtDeadLetterOnLaggingMember(t *testing.T) {
	t.Parallel()
	withSim(t, 2, func(t *testing.T, net *testnet.Sim) {
		ctx, byAccount := t.Context(), collections.OrderBy("Account")
		l := openPayments(t, net.Node(0), collections.ExpectMembers(1))
		appendAccounts(t, l, "a")
		appendAccounts(t, l, "a")
		w := openPayments(t, net.Node(1), collections.ExpectMembers(1), collections.Observer()).Workers("w", byAccount, collections.StopAtDeadLetter())
		checkNoError(t, takeOffset(t, w, 1).Return(ctx, 0))
		time.Sleep(time.Second)

		net.SetLink(0, 1, testnet.Link{Delay: 300 * time.Millisecond})
		plain := l.Workers("w", byAccount)
		must(plain.Delete(ctx))
		checkNoError(t, takeOffset(t, plain, 1).Fail(ctx, collections.Permanent(errors.New("invalid"))))
		checkNoError(t, takeOffset(t, plain, 2).Return(ctx, 0))
		_, err := w.Take(ctx, time.Hour)
		checkRejected(t, err, collections.ErrNotApplied, "retry or purge")
		takeOffset(t, plain, 2) // the worker has released it
	})
}
