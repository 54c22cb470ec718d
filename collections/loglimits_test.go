package collections_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/status"
	"github.com/mosaik-go/mosaik/testnet"
)

func checkNote(t *testing.T, s collections.Status, want string) {
	t.Helper()
	if !strings.Contains(s.Note, want) {
		t.Errorf("the note is %q, want %q in it", s.Note, want)
	}
}

func TestDroppedDeadLettersAreCounted(t *testing.T) {
	withLog(t, func(t *testing.T, c *logCluster) {
		ctx, l := t.Context(), c.add()
		w := l.Workers("w")
		checkNoError(t, w.SetPolicy(ctx, collections.JobPolicy{MaxAttempts: 1, MaxFailed: 4}))
		appendPayments(t, l, 1, 10, 0)
		for offset := uint64(1); offset <= 10; offset++ {
			checkNoError(t, takeOffset(t, w, offset).Fail(ctx, errors.New("invalid")))
			if offset == 3 {
				checkNoError(t, c.voters[0].Strong(ctx))
				checkNote(t, c.voters[0].Status(), "has 3 dead letters, and drops the oldest beyond 4")
			}
		}
		if info := must(c.add().Info(ctx)).Workers[0]; info.Lost != 6 || info.Jobs.Dropped != 6 || info.Jobs.Failed != 4 {
			t.Errorf("got %+v", info)
		}
		checkNote(t, c.voters[0].Status(), "has dropped 6 dead letters")
	})
}

func TestBoundedQueueCountsDroppedDeadLetters(t *testing.T) {
	t.Parallel()
	withNet(t, 1, func(t *testing.T, net *testnet.Net) {
		ctx := t.Context()
		q := must(collections.NewPriorityQueue[int, int, int](net.Node(0), "q", collections.Bounded(2)))
		defer q.Close()
		must(q.SetPolicy(ctx, collections.JobPolicy{MaxFailed: 2}))
		for i := range 5 {
			must(q.Enqueue(ctx, collections.JobSpec[int, int, int]{Key: i}))
			checkNoError(t, must(q.Take(ctx, time.Hour)).Fail(ctx, collections.Permanent(errors.New("invalid"))))
		}
		checkNote(t, q.Status(), "has dropped 3 dead letters")
		if g := net.Node(0).Status().Groups[0]; !slices.Contains(g.NoteCodes, status.CodeDeadLettersDropped) || len(g.Notes) != len(g.NoteCodes) {
			t.Errorf("the node's status has the notes %q with the codes %q", g.Notes, g.NoteCodes)
		}
	})
}

func TestExpiredItemsStayExpired(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	withLog(t, func(t *testing.T, c *logCluster) {
		ctx, l := t.Context(), c.add()
		appendPayments(t, l, 1, 10, 0)
		time.Sleep(2 * time.Minute)
		appendPayments(t, l, 11, 12, 0)
		checkNoError(t, l.SetRetention(ctx, collections.KeepFor(time.Minute)))
		for _, limit := range []time.Duration{time.Hour, 2 * time.Hour, 0} {
			checkNoError(t, l.SetRetention(ctx, collections.KeepFor(limit)))
			checkRead(t, l, collections.AtOffset(1), collections.Next(), "lost 10, 11-12")
		}
		time.Sleep(2 * time.Minute)
		checkRead(t, c.add(), collections.Oldest(), collections.Next(), "11-12")
	})
}

// A consumer that is moved to a time whose items are trimmed cannot know how many it has lost.
func TestLossAfterASeekToATrimmedTimeIsEstimated(t *testing.T) {
	withLog(t, func(t *testing.T, c *logCluster) {
		ctx, l := t.Context(), c.add()
		appendPayments(t, l, 1, 50, 1000)
		time.Sleep(time.Second)
		trimmed := collections.AtTime(time.Now())
		appendPayments(t, l, 51, 200, 1000)
		cursor, w := l.Cursor("c"), l.Workers("w")
		for _, from := range []collections.Position{trimmed, collections.AtOffset(1)} {
			check := func(what string, err error) {
				t.Helper()
				if loss, ok := errors.AsType[*collections.TrimmedError](err); !ok || loss.Estimated != (from == trimmed) {
					t.Errorf("%s from %v: %v", what, from, err)
				}
			}
			checkNoError(t, cursor.Seek(ctx, from))
			checkNoError(t, w.Seek(ctx, from))
			if info := must(c.add().Info(ctx)); info.Cursors[0].Estimated != (from == trimmed) || info.Workers[0].Estimated != (from == trimmed) {
				t.Errorf("from %v: %+v", from, info)
			}
			for _, err := range cursor.Tail(ctx) {
				check("Tail", err)
				break
			}
			lease, _, err := cursor.AcquireLease(ctx, time.Second, time.Minute)
			checkNoError(t, err)
			for _, err := range l.Tail(ctx, lease.From) {
				check("a lease", err)
				break
			}
			_, err = w.Take(ctx, time.Minute)
			check("Take", err)
		}
	}, collections.KeepBytes(64<<10))
}

