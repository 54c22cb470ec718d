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

// View is what the DHT holds for a network.
type View struct {
	Entries  []Entry // those that most nodes of the DHT know first
	Asked    int     // nodes of the DHT
	Answered int     // of them

	// Echo is the addresses under which this machine announced itself for a test, at a random place, as another search
	// found them. If it is empty, others cannot find what this machine announces.
	Echo []netip.Addr
}

// Entry is a node of the network, or a machine that claims to be one.
type Entry struct {
	id.PeerAddr           // without an identity if it announced itself: who is there is learned from the answer
	Keepers     int       // nodes of the DHT that have the entry
	Left        time.Time // when the word was left, by the clock of who left it; zero for an announcement
}

// Look searches the DHT for a network, from the places of all its secrets. It fails if no node of the DHT answers.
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
		return View{}, errs[1] // which may say more
	}
	return View{}, errs[0]
}

// look searches the DHT of one family.
func look(ctx context.Context, from begins, places []rendezvous) (v View, err error) {
	if err := from.resolve(ctx); err != nil {
		return View{}, err
	}
	c, err := from.open()
	if err != nil {
		return View{}, err
	}
	defer c.close()
	asked := make(map[netip.AddrPort]bool) // and whether it answered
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
			return View{}, fmt.Errorf("%w over %s: there is no connection to it, or a firewall blocks UDP", errAllSilent, from.family.udp)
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

// echoPort is announced for a test.
const echoPort = 4001

// echo announces this machine at a random place, and looks for that from another socket.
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
		if kept > 0 && keepers >= min(2, kept) { // one alone may have made it up
			found = append(found, a.Addr())
		}
	}
	return found
}
