package collections_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/testnet"
)

// Ordered workers on two nodes write each item to a map and to a log. Half of the items have one key, handlers skip items and fail
// between their writes, some items become dead letters for days, and the workers' nodes and the members are killed.
func TestWorkersTakeEffectExactlyOnce(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	t.Parallel()
	total := tier.Pick(600, 3_000, 120_000)
	withSim(t, 5, func(t *testing.T, net *testnet.Sim) {
		var fees [3]*collections.Map[string, int]
		var in, out [3]*collections.Log[payment]
		three := collections.ExpectMembers(3)
		openMember := func(i int) {
			fees[i] = must(collections.NewMap[string, int](net.Node(i), "fees", three))
			in[i] = must(collections.NewLog[payment](net.Node(i), "payments", three))
			out[i] = must(collections.NewLog[payment](net.Node(i), "invoices", three))
		}
		for i := range 3 {
			openMember(i)
		}
		allVote := func() bool {
			return fees[0].Status().Group.Voters == 3 && in[0].Status().Group.Voters == 3 && out[0].Status().Group.Voters == 3
		}
		net.WaitFor("three voters", allVote)
		want, skips := map[string]int{}, func(n int) bool { return n%3 == 0 }
		for first := 1; first <= total; first += 200 {
			batch := payments(first, first+199, 0)
			for i := range batch {
				p := &batch[i]
				p.Account = fmt.Sprint(p.N % 2 * p.N % 50)
				if !skips(p.N) {
					want[p.Account] += p.N
				}
			}
			must(in[0].Append(t.Context(), batch...))
		}

		var repaired atomic.Bool
		var duplicates atomic.Int64
		var pools sync.WaitGroup
		running, stop := context.WithCancel(t.Context())
		defer pools.Wait()
		defer stop()
		startWorker := func(i int) {
			source := must(collections.NewLogClient[payment](net.Node(i), "payments"))
			invoices := must(collections.NewLogClient[payment](net.Node(i), "invoices"))
			sums := must(collections.NewMapClient[string, int](net.Node(i), "fees"))
			pools.Go(func() {
				source.Workers("billing", collections.OrderBy("Account")).RunPool(running, collections.Pool{Workers: 16}, func(ctx context.Context, j *paymentJob) error {
					p := j.Item().Value
					time.Sleep(10 * time.Millisecond)
					if skips(p.N) {
						return nil
					}
					o, err := sums.Add(collections.Step(ctx, "fee"), p.Account, p.N)
					if o.Duplicate {
						duplicates.Add(1)
					}
					switch {
					case err != nil:
						return err
					case p.N%97 == 0 && !repaired.Load():
						return collections.Permanent(errors.New("a bad release"))
					case rand.IntN(50) == 0:
						return collections.Snooze(time.Millisecond)
					}
					_, err = invoices.Append(collections.Step(ctx, "invoice"), p)
					return err
				})
			})
		}
		startWorker(3)
		startWorker(4)
		lag := func() uint64 {
			info, _ := in[0].Info(t.Context())
			if len(info.Workers) == 0 {
				return uint64(total)
			}
			return info.Workers[0].Lag
		}
		waitForLag := func(n int) {
			for deadline := time.Now().Add(3 * time.Hour); lag() > uint64(n); time.Sleep(200 * time.Millisecond) {
				if time.Now().After(deadline) {
					t.Fatalf("the lag stays at %d", lag())
				}
			}
		}
		for step, victim := range []int{3, 1, 4, 2, 3} {
			waitForLag(total * (5 - step) / 12)
			net.Kill(victim)
			time.Sleep(time.Second)
			net.Restart(victim)
			if victim >= 3 {
				startWorker(victim)
			} else {
				openMember(victim)
				net.WaitFor("three voters", func() bool { return allVote() && fees[victim].Status().Group.Voters == 3 && in[victim].Status().Online })
			}
		}
		waitForLag(0)
		time.Sleep(tier.Pick(0, 15*time.Minute, 3*time.Hour)) // longer than an idempotency key lasts
		repaired.Store(true)
		if n := must(in[0].Workers("billing").RetryFailed(t.Context())); n == 0 {
			t.Error("there are no dead letters")
		}
		waitForLag(0)

		checkNoError(t, fees[0].Strong(t.Context()))
		for account, sum := range want {
			if got, _ := fees[0].Get(account); got != sum {
				t.Errorf("account %s has %d, want %d", account, got, sum)
			}
		}
		seen := make([]int, total+1)
		for item, err := range out[0].Read(t.Context(), collections.Oldest(), collections.Next()) {
			checkNoError(t, err)
			seen[item.Value.N]++
		}
		for n := 1; n <= total; n++ {
			if seen[n] > 1 || seen[n] == 0 != skips(n) {
				t.Fatalf("item %d has %d invoices", n, seen[n])
			}
		}
		if duplicates.Load() == 0 {
			t.Error("no write was a duplicate")
		}
	})
}

