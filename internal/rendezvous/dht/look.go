package dht

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/rendezvous/dht/krpc"
)

// View is the content of the DHT for one network.
type View struct {
	Entries  []Entry // sorted by StoredBy, highest first
	Asked    int     // number of DHT nodes queried
	Answered int     // number of DHT nodes that responded

	// Echo lists this host's addresses as found by a self-test, which announces the host under a random target and
	// looks it up again. If Echo is empty, other nodes cannot find this host's announcements.
	Echo []netip.Addr
}

// Entry is an unverified announcement or relay record.
type Entry struct {
	id.PeerAddr           // the ID is zero for an announcement, which carries only an address
	Keepers     int       // number of DHT nodes that store the entry
	Left        time.Time // when a relay record was written, by the publisher's clock; zero for an announcement
}

// Inspect looks up a network under each of its secrets and runs the self-test for View.Echo. It fails if no DHT node
// responds.
func Look(ctx context.Context, cfg Config) (View, error) {
	ctx, cancel := context.WithTimeout(ctx, visitWithin)
	defer cancel()
	places := cfg.places()
	views, errs := make([]View, len(families)), make([]error, len(families))
	var all sync.WaitGroup
	for i, f := range families {
		all.Go(func() { views[i], errs[i] = look(ctx, cfg.begins(f), places) })
	}
	all.Wait()
	var out View
	for _, v := range views {
		out.Entries = append(out.Entries, v.Entries...)
		out.Asked += v.Asked
		out.Answered += v.Answered
		out.Echo = append(out.Echo, v.Echo...)
	}
	slices.SortStableFunc(out.Entries, func(a, b Entry) int { return cmp.Compare(b.Keepers, a.Keepers) })
	if out.Answered > 0 {
		return out, nil
	}
	if ctx.Err() != nil {
		return View{}, context.Cause(ctx)
	}
	for _, err := range errs {
		if !errors.Is(err, errNoRouter) {
			return View{}, err
		}
	}
	if errs[0] == errNoRouter {
		return View{}, errs[1] // the IPv6 error may have more detail
	}
	return View{}, errs[0]
}

// inspectFamily inspects the DHT of one address family.
func look(ctx context.Context, from begins, places []rendezvous) (v View, err error) {
	if err := from.resolve(ctx); err != nil {
		return View{}, err
	}
	c, err := from.open()
	if err != nil {
		return View{}, err
	}
	defer c.close()
	asked := make(map[netip.AddrPort]bool) // true if the node responded
	count := func(s *search) {
		for _, p := range s.list {
			if p.state != fresh {
				asked[p.Addr] = asked[p.Addr] || p.state == answered
			}
		}
		v.Asked, v.Answered = len(asked), 0
		for _, ok := range asked {
			if ok {
				v.Answered++
			}
		}
	}
	for _, r := range places {
		seen, s := c.peers(ctx, r.target, from.nodes())
		from.learn(s)
		count(s)
		if v.Answered == 0 {
			return View{}, fmt.Errorf("%w over %s: the DHT is unreachable, or a firewall blocks UDP", errAllSilent, from.family.udp)
		}
		for _, a := range pick(r.target, seen) {
			v.Entries = append(v.Entries, Entry{PeerAddr: id.PeerAddr{Addrs: siteOf(a)}, Keepers: seen[a]})
		}
		for _, w := range c.words(ctx, &r, &from) {
			count(w.search)
			if !w.ID.IsZero() {
				v.Entries = append(v.Entries, Entry{w.PeerAddr, w.keepers, w.at})
			}
		}
	}
	v.Echo = c.echo(ctx, from)
	return v, nil
}

// echoPort is the port that the self-test announces.
const echoPort = 4001

// echo announces this host under a random target, looks the target up from another socket, and returns the addresses
// found.
func (c *client) echo(ctx context.Context, from begins) (found []netip.Addr) {
	var target krpc.ID
	rand.Read(target[:])
	_, s := c.peers(ctx, target, from.nodes())
	kept := len(c.store(ctx, target, s.keepers(), krpc.Message{Method: krpc.AnnouncePeer, Port: echoPort}))
	other, err := from.open()
	if err != nil {
		return nil
	}
	defer other.close()
	all, _ := other.peers(ctx, target, from.at)
	for a, keepers := range all {
		if kept > 0 && keepers >= min(2, kept) { // a single node could have forged the address
			found = append(found, a.Addr())
		}
	}
	return found
}
