package functions_test

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik/functions"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/transport"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/testnet"
)

// behindFullRelay is a host that can open only the streams of discovery.
type behindFullRelay struct{ transport.Host }

func (h behindFullRelay) Open(ctx context.Context, p id.PeerID, protocol string) (transport.Stream, error) {
	if strings.HasPrefix(protocol, "discovery/") {
		return h.Host.Open(ctx, p, protocol)
	}
	return nil, &transport.RelayFullError{Relay: "hub"}
}

func TestCallNamesFullRelay(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		net := testnet.Simulated(t, 1)
		client := net.Add(func(c *node.Config) error {
			newHost := c.NewHost
			c.NewHost = func(cfg transport.Config) (transport.Host, error) {
				h, err := newHost(cfg)
				return behindFullRelay{h}, err
			}
			return nil
		})
		if _, err := functions.Serve(net.Node(0), "echo", func(_ context.Context, s string) (string, error) { return s, nil }); err != nil {
			t.Fatal(err)
		}
		net.DiscoverAll(t.Context())
		caller, err := functions.NewCaller[string, string](client, "echo")
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		if _, err := caller.Call(ctx, ""); err == nil || !strings.Contains(err.Error(), "relay hub is overloaded") {
			t.Errorf("call: %v", err)
		}
	})
}

// failingLinks is a host whose links fail while down is set. It reports no connection events, which would end a backoff.
type failingLinks struct {
	transport.Host
	down     atomic.Bool
	failures atomic.Int32
}

func (*failingLinks) Watch(func(transport.Event)) func() { return func() {} }

func (h *failingLinks) Open(ctx context.Context, p id.PeerID, protocol string) (transport.Stream, error) {
	if h.down.Load() && !strings.HasPrefix(protocol, "discovery/") {
		h.failures.Add(1)
		return nil, transport.ErrUnreachable
	}
	return h.Host.Open(ctx, p, protocol)
}

// movingHost gains an address when moved is set.
type movingHost struct {
	transport.Host
	moved   atomic.Bool
	changed chan struct{}
}

func (h *movingHost) AddrsChanged() <-chan struct{} { return h.changed }

func (h *movingHost) Addr() id.PeerAddr {
	a := h.Host.Addr()
	if h.moved.Load() {
		a.Addrs = append([]string{"/memory/999"}, a.Addrs...)
	}
	return a
}

func TestNewAddressEndsLinkBackoff(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		wrap := func(outer transport.Host, inner *transport.Host) func(*node.Config) error {
			return func(c *node.Config) error {
				newHost := c.NewHost
				c.NewHost = func(cfg transport.Config) (_ transport.Host, err error) {
					*inner, err = newHost(cfg)
					return outer, err
				}
				return nil
			}
		}
		net := testnet.Simulated(t, 1)
		from, to := new(failingLinks), &movingHost{changed: make(chan struct{})}
		from.down.Store(true)
		client, server := net.Add(wrap(from, &from.Host)), net.Add(wrap(to, &to.Host))
		if _, err := functions.Serve(server, "echo", func(_ context.Context, s string) (string, error) { return s, nil }); err != nil {
			t.Fatal(err)
		}
		net.DiscoverAll(t.Context())
		call := func(timeout time.Duration) error {
			caller, err := functions.NewCaller[string, string](client, "echo")
			if err != nil {
				t.Fatal(err)
			}
			defer caller.Close()
			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			defer cancel()
			_, err = caller.Call(ctx, "")
			return err
		}
		// Frequent calls let the backoff grow.
		for pause := time.Duration(0); pause < 6*time.Second; {
			if from.failures.Load() > 200 {
				t.Fatal("the backoff does not grow")
			}
			start := time.Now()
			for n := from.failures.Load(); from.failures.Load() == n; {
				call(50 * time.Millisecond)
			}
			pause = time.Since(start)
		}
		time.AfterFunc(time.Millisecond, func() {
			from.down.Store(false)
			to.moved.Store(true)
			to.changed <- struct{}{}
		})
		if err := call(3 * time.Second); err != nil {
			t.Errorf("call after the new address: %v", err)
		}
	})
}
