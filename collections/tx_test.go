package collections_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/testnet"
)

// transfer is the record that a transaction writes in addition to the two accounts.
type transfer struct{ From, To, Sum int }

const (
	accounts       = 5
	initialBalance = 100
)

// Transactions from all nodes stay serializable under random network faults. Each transaction commits atomically and at
// most once, and ErrNotApplied means that it did not commit. The balances therefore always match the recorded
// transfers, on every node.
func TestTxUnderFaults(t *testing.T) {
	tier.Need(t, tier.CI, "it takes seconds of CPU time")
	t.Parallel()
	for i := range 3 {
		t.Run(fmt.Sprint(i), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, transferUnderFaults)
		})
	}
}

func transferUnderFaults(t *testing.T) {
	const nodes = 5
	net := testnet.Simulated(t, nodes)
	net.DiscoverAll(t.Context())
	var maps []*collections.Map[int, transfer]
	for i := range nodes {
		m, err := collections.NewMap[int, transfer](net.Node(i), "m", collections.ExpectMembers(nodes))
		if err != nil {
			t.Fatal(err)
		}
		defer m.Close()
		maps = append(maps, m)
	}
	for k := range accounts { // the balance of an account is its Sum
		if _, err := maps[0].Put(t.Context(), k, transfer{Sum: initialBalance}); err != nil {
			t.Fatal(err)
		}
	}
	faults := make(chan struct{})
	var wg sync.WaitGroup
	wg.Go(func() {
		defer close(faults)
		net.Play(t.Context(), net.RandomSchedule(40*time.Second))
	})
	var mu sync.Mutex
	results := make(map[int]error)
	for i, m := range maps {
		wg.Go(func() {
			rng := rand.New(rand.NewPCG(net.Seed(), uint64(i)))
			for n := 1; ; n++ {
				select {
				case <-faults:
					return
				case <-time.After(time.Duration(rng.Int64N(int64(200 * time.Millisecond)))):
				}
				number := n*nodes + i + accounts
				err := randomTransfer(t, m, number, rng)
				mu.Lock()
				results[number] = err
				mu.Unlock()
			}
		})
	}
	wg.Wait()
	done, unknown := 0, 0
	for i, m := range maps {
		if err := m.Strong(t.Context()); err != nil {
			t.Fatal(err)
		}
		for number, err := range results {
			switch has := m.Has(number); {
			case err == nil && !has:
				t.Errorf("node %d: transfer %d was acknowledged but is missing", i, number)
			case errors.Is(err, collections.ErrNotApplied) && has:
				t.Errorf("node %d: transfer %d is present despite the error %v", i, number, err)
			case err == nil:
				done++
			case has:
				unknown++
			}
		}
		if text := audit(m); text != "" {
			t.Errorf("node %d: %s", i, text)
		}
	}
	t.Logf("%d transfers: %d committed, %d of them without an acknowledgment", len(results), (done+unknown)/nodes, unknown/nodes)
	if done < 50*nodes {
		t.Errorf("only %d transfers were acknowledged", done/nodes)
	}
}

// randomTransfer transfers a random amount between two accounts. Some calls read the whole map, abort, or have a short
// timeout.
func randomTransfer(t *testing.T, m *collections.Map[int, transfer], number int, rng *rand.Rand) error {
	x := transfer{From: rng.IntN(accounts), Sum: rng.IntN(initialBalance)}
	x.To = (x.From + 1 + rng.IntN(accounts-1)) % accounts
	whole, errInsufficientFunds := rng.IntN(10) == 0, errors.New("insufficient funds")
	ctx := t.Context()
	if rng.IntN(4) == 0 {
		short, cancel := context.WithTimeout(ctx, time.Duration(rng.Int64N(int64(20*time.Millisecond))))
		defer cancel()
		ctx = short
	}
	_, err := m.Tx(ctx, func(tx *collections.Tx[int, transfer]) error {
		if whole && tx.Len() < accounts {
			t.Errorf("%d entries", tx.Len())
		}
		from, _ := tx.Get(x.From)
		if from.Sum < x.Sum {
			return errInsufficientFunds
		}
		to, _ := tx.Get(x.To)
		tx.Put(x.From, transfer{Sum: from.Sum - x.Sum})
		tx.Put(x.To, transfer{Sum: to.Sum + x.Sum})
		tx.Put(number, x)
		return nil
	})
	if rng.IntN(4) == 0 {
		if text := audit(m); text != "" {
			t.Errorf("after transfer %d: %s", number, text)
		}
	}
	return err
}

// audit compares the balances with the recorded transfers. It returns an empty string if they match.
func audit(m *collections.Map[int, transfer]) string {
	var have, want [accounts]int
	for k := range want {
		want[k] = initialBalance
	}
	for k, x := range m.All() {
		if k < accounts {
			have[k] = x.Sum
			continue
		}
		want[x.From] -= x.Sum
		want[x.To] += x.Sum
	}
	if have != want {
		return fmt.Sprintf("the balances are %v, but the transfers yield %v", have, want)
	}
	return ""
}