func appendObjects(t *testing.T, l *collections.Log[any], field string, accounts ...string) {
	for _, account := range accounts {
		must(l.Append(t.Context(), map[string]any{field: account}))
	}
}

// takeAll returns the jobs that are ready, and their offsets as text.
func takeAll(t *testing.T, w *collections.Workers[any]) (jobs []collections.LeasedItem[any], offsets string) {
	for {
		job, ok, err := w.TakeLease(t.Context(), time.Hour, time.Second)
		checkNoError(t, err)
		if !ok {
			return jobs, offsets
		}
		jobs, offsets = append(jobs, job), offsets+fmt.Sprint(job.Item.Offset)
	}
}

// A field in another case gives each account its own key.
func TestOrderByMatchesAnotherCase(t *testing.T) {
	t.Parallel()
	withNet(t, 1, func(t *testing.T, net *testnet.Net) {
		l := mustOpen[*collections.Log[any]](t)(collections.NewLog[any](net.Node(0), "orders"))
		w := l.Workers("w", collections.OrderBy("Account"))
		check := func(want string) {
			t.Helper()
			jobs, got := takeAll(t, w)
			if got != want {
				t.Fatalf("the offsets %q are ready, want %q", got, want)
			}
			for _, job := range jobs {
				checkNoError(t, w.CompleteLease(t.Context(), job.Token))
			}
		}
		appendObjects(t, l, "account", "a", "b", "a")
		check("12")
		check("3")
		appendObjects(t, l, "other", "a", "b")
		_, ready := takeAll(t, w)
		expect(t, "4")(ready)
		checkNote(t, l.Status(), `items without the field "Account"`)
	})
}

// The status names a misspelled field although the workers keep up, so that no item waits.
func TestMisspelledOrderByHasANote(t *testing.T) {
	t.Parallel()
	withSim(t, 1, func(t *testing.T, net *testnet.Sim) {
		l := mustOpen[*collections.Log[any]](t)(collections.NewLog[any](net.Node(0), "orders", collections.ExpectMembers(1)))
		appendObjects(t, l, "account", "a")
		takeAll(t, l.Workers("right", collections.OrderBy("account")))
		appendObjects(t, l, "other", "a")
		if note := l.Status().Note; note != "" {
			t.Errorf("one item without the field causes the note %q", note)
		}
		w := l.Workers("wrong", collections.OrderBy("acount"))
		for range 2 {
			jobs, _ := takeAll(t, w)
			checkNoError(t, w.CompleteLease(t.Context(), jobs[0].Token))
		}
		checkNote(t, l.Status(), `"wrong" has items without the field "acount"`)
	})
}

func TestKeyThatBlocksAllOthersHasANote(t *testing.T) {
	tier.Need(t, tier.CI, "it opens 100,000 items")
	t.Parallel()
	withNet(t, 1, func(t *testing.T, net *testnet.Net) {
		l := openPayments(t, net.Node(0))
		for range 10 {
			must(l.Append(t.Context(), slices.Repeat([]payment{{Account: "hot"}}, 10_000)...))
		}
		must(l.Append(t.Context(), payment{Account: "other"}))
		runWorkers(t, l.Workers("w", collections.OrderBy("Account")), collections.Pool{Workers: 2}, func(context.Context, *paymentJob) error {
			return collections.Snooze(time.Hour)
		})
		net.WaitFor("a note", func() bool { return l.Status().Note != "" })
		checkNote(t, l.Status(), "limit of 100000 open items, so 1 later items of all keys wait; the oldest open item has offset 1")
	})
}
