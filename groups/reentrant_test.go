package groups_test

import (
	"context"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/testnet"
)

// reentrantHandler is a log handler that calls back into the node for each record, like a handler that adds the node's
// status to every line.
type reentrantHandler struct {
	slog.Handler
	callback *atomic.Pointer[func()]
	seen     *atomic.Int64
}

func (h reentrantHandler) Enabled(context.Context, slog.Level) bool { return true }
func (h reentrantHandler) WithAttrs([]slog.Attr) slog.Handler       { return h }
func (h reentrantHandler) WithGroup(string) slog.Handler            { return h }
func (h reentrantHandler) Handle(context.Context, slog.Record) error {
	h.seen.Add(1)
	if ask := h.callback.Load(); ask != nil {
		(*ask)()
	}
	return nil
}

// A log handler may call the network that is logging, because no lock is held while a record is handled.
func TestLogHandlerMayUseTheNetwork(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := reentrantHandler{slog.DiscardHandler, new(atomic.Pointer[func()]), new(atomic.Int64)}
		net := testnet.Simulated(t, 3, testnet.Nodes(mosaik.WithLogger(slog.New(c))))
		key := groups.RandomKey()
		var asked atomic.Pointer[groups.Group[int64, struct{}, int64]]
		ask := func() {
			for _, n := range net.Nodes() {
				_ = n.Status()
				n.Discovery().Describe(n.ID())
			}
			if g := asked.Load(); g != nil {
				_, _ = g.Status(), g.Members()
			}
		}
		c.callback.Store(&ask)
		net.DiscoverAll(t.Context())
		gs := joinAll(t, net.Net, key)
		asked.Store(gs[0])
		execute(t, gs[0], 5)
		net.Isolate(2)
		time.Sleep(2 * time.Minute)
		net.Heal()
		time.Sleep(2 * time.Minute)
		c.callback.Store(nil) // testnet holds its own lock while it restarts a node
		net.Kill(1)
		net.Restart(1)
		c.callback.Store(&ask)
		join(t, net.Node(1), key)
		execute(t, gs[0], 1)
		time.Sleep(10 * time.Minute)
		c.callback.Store(nil)
		if c.seen.Load() < 50 {
			t.Errorf("only %d records", c.seen.Load())
		}
	})
}
