package discovery

import (
	"time"

	"github.com/mosaik-go/mosaik/discovery/internal/catalog"
	"github.com/mosaik-go/mosaik/discovery/internal/wire"
	"github.com/mosaik-go/mosaik/internal/net/transport"
)

// forwardBudget limits how many updates from one exchange are gossiped individually. Beyond the limit, the node syncs
// with its neighbors instead, which is cheap if they already have the updates.
type forwardBudget struct{ left int }

const maxForwarded = 64

// applyUpdate applies an update from a peer, or from [nodeAgent.ApplyEntry] if from is zero. It returns an error only for an
// invalid signature, which is the sender's fault. Updates that would change nothing are not verified.
func (d *Discovery) applyUpdate(u wire.Update, from PeerID, r *forwardBudget) (catalog.Outcome, error) {
	out := catalog.Outcome{Verdict: d.classify(&u)}
	if !out.Verdict.Changed() && out.Verdict != catalog.Conflict {
		if out.Verdict.Rejected() {
			d.reject(u, out.Verdict, from)
		}
		return out, nil
	}
	if err := u.Verify(d.env.Network); err != nil {
		d.store.countRejection("signature")
		return catalog.Outcome{}, err
	}
	d.store.change(func(c *catalog.Core, now int64) urgency {
		out = c.Apply(u, now)
		return d.store.recordOutcomeLocked(out)
	})
	switch {
	case out.Verdict == catalog.Held:
		d.store.countRejection("held")
		d.log.Debug("update held back", "peer", u.Peer(), "reason", "rate limit exceeded")
	case out.Verdict == catalog.Conflict && !d.handleConflict(u):
	case out.Verdict.Rejected():
		d.reject(u, out.Verdict, from)
	}
	d.propagate(out, from, r)
	return out, nil
}

// classify predicts the effect of an update. If only the heartbeat is new, it removes the entry from u, so that the
// entry is not verified again.
func (d *Discovery) classify(u *wire.Update) catalog.Verdict {
	d.store.mu.Lock()
	defer d.store.mu.Unlock()
	v := d.store.core.Classify(*u)
	if v == catalog.Refreshed {
		u.Entry = nil
	}
	return v
}

func (d *Discovery) reject(u wire.Update, v catalog.Verdict, from PeerID) {
	d.store.countRejection(v.String())
	d.log.Debug("update rejected", "peer", u.Peer(), "from", from, "reason", v.String(), "age", milliseconds(u.Age))
}

func milliseconds(ms int64) time.Duration { return time.Duration(ms) * time.Millisecond }

// propagate carries out the side effects of a catalog change: it informs the host, updates the contacts and forwards
// the update.
func (d *Discovery) propagate(out catalog.Outcome, from PeerID, r *forwardBudget) {
	if !out.Verdict.Changed() {
		return
	}
	if gone := out.Forward.Departure; gone != nil {
		d.host.Supersede(gone.Peer, transport.Incarnation(gone.Start), transport.SilentForever)
	}
	if a := out.After; a != nil && out.WasLost && !out.Lost {
		// the incarnation is alive after all
		d.host.Supersede(a.Entry.Peer, transport.Incarnation(a.Entry.Start), milliseconds(out.Forward.Age))
	}
	if a := out.After; a != nil && out.Verdict != catalog.Refreshed {
		p := a.Entry.Peer
		d.env.Names.Set(p, a.Entry.Name)
		if b := out.Before; b == nil || b.Entry.Start < a.Entry.Start {
			d.host.Supersede(p, transport.Incarnation(a.Entry.Start), milliseconds(out.Forward.Age))
		}
		addr := PeerEntry{a.Entry}.Addr()
		d.host.Learn(addr)
		d.neighbors.onEntry(addr)
	}
	d.endBackoffsOnUpdate(out)
	if out.Verdict == catalog.Departed {
		d.env.Names.MarkDeparted(out.Forward.Peer())
		d.neighbors.onDeparture(out.Forward.Peer())
	}
	if out.Verdict == catalog.Refreshed {
		d.neighbors.queueHeartbeat(out.Forward, from)
		return
	}
	if r != nil {
		r.left--
		if r.left < 0 {
			d.neighbors.scheduleSyncAll(from)
			return
		}
	}
	d.neighbors.broadcast(out.Forward, from)
}
