package monitor

import (
	"context"
	"encoding/json"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/testnet"
)

type adder struct{ sum int64 }

func (*adder) Signature() id.ID                             { return id.Of("live test") }
func (a *adder) Apply(_ groups.ApplyContext, n int64) int64 { a.sum += n; return a.sum }
func (a *adder) Query(struct{}) int64                       { return a.sum }

// await returns the first state that satisfies ok, and the time until then.
func await(t *testing.T, w *Watcher, what string, ok func(*State) bool) (*State, time.Duration) {
	t.Helper()
	for start := time.Now(); ; {
		encoded, changed := w.State(false)
		s := new(State)
		if encoded != nil {
			if err := json.Unmarshal(encoded, s); err != nil {
				t.Fatal(err)
			}
			if ok(s) {
				return s, time.Since(start)
			}
		}
		select {
		case <-changed:
		case <-time.After(time.Minute):
			t.Fatalf("no state with %s within a minute; the latest is\n%s", what, encoded)
		}
	}
}

// A watcher on a node of the network sees all nodes, the loss of the leader, and the new leader.
func TestWatcher(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		net := testnet.Simulated(t, 5)
		net.DiscoverAll(t.Context())
		key := groups.RandomKey()
		for _, n := range net.Nodes() {
			g, err := groups.Join(n, key, func() *adder { return new(adder) }, groups.WithName("orders"))
			if err != nil {
				t.Fatal(err)
			}
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			if err := g.When().Online(ctx); err != nil {
				t.Fatal(err)
			}
		}
		w := Start(net.Node(0))
		defer w.Close()
		first, took := await(t, w, "5 responding nodes, and a leader", func(s *State) bool {
			return len(s.Groups) == 1 && !s.Groups[0].Leader.IsZero() && len(s.Groups[0].Members) == 5
		})
		if took > firstStateTimeout || len(first.Nodes) != 5 || first.Name != net.Name() || len(first.Problems) != 0 {
			t.Errorf("the first state came after %v: %+v", took, first)
		}
		leader := net.IndexOf(first.Groups[0].Leader)
		if leader == 0 { // The watcher must not run on the node that is killed.
			w.Close()
			w = Start(net.Node(1))
			defer w.Close()
			await(t, w, "a leader", func(s *State) bool { return len(s.Groups) == 1 })
		}
		net.Kill(leader)
		s, took := await(t, w, "another leader, with the reason", func(s *State) bool {
			for _, e := range s.Events {
				if e.Kind == "leader" {
					return strings.Contains(e.Why, "does not respond")
				}
			}
			return false
		})
		if g := s.Groups[0]; g.Leader == first.Groups[0].Leader || !g.Online || took > 5*time.Second {
			t.Errorf("after %v: %+v", took, g)
		}
		t.Logf("after %v: %+v", took, s.Events[0])
		net.Restart(leader)
		await(t, w, "no unresponsive node", func(s *State) bool {
			for _, p := range s.Problems {
				if p.Kind == "node-silent" {
					return false
				}
			}
			return true
		})
	})
}

// An unread watcher polls a node with many groups rarely, but its next reader gets a current state.
func TestIdleWatcherWithManyGroups(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		net := testnet.Simulated(t, 2)
		net.DiscoverAll(t.Context())
		join := func(node int) {
			if _, err := groups.Join(net.Node(node), groups.RandomKey(), func() *adder { return new(adder) }); err != nil {
				t.Fatal(err)
			}
		}
		for range 60 {
			join(0)
		}
		w := Start(net.Node(0))
		defer w.Close()
		time.Sleep(2 * time.Minute)
		w.mu.Lock()
		every, changed := w.state.Every, w.changed
		w.mu.Unlock()
		if every != 30_000 {
			t.Errorf("the interval is %v ms, want 30 s", every)
		}
		<-changed
		time.Sleep(time.Second)
		join(1)
		time.Sleep(1500 * time.Millisecond) // longer than firstStateTimeout after the last tick
		if s, took := await(t, w, "any content", func(*State) bool { return true }); len(s.Groups) != 61 || took > firstStateTimeout {
			t.Errorf("the state has %d groups after %v, want 61", len(s.Groups), took)
		}
	})
}