// leaseOffset calls TakeLease, which must return the item at an offset.
func leaseOffset(t *testing.T, w *collections.Workers[payment], offset uint64) collections.LeasedItem[payment] {
	t.Helper()
	leased, ok, err := w.TakeLease(t.Context(), time.Hour, time.Minute)
	if !ok || err != nil || leased.Item.Offset != offset {
		t.Fatalf("TakeLease returned %+v, %v, want the offset %d", leased, err, offset)
	}
	return leased
}

func TestExactlyOnceStepsAndConditions(t *testing.T) {
	localAndRemote(t, func(t *testing.T, member, client *mosaik.Network) {
		ctx, l := t.Context(), openPayments(t, member)
		replica := openCounters(t, member)
		m, w := connectCounters(t, client), l.Workers("a/b")
		appendPayments(t, l, 1, 2, 0)
		first, second := leaseOffset(t, w, 1).Identity, leaseOffset(t, w, 2).Identity
		check := func(what string, ok, duplicate bool, o collections.Outcome[int], err error) {
			t.Helper()
			if err != nil || o.OK != ok || o.Duplicate != duplicate {
				t.Errorf("%s: got %+v, %v", what, o, err)
			}
		}
		swap := func(what string, ok, duplicate bool, ctx context.Context, old, new int) {
			t.Helper()
			o, err := m.CompareAndSwap(ctx, "n", old, new)
			check(what, ok, duplicate, o, err)
		}
		must(m.Put(ctx, "n", 1))
		swap("a failed condition", false, false, first.ExactlyOnce(ctx, "swap"), 0, 2)
		swap("the next attempt", true, false, first.ExactlyOnce(ctx, "swap"), 1, 2)
		swap("another item", true, false, second.ExactlyOnce(ctx, "swap"), 2, 3)
		swap("a repetition", true, true, first.ExactlyOnce(ctx, "swap"), 3, 4)
		swap("another step", true, false, first.ExactlyOnce(ctx, "again"), 3, 5)
		for _, want := range []bool{false, true} {
			once, isDuplicate := collections.DetectDuplicate(first.ExactlyOnce(ctx, "tx"))
			must(replica.Tx(once, func(tx *collections.Tx[string, int]) error {
				n, _ := tx.Get("n")
				tx.Put("n", n+10)
				return nil
			}))
			if isDuplicate() != want {
				t.Errorf("the transaction is a duplicate: %v", !want)
			}
		}
		expect(t, "15 true")(m.Get(ctx, "n"))
		if got := sourceNames(t, m); got != "payments/a%2Fb/again payments/a%2Fb/swap payments/a%2Fb/tx" {
			t.Errorf("the sources are %s", got)
		}
		for _, invalid := range []context.Context{
			first.ExactlyOnce(ctx, ""), first.ExactlyOnce(ctx, strings.Repeat("x", 257)),
			collections.ItemIdentity("").ExactlyOnce(ctx, "a"), second[1:].ExactlyOnce(ctx, "a"),
		} {
			_, err := m.Put(invalid, "n", 0)
			checkIs(t, err, collections.ErrNotApplied)
		}
	})
}

// A restored log gives the offsets of its lost items to new items. Their writes are not duplicates, whereas the writes of the
// items in the backup are.
func TestExactlyOnceAfterARestoreOfTheLog(t *testing.T) {
	t.Parallel()
	withNet(t, 3, func(t *testing.T, net *testnet.Net) {
		openCounters(t, net.Node(2))
		ctx, m, l := t.Context(), connectCounters(t, net.Node(2)), openPayments(t, net.Node(0))
		process := func(offsets ...uint64) {
			for _, offset := range offsets {
				leased := leaseOffset(t, l.Workers("w"), offset)
				must(m.Add(leased.Identity.ExactlyOnce(ctx, "sum"), "sum", leased.Item.Value.N))
				checkNoError(t, l.Workers("w").CompleteLease(ctx, leased.Token))
			}
		}
		must(l.Append(ctx, payment{N: 1}))
		var backup bytes.Buffer
		must(l.Backup(ctx, &backup))
		time.Sleep(time.Second)
		must(l.Append(ctx, payment{N: 10}))
		process(1, 2)
		l.Close()
		time.Sleep(time.Minute)

		source := groups.BackupFrom(func(context.Context) (io.ReadCloser, error) { return io.NopCloser(&backup), nil })
		l = openPayments(t, net.Node(1), collections.WithGroup(groups.StartFrom(source)))
		must(l.Append(ctx, payment{N: 100}))
		process(1, 2)
		expect(t, "111 true")(m.Get(ctx, "sum"))
	})
}
