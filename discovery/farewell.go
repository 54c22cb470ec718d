package discovery

import (
	"context"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/discovery/internal/wire"
	"github.com/mosaik-go/mosaik/internal/link"
)

// minDepartureFanout is the minimum number of peers that receive the departure directly, if that many exist.
const farewells = 3

// lingerFraction is the fraction of the departure window for which links stay open after the departure is sent. During
// that time the links forward the departures of neighbors that are closing concurrently. Otherwise the remaining nodes
// would notice some of those departures only after PurgeAfter.
const linger = 0.2

// announceDeparture sends the departure to all neighbors, and to other peers if there are few neighbors. It waits until
// they have received it or ctx is done.
func (d *Discovery) sayGoodbye(ctx context.Context) {
	if d.registry != nil {
		d.registry.close()
	}
	if d.env.Unlisted {
		return
	}
	local := d.store.local()
	d.own.lock()
	depart := &wire.Depart{Peer: d.self, Start: local.Start(), At: max(d.own.stamp(d.store.now()), local.Entry.Entry.Update)}
	d.own.unlock()
	if local.Beat != nil {
		depart.At = max(depart.At, local.Beat.At)
	}
	depart.Sign(d.env.Network, d.env.Key)
	news := wire.Updates{{Depart: depart}}

	var wg sync.WaitGroup
	links := d.neighbours.close()
	for _, n := range links {
		wg.Go(func() {
			if n.w.Append(ctx, news.Append) == nil {
				d.linger(ctx, n)
			}
			n.w.Close(ctx)
			select {
			case <-n.done: // the neighbor has read everything
			case <-ctx.Done():
			}
		})
	}
	for _, p := range d.strangers(links, farewells-len(links)) {
		wg.Go(func() { d.notify(ctx, p, news) })
	}
	wg.Wait()
}

// linger keeps a link open for a short time, so that it can forward other departures.
func (d *Discovery) linger(ctx context.Context, n *neighbour) {
	timer := time.NewTimer(stretch(d.cfg.DepartureWindow, linger))
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-n.done:
	case <-ctx.Done():
	}
}

// close rejects further links and returns the existing links.
func (h *neighbours) close() []*neighbour {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.closing = true
	return slices.Collect(maps.Values(h.links))
}

// nonNeighbors returns up to n peers from the catalog that are not neighbors. It prefers connected peers.
func (d *Discovery) strangers(links []*neighbour, n int) []PeerID {
	if n <= 0 {
		return nil
	}
	var near, far []PeerID
	for _, p := range d.store.candidates() {
		switch {
		case !d.store.known(p) || slices.ContainsFunc(links, func(l *neighbour) bool { return l.peer == p }):
		case d.host.Connected(p):
			near = append(near, p)
		default:
			far = append(far, p)
		}
	}
	rand.Shuffle(len(far), func(i, j int) { far[i], far[j] = far[j], far[i] })
	out := append(near, far...)
	return out[:min(n, len(out))]
}

// notify sends updates to a peer that is not a neighbor and waits for the acknowledgment.
func (d *Discovery) notify(ctx context.Context, p PeerID, news wire.Updates) {
	s, err := d.host.Open(ctx, p, protocolSync)
	if err != nil {
		return
	}
	if !d.enter(s) {
		return
	}
	defer d.leave(s)
	x := d.newExchange(s)
	if deadline, ok := ctx.Deadline(); ok {
		s.SetReadDeadline(deadline)
	}
	if x.write(ctx, news) == nil {
		x.read()
	}
	x.w.Abort(link.CodeSuccess)
}
