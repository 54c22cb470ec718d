package groups_test

import (
	"context"
	"log/slog"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/testnet"
)

// warnHandler collects the messages of records at level warn and above.
type warnHandler struct {
	slog.Handler
	mu       *sync.Mutex
	messages *[]string
}

func (w warnHandler) Enabled(_ context.Context, l slog.Level) bool { return l >= slog.LevelWarn }
func (w warnHandler) WithAttrs([]slog.Attr) slog.Handler           { return w }
func (w warnHandler) Handle(_ context.Context, r slog.Record) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	*w.messages = append(*w.messages, r.Message)
	return nil
}

// A graceful start, restart and stop of a small group logs no warnings.
func TestGracefulLifecycleLogsNoWarnings(t *testing.T) {
	t.Parallel()
	var mu sync.Mutex
	var text []string
	log := slog.New(warnHandler{slog.DiscardHandler, &mu, &text})
	synctest.Test(t, func(t *testing.T) {
		net := testnet.Simulated(t, 3, testnet.Nodes(mosaik.WithLogger(log)))
		net.DiscoverAll(t.Context())
		key := groups.RandomKey()
		gs := joinAll(t, net.Net, key)
		execute(t, gs[0], 5)
		gs[1].Close()
		net.Close(1)
		net.Restart(1)
		back := join(t, net.Node(1), key)
		within(t, time.Minute, "online again", back.When().Online)
		execute(t, back, 1)
		for i := range 3 {
			net.Close(i)
		}
	})
	if len(text) > 0 {
		t.Errorf("warnings: %q", text)
	}
}

// A lasting quorum loss logs one warning per node.
func TestQuorumLossIsLoggedOnce(t *testing.T) {
	t.Parallel()
	var mu sync.Mutex
	var text []string
	log := slog.New(warnHandler{slog.DiscardHandler, &mu, &text})
	synctest.Test(t, func(t *testing.T) {
		net := testnet.Simulated(t, 2, testnet.Nodes(mosaik.WithLogger(log)))
		net.DiscoverAll(t.Context())
		gs := joinAll(t, net.Net, groups.RandomKey(), groups.ExpectMembers(2))
		execute(t, gs[0], 5)
		net.Cut(0, 1)
		time.Sleep(20 * time.Second)
		mu.Lock()
		defer mu.Unlock()
		if len(text) != 2 || text[0] != "the group has no quorum" || text[1] != text[0] {
			t.Errorf("warnings of the two nodes: %q", text)
		}
	})
}

// A group that has forked after losing its quorum has a quorum again, and does not log a warning.
func TestForkLogsNoQuorumWarning(t *testing.T) {
	t.Parallel()
	var mu sync.Mutex
	var text []string
	log := slog.New(warnHandler{slog.DiscardHandler, &mu, &text})
	synctest.Test(t, func(t *testing.T) {
		net := testnet.Simulated(t, 2, testnet.Nodes(mosaik.WithLogger(log)))
		net.DiscoverAll(t.Context())
		key := groups.RandomKey()
		gs := joinAll(t, net.Net, key)
		execute(t, gs[0], 5)
		waitForMembership(t, gs)
		net.Kill(1)
		net.Restart(1)
		join(t, net.Node(1), key)
		execute(t, gs[0], 1)
		time.Sleep(10 * time.Second)
		mu.Lock()
		defer mu.Unlock()
		if len(text) > 0 { // no commands were lost either
			t.Errorf("warnings: %q", text)
		}
	})
}

// A node that waits for more members and has found no peers logs the likely causes once, after a delay.
func TestAloneIsLoggedOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		log := new(logBuffer)
		net := testnet.Simulated(t, 1, testnet.Nodes(mosaik.WithLogger(log.logger())))
		for range 2 {
			join(t, net.Node(0), groups.RandomKey(), groups.ExpectMembers(2))
		}
		const text = "this node has found no peers, and a group is waiting for more members"
		time.Sleep(20 * time.Second)
		equal(t, "warnings of a node that has just started", log.count(text), 0)
		time.Sleep(2 * time.Minute)
		equal(t, "warnings of a node that stays alone", log.count(text, "MOSAIK_PEERS", "expected members"), 1)
	})
}

// Members do not log when observers join and leave, because every CLI command that reads a collection is an observer.
func TestObserverChurnIsNotLogged(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		log := new(logBuffer)
		net := testnet.Simulated(t, 1, testnet.Nodes(mosaik.WithLogger(log.logger())))
		key := groups.RandomKey()
		within(t, time.Minute, "bootstrap", join(t, net.Node(0), key).When().Online)
		time.Sleep(time.Second) // let the bootstrap be logged
		before := log.count("")
		observerNode := net.Add(mosaik.WithBootstrap(net.Node(0).Addr()), mosaik.WithLogger(slog.New(slog.DiscardHandler)))
		g := join(t, observerNode, key, groups.WithPreference(groups.Observer))
		within(t, time.Minute, "online", g.When().Online)
		g.Close()
		time.Sleep(time.Second)
		equal(t, "lines about a visitor", log.count("")-before, 0)
		if t.Failed() {
			t.Log(log.out.String())
		}
	})
}
