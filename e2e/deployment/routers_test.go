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

// tickEvery is the pause between two items of a service's stream.
const tickEvery = 20 * time.Millisecond

// tick is an item. Each producer counts its own from 1.
type tick uint64

// heard is what a service has of the stream of another.
type heard struct {
	Last    tick
	Gaps    int           // how often an item was not the next one
	Longest time.Duration // between two
	at      time.Time
}

// clock is the service's part that sends ticks and counts those of others.
type clock struct {
	mu  sync.Mutex
	all map[string]heard // by peer
}

func newClock(ctx context.Context, net *mosaik.Network) (*clock, error) {
	stream := streams.Define[tick]("ticks")
	from, err := stream.Consume(net)
	if err != nil {
		return nil, err
	}
	to, err := stream.Produce(net)
	if err != nil {
		return nil, err
	}
	c := &clock{all: make(map[string]heard)}
	go func() {
		for n := tick(1); to.Send(ctx, n) == nil; n++ {
			time.Sleep(tickEvery)
		}
	}()
	go func() {
		for {
			n, p, err := from.RecvFrom(ctx)
			if err != nil {
				return
			}
			c.hear(p, n)
		}
	}()
	return c, nil
}

func (c *clock) hear(p id.PeerID, n tick) {
	c.mu.Lock()
	defer c.mu.Unlock()
	h, now := c.all[p.String()], time.Now()
	if h.Last > 0 {
		if n != h.Last+1 {
			h.Gaps++
		}
		h.Longest = max(h.Longest, now.Sub(h.at))
	}
	h.Last, h.at = n, now
	c.all[p.String()] = h
}

func (c *clock) heard() map[string]heard {
	c.mu.Lock()
	defer c.mu.Unlock()
	return maps.Clone(c.all)
}

// dialer returns how tests reach the services of a host: from outside, or, if it is behind a router, from its own network.
func (d *deployment) dialer(host int) func(context.Context, string, string) (net.Conn, error) {
	if !d.behind[host] {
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

// hide puts a host behind a router.
func (d *deployment) hide(host int, symmetric bool) {
	d.t.Helper()
	err := d.net.Behind(host, symmetric)
	if errors.Is(err, netlab.ErrNoNAT) {
		tier.Unavailable(d.t, "%v", err)
	} else if err != nil {
		d.t.Fatal(err)
	}
	if d.behind == nil {
		d.behind = make(map[int]bool)
	}
	d.behind[host] = true
}

// wide starts a service that is to be reached from anywhere, and that knows the address of host 0.
func (d *deployment) wide(host int, flags ...string) *service {
	d.t.Helper()
	env := []string{"MOSAIK_REACH=internet", "MOSAIK_PEERS=" + d.addr(0)}
	return d.run(host, env, append(flags, "-ticks", "-name=host-"+string(rune('0'+host)))...)
}

// path returns how a service reaches another one.
func (v *view) path(to *service) (p status.Peer, ok bool) {
	for _, p := range v.node.Peers {
		if p.Name == "host-"+string(rune('0'+to.host)) {
			return p, p.Transport != ""
		}
	}
	return p, false
}

// Two hosts behind routers that keep ports find a direct way to each other, with the help of a third.
func TestBehindRouters(t *testing.T) {
	d := deploy(t, 3)
	d.hide(1, false)
	d.hide(2, false)
	d.wide(0)
	a, b := d.wide(1), d.wide(2)
	b.awaitVoters(3)
	v := a.await("a direct connection to host 2", func(v view) bool {
		p, ok := v.path(b)
		return ok && p.Relay.IsZero()
	})
	d.say("host 1: %s", v.node.Reach)
}

// Two hosts behind routers that change ports reach each other through a relay. When that dies, their streams and groups
// continue through another.
func TestBehindStrictRouters(t *testing.T) {
	d := deploy(t, 4)
	d.hide(2, true)
	d.hide(3, true)
	relays := map[string]*service{"host-0": d.wide(0), "host-1": d.wide(1)}
	a, b := d.wide(2), d.wide(3)
	b.await("online with 4 members", func(v view) bool { return v.Online && len(v.Members) == 4 })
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
	d.say("host 2: %s", v.node.Reach)
	d.say("host 2 reaches host 3 through %s", through.Name)
	a.mustQuote(1)
	before := map[*service]heard{a: a.ticksOf(b), b: b.ticksOf(a)}

	relays[through.Name].kill()
	began := time.Now()
	b.mustQuote(2)
	if took := time.Since(began); took > 5*time.Second {
		t.Errorf("the group took no command for %v", took)
	}
	a.await("a new path", func(v view) bool {
		p, ok := v.path(b)
		return ok && !p.Relay.IsZero() && p.Relay != through.ID
	})
	for s, to := range map[*service]*service{a: b, b: a} {
		now := s.ticksOf(to)
		for deadline := time.Now().Add(limit); now.Last < before[s].Last+50; now = s.ticksOf(to) {
			if time.Now().After(deadline) {
				t.Fatalf("host %d has no new ticks of host %d after %v: %+v", s.host, to.host, limit, now)
			}
			time.Sleep(tickEvery)
		}
		if now.Gaps > 0 || now.Longest > 5*time.Second {
			t.Errorf("host %d has %d gaps in the ticks of host %d, and waited %v for one", s.host, now.Gaps, to.host, now.Longest)
		}
		d.say("host %d waited %v for a tick of host %d", s.host, now.Longest, to.host)
	}
}

// ticksOf returns what a service has of the stream of another.
func (s *service) ticksOf(of *service) heard {
	s.d.t.Helper()
	var all map[string]heard
	if err := s.call(s.d.t.Context(), http.MethodGet, "/ticks", &all); err != nil {
		s.d.t.Fatalf("host %d: %v", s.host, err)
	}
	return all[of.now().node.ID.String()]
}
