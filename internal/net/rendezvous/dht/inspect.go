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
	"github.com/mosaik-go/mosaik/internal/net/rendezvous/dht/krpc"
)

// View is the content of the DHT for one network.
type View struct {
	Entries   []Entry // sorted by StoredBy, highest first
	Queried   int     // number of DHT nodes queried
	Responded int     // number of DHT nodes that responded

	// Echo lists this host's addresses as found by a self-test, which announces the host under a random target and
	// looks it up again. If Echo is empty, other nodes cannot find this host's announcements.
	Echo []netip.Addr
}

// Entry is an unverified announcement or relay record.
type Entry struct {
	id.PeerAddr           // the ID is zero for an announcement, which carries only an address
	StoredBy    int       // number of DHT nodes that store the entry
	Published   time.Time // when a relay record was written, by the publisher's clock; zero for an announcement
}

// Inspect looks up a network under each of its secrets and runs the self-test for View.Echo. It fails if no DHT node
// responds.
func Inspect(ctx context.Context, cfg Config) (View, error) {
	ctx, cancel := context.WithTimeout(ctx, refreshTimeout)
	defer cancel()
	points := cfg.allRendezvous()
	views, errs := make([]View, len(families)), make([]error, len(families))
	var all sync.WaitGroup
	for i, f := range families {
		all.Go(func() { views[i], errs[i] = inspectFamily(ctx, cfg.bootstrapper(f), points) })
	}
	all.Wait()
	var out View
	for _, v := range views {
		out.Entries = append(out.Entries, v.Entries...)
		out.Queried += v.Queried
		out.Responded += v.Responded
		out.Echo = append(out.Echo, v.Echo...)
	}
	slices.SortStableFunc(out.Entries, func(a, b Entry) int { return cmp.Compare(b.StoredBy, a.StoredBy) })
	if out.Responded > 0 {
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
func inspectFamily(ctx context.Context, bootstrap bootstrapper, points []rendezvous) (v View, err error) {
	if err := bootstrap.resolve(ctx); err != nil {
		return View{}, err
	}
	c, err := bootstrap.open()
	if err != nil {
		return View{}, err
	}
	defer c.close()
	queried := make(map[netip.AddrPort]bool) // true if the node responded
	count := func(s *search) {
		for _, p := range s.candidates {
			if p.state != stateNew {
				queried[p.Addr] = queried[p.Addr] || p.state == stateResponded
			}
		}
		v.Queried, v.Responded = len(queried), 0
		for _, ok := range queried {
			if ok {
				v.Responded++
			}
		}
	}
	for _, r := range points {
		seen, s := c.lookupPeers(ctx, r.target, bootstrap.seeds())
		bootstrap.learn(s)
		count(s)
		if v.Responded == 0 {
			return View{}, fmt.Errorf("%w over %s: the DHT is unreachable, or a firewall blocks UDP", errNoResponse, bootstrap.family.udp)
		}
		for _, a := range pick(r.target, seen) {
			v.Entries = append(v.Entries, Entry{Addrs: siteOf(a), StoredBy: seen[a]})
		}
		for _, rec := range c.lookupRelayRecords(ctx, &r, &bootstrap) {
			count(rec.search)
			if !rec.ID.IsZero() {
				v.Entries = append(v.Entries, Entry{rec.PeerAddr, rec.storedBy, rec.published})
			}
		}
	}
	v.Echo = c.echo(ctx, bootstrap)
	return v, nil
}

// echoPort is the port that the self-test announces.
const echoPort = 4001

// echo announces this host under a random target, looks the target up from another socket, and returns the addresses
// found.
func (c *client) echo(ctx context.Context, bootstrap bootstrapper) (found []netip.Addr) {
	var target krpc.ID
	rand.Read(target[:])
	_, s := c.lookupPeers(ctx, target, bootstrap.seeds())
	stored := len(c.store(ctx, target, s.storageNodes(), krpc.Message{Method: krpc.AnnouncePeer, Port: echoPort}))
	other, err := bootstrap.open()
	if err != nil {
		return nil
	}
	defer other.close()
	all, _ := other.lookupPeers(ctx, target, bootstrap.routerAddrs)
	for a, storedBy := range all {
		if stored > 0 && storedBy >= min(2, stored) { // a single node could have forged the address
			found = append(found, a.Addr())
		}
	}
	return found
}
