package testnet_test

// This file shows how to test a state machine during a partition. docs/guide/testing.md refers to it.

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/testnet"
)

// Transfer is the command that moves an amount between accounts. An empty From creates the money.
type Transfer struct {
	From, To string
	Amount   int64
}

// ledger is the state machine under test. An account cannot be overdrawn.
type ledger struct{ balances map[string]int64 }

func newLedger() *ledger { return &ledger{balances: make(map[string]int64)} }

func (*ledger) Signature() id.ID { return id.Of("example ledger v1") }

// Apply returns the remaining balance of the paying account. If the balance is too low, it changes nothing and returns
// -1.
func (l *ledger) Apply(_ groups.ApplyContext, c Transfer) int64 {
	if c.From != "" && l.balances[c.From] < c.Amount {
		return -1
	}
	if c.From != "" {
		l.balances[c.From] -= c.Amount
	}
	l.balances[c.To] += c.Amount
	return l.balances[c.From]
}

// Query returns the balance of an account, or the sum of all accounts for the empty name.
func (l *ledger) Query(account string) int64 {
	if account != "" {
		return l.balances[account]
	}
	var sum int64
	for _, b := range l.balances {
		sum += b
	}
	return sum
}

// ledgerGroup is a member's handle to the replicated ledger.
type ledgerGroup = groups.Group[Transfer, string, int64]

// joinLedger joins the ledger on every node and waits until all members are voters.
func joinLedger(t *testing.T, net *testnet.Sim) []*ledgerGroup {
	t.Helper()
	key := groups.RandomKey()
	var members []*ledgerGroup
	for _, node := range net.Nodes() {
		b, err := groups.Join(node, key, newLedger, groups.ExpectMembers(net.Len()))
		if err != nil {
			t.Fatal(err)
		}
		members = append(members, b)
	}
	net.WaitUntil("all members vote", func() error {
		for i, b := range members {
			voters := 0
			for _, m := range b.Members() {
				if m.Voter {
					voters++
				}
			}
			if voters != net.Len() {
				return fmt.Errorf("node %d sees %d voters: %v", i, voters, b.Status())
			}
		}
		return nil
	})
	return members
}

// leaderOf returns the index of the leader.
func leaderOf(t *testing.T, net *testnet.Sim, b *ledgerGroup) int {
	t.Helper()
	leader, err := b.When().LeaderElected(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return net.IndexOf(leader)
}

// defects: 1
func TestLedgerUnderPartition(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		net := testnet.Simulated(t, 5)
		net.DiscoverAll(t.Context())
		members := joinLedger(t, net)
		if _, err := members[0].Execute(t.Context(), Transfer{To: "ann", Amount: 100}); err != nil {
			t.Fatal(err)
		}

		// Separate the leader and one other node from the rest.
		leader := leaderOf(t, net, members[0])
		minority := []int{leader, (leader + 1) % 5}
		majority := []int{(leader + 2) % 5, (leader + 3) % 5, (leader + 4) % 5}
		net.Partition(minority)

		// Two of five nodes cannot commit anything, although the old leader does not step down immediately.
		for _, i := range minority {
			ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
			_, err := members[i].Execute(ctx, Transfer{From: "ann", To: "eve", Amount: 60})
			if !errors.Is(err, groups.ErrNotApplied) && !errors.Is(err, groups.ErrOutcomeUnknown) {
				t.Errorf("node %d of the minority executed a command: %v", i, err)
			}
			if sum, err := members[i].Query(ctx, "", groups.Strong); err == nil {
				t.Errorf("node %d of the minority served a strong read: %d", i, sum.Value)
			}
			cancel()
		}

		// The other three nodes elect a new leader and continue. Ann pays 60 to Bob.
		var last groups.Index
		for _, i := range majority {
			r, err := members[i].Execute(t.Context(), Transfer{From: "ann", To: "bob", Amount: 20})
			if err != nil {
				t.Fatalf("node %d of the majority: %v", i, err)
			}
			last = r.Index
		}
		if now := leaderOf(t, net, members[majority[0]]); now == leader {
			t.Errorf("node %d is still the leader", leader)
		}

		// After the partition heals, all members agree. A payment to Eve with an unknown outcome may be retried now,
		// but Ann has only 40 left.
		net.Heal()
		net.WaitUntil("all members have caught up", func() error {
			for i, b := range members {
				if b.Committed() < last {
					return fmt.Errorf("node %d is at %d of %d: %v", i, b.Committed(), last, b.Status())
				}
			}
			return nil
		})
		for i, b := range members {
			for account, want := range map[string]int64{"": 100, "ann": 40, "bob": 60, "eve": 0} {
				got, err := b.Query(t.Context(), account, groups.Strong)
				if err != nil {
					t.Fatalf("node %d: %v", i, err)
				}
				if got.Value != want {
					t.Errorf("node %d: account %q has %d, want %d", i, account, got.Value, want)
				}
			}
		}
	})
}

// All members transfer money during random faults. The total stays constant, and every acknowledged transfer is
// applied.
func TestLedgerUnderRandomFaults(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		net := testnet.Simulated(t, 3, testnet.Patience(2*time.Minute))
		net.DiscoverAll(t.Context())
		members := joinLedger(t, net)
		if _, err := members[0].Execute(t.Context(), Transfer{To: "pot", Amount: 1_000_000}); err != nil {
			t.Fatal(err)
		}

		faults := make(chan struct{})
		go func() {
			defer close(faults)
			net.Play(t.Context(), net.RandomSchedule(2*time.Minute))
		}()
		acknowledged := make([]int64, len(members)) // per node, the transfers that were acknowledged
		unknown := make([]int64, len(members))      // per node, the transfers with an unknown outcome
		for busy := true; busy; {
			select {
			case <-faults:
				busy = false
			case <-time.After(time.Second):
			}
			for i, b := range members {
				ctx, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
				_, err := b.Execute(ctx, Transfer{From: "pot", To: fmt.Sprint("node ", i), Amount: 1})
				cancel()
				switch {
				case err == nil:
					acknowledged[i]++
				case errors.Is(err, groups.ErrOutcomeUnknown):
					unknown[i]++
				}
			}
		}

		var total int64
		for i := range members {
			net.WaitUntil("the group is online again", func() error {
				ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
				defer cancel()
				got, err := members[i].Query(ctx, fmt.Sprint("node ", i), groups.Strong)
				if err != nil {
					return fmt.Errorf("%w: %v", err, members[i].Status())
				}
				if got.Value < acknowledged[i] || got.Value > acknowledged[i]+unknown[i] {
					t.Errorf("node %d: %d transfers, but %d were acknowledged and %d may have happened", i, got.Value,
						acknowledged[i], unknown[i])
				}
				return nil
			})
			total += acknowledged[i]
		}
		if total == 0 {
			t.Error("nothing was acknowledged in two minutes")
		}
		for i, b := range members {
			if sum, err := b.Query(t.Context(), "", groups.Strong); err != nil || sum.Value != 1_000_000 {
				t.Errorf("node %d: the sum is %d, %v; want 1000000", i, sum.Value, err)
			}
		}
	})
}
