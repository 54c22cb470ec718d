package discovery

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/internal/net/agent"
	"github.com/mosaik-go/mosaik/internal/net/transport"
)

// dialingSource is a source that dials each address that it receives.
type dialingSource struct {
	source string
	sites  chan transport.Site
}

func (s *dialingSource) Name() string { return s.source }

func (s *dialingSource) Run(ctx context.Context, node agent.Node) {
	for {
		select {
		case site := <-s.sites:
			if peerID, err := node.Identify(ctx, site); err == nil {
				node.Found(PeerAddr{ID: peerID, Addrs: site})
			}
		case <-ctx.Done():
			return
		}
	}
}

// The status reports an announced address that does not respond, until the cause is gone.
func TestUnreachableAnnouncement(t *testing.T) {
	for name, c := range map[string]struct {
		source, want string
		end          func(w *simNetwork, a, b *testNode, source *dialingSource)
	}{
		"the address responds": {"lan", "announces itself on the LAN", func(w *simNetwork, _, b *testNode, source *dialingSource) {
			w.fabric.Heal()
			source.sites <- b.host.Addr().Addrs
		}},
		"the peer connects from its side": {"lan", "firewall", func(w *simNetwork, a, b *testNode, _ *dialingSource) {
			w.fabric.Heal()
			if err := b.Dial(w.t.Context(), a.host.Addr()); err != nil {
				w.t.Fatal(err)
			}
		}},
		"the announcement is not repeated": {"dht", "the DHT lists", func(*simNetwork, *testNode, *testNode, *dialingSource) {
			time.Sleep(unreachableTTL("dht"))
		}},
	} {
		t.Run(name, func(t *testing.T) {
			runSim(t, func(t *testing.T, w *simNetwork) {
				source := &dialingSource{c.source, make(chan transport.Site)}
				a, b := w.start(nodeOptions{sources: []agent.Source{source}}), w.node()
				w.fabric.Isolate(b.self)
				source.sites <- b.host.Addr().Addrs
				noted := func() bool {
					return containsAll(strings.Join(a.Status().Notes(), "\n"), c.want, b.host.Addr().Addrs[0]+" does not respond")
				}
				eventually(t, 2*time.Second, "the dial in flight is reported", noted)
				eventually(t, time.Minute, "the dial fails", func() bool { return a.Status().Unreachable[0].Err != nil })
				if !noted() {
					t.Errorf("the status after the failure:\n%v", a.Status())
				}
				c.end(w, a, b, source)
				eventually(t, 5*time.Second, "the address is forgotten", func() bool { return len(a.Status().Unreachable) == 0 })
			})
		})
	}
}

// A stale announcement causes no note on a node that has a peer on another host.
func TestUnreachableAnnouncementInWorkingNetwork(t *testing.T) {
	runSim(t, func(t *testing.T, w *simNetwork) {
		source := &dialingSource{"dht", make(chan transport.Site)}
		a := w.start(nodeOptions{sources: []agent.Source{source}})
		waitConverged(t, 10*time.Second, a, w.node(a))
		source.sites <- transport.Site{"/memory/999"}
		eventually(t, time.Minute, "the dial fails", func() bool { return len(a.Status().Unreachable) == 1 })
		if notes := a.Status().Notes(); len(notes) > 0 {
			t.Errorf("notes: %q", notes)
		}
	})
}

func TestUnreachableIsBounded(t *testing.T) {
	t.Parallel()
	var u unreachableSet
	now := time.Now()
	for i := range 3 * maxUnreachable {
		u.startDial("lan", transport.Site{fmt.Sprint("/memory/", i/2)}, now)(errors.New("timeout"))
	}
	s := Status{Unreachable: u.status(now, func(string) bool { return false }), isolated: true}
	if notes := s.unreachableNotes(); len(s.Unreachable) != maxUnreachable || len(notes) != maxUnreachableNotes+1 {
		t.Errorf("%d addresses, notes %q", len(s.Unreachable), notes)
	}
}

// A host behind a NAT finds its own announcement in the DHT, and often cannot dial it.
func TestUnreachableOmitsOwnAddress(t *testing.T) {
	t.Parallel()
	var u unreachableSet
	now := time.Now()
	u.addOwn(netip.MustParseAddr("198.51.100.1"))
	u.startDial("dht", transport.Site{"/ip4/198.51.100.1/tcp/4001"}, now)(errors.New("timeout"))
	if got := u.status(now, func(string) bool { return false }); len(got) > 0 {
		t.Errorf("got %v", got)
	}
}

func TestSameHost(t *testing.T) {
	t.Parallel()
	const (
		loopback, private, server = "/ip4/127.0.0.1/tcp/4002", "/ip4/192.168.1.10/tcp/4002", "/ip4/198.51.100.7/tcp/4001"
		relayed                   = server + "/p2p/relay" + transport.RelaySuffix
	)
	own := []string{"/ip4/127.0.0.1/tcp/4001", "/ip4/192.168.1.10/tcp/4001", relayed}
	for name, c := range map[string]struct {
		peer []string
		want bool
	}{
		"another port of this host": {[]string{loopback, private}, true},
		"this node's relay":         {[]string{server}, false},
		"behind another NAT":        {[]string{private, relayed}, false},
		"one common address":        {[]string{private, "/ip4/10.0.0.5/tcp/4001"}, false},
		"only loopback":             {[]string{loopback}, false},
	} {
		if got := sameHost(own, c.peer); got != c.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}
