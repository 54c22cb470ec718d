//go:build linux

package deployment

import (
	"context"
	"errors"
	"maps"
	"net"
	"net/http"
	"sync"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/testutil/netlab"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/status"
	"github.com/mosaik-go/mosaik/streams"
)

// tickInterval is the interval between two items of a service's stream.
const tickInterval = 20 * time.Millisecond

// tick is a stream item. Each producer numbers its ticks from 1.
type tick uint64

// tickStats describes the ticks that a service has received from one peer.
type tickStats struct {
	Last    tick
	Gaps    int           // number of ticks that were out of sequence
	Longest time.Duration // longest interval between two ticks
	at      time.Time
}

// ticker is the part of the service that sends ticks and records the ticks of its peers.
type ticker struct {
	mu  sync.Mutex
	all map[string]tickStats // by peer
}

func newTicker(ctx context.Context, net *mosaik.Network) (*ticker, error) {
	stream := streams.Define[tick]("ticks")
	from, err := stream.Consume(net)
	if err != nil {
		return nil, err
	}
	to, err := stream.Produce(net)
	if err != nil {
		return nil, err
	}
	c := &ticker{all: make(map[string]tickStats)}
	go func() {
		for n := tick(1); to.Send(ctx, n) == nil; n++ {
			time.Sleep(tickInterval)
		}
	}()
	go func() {
		for {
			n, p, err := from.RecvFrom(ctx)
			if err != nil {
				return
			}
			c.record(p, n)
		}
	}()
	return c, nil
}

func (t *ticker) record(p id.PeerID, n tick) {
	t.mu.Lock()
	defer t.mu.Unlock()
	h, now := t.all[p.String()], time.Now()
	if h.Last > 0 {
		if n != h.Last+1 {
			h.Gaps++
		}
		h.Longest = max(h.Longest, now.Sub(h.at))
	}
	h.Last, h.at = n, now
	t.all[p.String()] = h
}

func (t *ticker) stats() map[string]tickStats {
	t.mu.Lock()
	defer t.mu.Unlock()
	return maps.Clone(t.all)
}

// dialer returns the dial function for a host's services, or nil for the default. A host behind a router is dialed from
// inside its own namespace.
func (d *deployment) dialer(host int) func(context.Context, string, string) (net.Conn, error) {
	if !d.behindNAT[host] {
		return nil
	}
	return func(ctx context.Context, network, addr string) (c net.Conn, err error) {
		_, port, err := net.SplitHostPort(addr)
		if err != nil {
			return nil, err
		}
		err = d.net.Inside(host, func() (err error) {
			c, err = new(net.Dialer).DialContext(ctx, network, "127.0.0.1:"+port)
			return err
		})
		return c, err
	}
}

// addNAT puts a host behind a NAT router.
func (d *deployment) addNAT(host int, symmetric bool) {
	d.t.Helper()
	err := d.net.AddNAT(host, symmetric)
	if errors.Is(err, netlab.ErrNoNAT) {
		tier.Unavailable(d.t, "%v", err)
	} else if err != nil {
		d.t.Fatal(err)
	}
	if d.behindNAT == nil {
		d.behindNAT = make(map[int]bool)
	}
	d.behindNAT[host] = true
}

// startInternet starts a service with internet reach and host 0 as its bootstrap peer. Host 0 bootstraps the group.
func (d *deployment) startInternet(host int, flags ...string) *service {
	d.t.Helper()
	env := []string{"MOSAIK_REACH=internet", "MOSAIK_PEERS=" + d.addr(0)}
	if host == 0 {
		env = append(env, "MOSAIK_MEMBERS=1")
	}
	return d.run(host, env, append(flags, "-ticks", "-name=host-"+string(rune('0'+host)))...)
}

// path returns the status of the peer to, and whether the service is connected to it.
func (v *view) path(to *service) (p status.Peer, ok bool) {
	for _, p := range v.node.Peers {
		if p.Name == "host-"+string(rune('0'+to.host)) {
			return p, p.Transport != ""
		}
	}
	return p, false
}

// Two hosts behind port-preserving NATs connect directly by hole punching, with the help of a third host.
func TestHolePunchingBehindNAT(t *testing.T) {
	d := deploy(t, 3)
	d.addNAT(1, false)
	d.addNAT(2, false)
	d.startInternet(0)
	a, b := d.startInternet(1), d.startInternet(2)
	b.awaitVoters(3)
	v := a.await("a direct connection to host 2", func(v view) bool {
		p, ok := v.path(b)
		return ok && p.Relay.IsZero()
	})
	d.logf("host 1: %s", v.node.Reach)
}

// Two hosts behind symmetric NATs connect through a relay. When the relay is killed, their streams and groups continue
// through another relay.
func TestRelayFailoverBehindSymmetricNAT(t *testing.T) {
	d := deploy(t, 4)
	d.addNAT(2, true)
	d.addNAT(3, true)
	relays := map[string]*service{"host-0": d.startInternet(0), "host-1": d.startInternet(1)}
	a, b := d.startInternet(2), d.startInternet(3)
	b.await("online with 4 members", func(v view) bool { return v.Online && len(v.Members) == 4 })
	b.awaitVoters(3) // Two voters do not tolerate the crash of a relay.
	var through status.Peer
	v := a.await("a connection to host 3 through a relay, and another relay", func(v view) bool {
		p, ok := v.path(b)
		if !ok || p.Relay.IsZero() {
			return false
		}
		for _, r := range v.node.Peers {
			if r.ID == p.Relay {
				through = r
			}
		}
		return through.Name != ""
	})
	d.logf("host 2: %s", v.node.Reach)
	d.logf("host 2 reaches host 3 through %s", through.Name)
	a.mustQuote(1)
	before := map[*service]tickStats{a: a.ticksFrom(b), b: b.ticksFrom(a)}

	relays[through.Name].kill()
	start := time.Now()
	b.mustQuote(2)
	if took := time.Since(start); took > 5*time.Second {
		t.Errorf("the group accepted no command for %v", took)
	}
	a.await("a new path", func(v view) bool {
		p, ok := v.path(b)
		return ok && !p.Relay.IsZero() && p.Relay != through.ID
	})
	for s, to := range map[*service]*service{a: b, b: a} {
		now := s.ticksFrom(to)
		for deadline := time.Now().Add(timeout); now.Last < before[s].Last+50; now = s.ticksFrom(to) {
			if time.Now().After(deadline) {
				t.Fatalf("host %d has no new ticks from host %d after %v: %+v", s.host, to.host, timeout, now)
			}
			time.Sleep(tickInterval)
		}
		if now.Gaps > 0 || now.Longest > 5*time.Second {
			t.Errorf("host %d has %d gaps in the ticks from host %d, and waited %v for a tick", s.host, now.Gaps, to.host, now.Longest)
		}
		d.logf("host %d waited %v for a tick from host %d", s.host, now.Longest, to.host)
	}
}

// ticksFrom returns the statistics of the ticks that s has received from peer.
func (s *service) ticksFrom(peer *service) tickStats {
	s.d.t.Helper()
	var all map[string]tickStats
	if err := s.call(s.d.t.Context(), http.MethodGet, "/ticks", &all); err != nil {
		s.d.t.Fatalf("host %d: %v", s.host, err)
	}
	return all[peer.mustView().node.ID.String()]
}
