package discovery

import (
	"context"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/discovery/internal/wire"
	"github.com/mosaik-go/mosaik/internal/base/backoff"
	"github.com/mosaik-go/mosaik/internal/base/chans"
	"github.com/mosaik-go/mosaik/internal/net/link"
)

// minDepartureFanout is the minimum number of peers that receive the departure directly, if that many exist.
const minDepartureFanout = 3

// lingerFraction is the fraction of the departure window for which links stay open after the departure is sent. During
// that time the links forward the departures of neighbors that are closing concurrently. Otherwise the remaining nodes
// would notice some of those departures only after PurgeAfter.
const lingerFraction = 0.2

// announceDeparture sends the departure to all neighbors, and to other peers if there are few neighbors. It waits until
// they have received it or ctx is done.
func (d *Discovery) announceDeparture(ctx context.Context) {
	if d.registry != nil {
		d.registry.close()
	}
	if d.env.Unlisted {
		return
	}
	updates := wire.Updates{{Departure: d.local.signDeparture()}}

	var wg sync.WaitGroup
	links := d.neighbors.close()
	for _, n := range links {
		wg.Go(func() { d.notifyNeighbor(ctx, n, updates) })
	}
	for _, p := range d.nonNeighbors(links, minDepartureFanout-len(links)) {
		wg.Go(func() { d.notify(ctx, p, updates) })
	}
	wg.Wait()
}

// signDeparture returns a departure that is at least as new as the entry and the latest heartbeat.
func (le *localEntry) signDeparture() *wire.Departure {
	local := le.d.store.local()
	le.lock()
	depart := &wire.Departure{Peer: le.d.self, Start: local.Start(), At: max(le.timestamp(le.d.store.now()), local.Entry.Entry.Update)}
	le.unlock()
	if local.Heartbeat != nil {
		depart.At = max(depart.At, local.Heartbeat.At)
	}
	depart.Sign(le.d.env.Network, le.d.env.Key)
	return depart
}

// notifyNeighbor sends the departure over a link, and closes the link. If the link ends by itself, the neighbor may not
// have read it, so the departure is sent again. That happens if two nodes have just dialed each other.
//
// A transient node does not linger, because its user waits for the exit. It asks for an acknowledgment instead.
func (d *Discovery) notifyNeighbor(ctx context.Context, n *neighbor, updates wire.Updates) {
	sent := !d.env.Transient && n.w.Append(ctx, updates.Append) == nil && d.linger(ctx, n)
	if !sent && d.store.known(n.peer) {
		d.notify(ctx, n.peer, updates)
	}
	n.w.Close(ctx)
	chans.Wait(ctx, n.done) // the neighbor has read everything
}

// linger keeps a link open for a short time, so that it can forward other departures. It reports whether the link is
// still open.
func (d *Discovery) linger(ctx context.Context, n *neighbor) bool {
	ctx, cancel := context.WithTimeout(ctx, scale(d.cfg.DepartureWindow, lingerFraction))
	defer cancel()
	return !chans.Wait(ctx, n.done)
}

// close rejects further links and returns the existing links.
func (ns *neighborSet) close() []*neighbor {
	ns.mu.Lock()
	defer ns.mu.Unlock()
	ns.closing = true
	return slices.Collect(maps.Values(ns.links))
}

// nonNeighbors returns up to n peers from the catalog that are not neighbors. It prefers connected peers.
func (d *Discovery) nonNeighbors(links []*neighbor, n int) []PeerID {
	if n <= 0 {
		return nil
	}
	var connected, others []PeerID
	for _, p := range d.store.candidates() {
		switch {
		case !d.store.known(p) || slices.ContainsFunc(links, func(l *neighbor) bool { return l.peer == p }):
		case d.host.Connected(p):
			connected = append(connected, p)
		default:
			others = append(others, p)
		}
	}
	rand.Shuffle(len(others), func(i, j int) { others[i], others[j] = others[j], others[i] })
	out := append(connected, others...)
	return out[:min(n, len(out))]
}

// notifyBackoff spaces the attempts of notify.
var notifyBackoff = backoff.Exponential(2*time.Millisecond, 100*time.Millisecond)

// notify sends updates to a peer on a new stream, and waits for the acknowledgment or until ctx is done. The peer
// rejects the stream while it is still serving a sync of this node, so notify then tries again.
func (d *Discovery) notify(ctx context.Context, p PeerID, updates wire.Updates) {
	for failures := 1; link.CodeOf(d.notifyOnce(ctx, p, updates)) == link.CodeOverloaded; failures++ {
		if !backoff.Sleep(ctx, notifyBackoff.Delay(failures, rand.Float64())) {
			return
		}
	}
}

func (d *Discovery) notifyOnce(ctx context.Context, p PeerID, updates wire.Updates) error {
	s, err := d.host.Open(ctx, p, protocolSync)
	if err != nil {
		return err
	}
	if !d.streams.track(s) {
		return ErrClosed
	}
	defer d.streams.untrack(s)
	x := d.newExchange(s, s)
	defer x.w.Abort(link.CodeSuccess)
	if deadline, ok := ctx.Deadline(); ok {
		s.SetReadDeadline(deadline)
	}
	if err := x.write(ctx, updates); err != nil {
		return err
	}
	_, err = x.read()
	return err
}
