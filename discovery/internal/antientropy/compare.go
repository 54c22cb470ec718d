package antientropy

import (
	"cmp"

	"github.com/mosaik-go/mosaik/discovery/internal/wire"
	"github.com/mosaik-go/mosaik/id"
)

// In returns the items that fall into the given buckets, out of n buckets in total.
func In(items []Item, buckets []uint32, n int) []Item {
	chosen := make(map[uint32]bool, len(buckets))
	for _, b := range buckets {
		chosen[b] = true
	}
	var out []Item
	for i := range items {
		if chosen[bucket(items[i].Prefix, n)] {
			out = append(out, items[i])
		}
	}
	return out
}

// Plan lists what the initiator must send and request.
type Plan struct {
	// Send lists the peers whose entry or departure must be sent.
	Send []id.PeerID
	// SendHeartbeats lists the peers for which only the latest heartbeat must be sent.
	SendHeartbeats []id.PeerID
	// Want lists the entries and heartbeats to request.
	Want wire.Prefixes
}

// Compare plans the exchange between local items and remote rows from the same buckets. It requests only rows for which
// accept returns true.
func Compare(local []Item, remote []wire.Row, step int64, accept func(*wire.Row) bool) Plan {
	var plan Plan
	at := make(map[wire.Prefix]int, len(local))
	for i := range local {
		at[local[i].Prefix] = i
	}
	matched := make([]bool, len(local))
	for i := range remote {
		t := &remote[i]
		j, ok := at[t.Prefix]
		if !ok {
			if accept(t) {
				plan.Want.Entries = append(plan.Want.Entries, t.Prefix)
			}
			continue
		}
		if matched[j] {
			continue // ignore a duplicate row
		}
		matched[j] = true
		plan.reconcile(&local[j], t, step, accept)
	}
	for j := range local {
		if !matched[j] {
			plan.Send = append(plan.Send, local[j].Peer)
		}
	}
	return plan
}

// reconcile plans the exchange for a peer that both sides know.
func (p *Plan) reconcile(m *Item, t *wire.Row, step int64, accept func(*wire.Row) bool) {
	newer := cmp.Or(cmp.Compare(m.Start, t.Start), cmp.Compare(rank(&m.Row), rank(t)), cmp.Compare(m.Update, t.Update))
	// Equal versions with different content mean that the peer has signed both. The sides exchange them and then choose
	// the same winner.
	conflicting := newer == 0 && !m.Departed && m.Check != t.Check
	send, want := newer > 0 || conflicting, newer < 0 || conflicting
	if send {
		p.Send = append(p.Send, m.Peer)
	}
	if want && accept(t) {
		p.Want.Entries = append(p.Want.Entries, t.Prefix)
	}
	if m.Start != t.Start || m.Departed || t.Departed {
		return
	}
	// An entry carries the latest heartbeat with it. However, the side with the older entry may have the newer
	// heartbeat.
	switch fresher := cmp.Compare(aliveStep(&m.Row, step), aliveStep(t, step)); {
	case fresher > 0 && !send:
		p.SendHeartbeats = append(p.SendHeartbeats, m.Peer)
	case fresher < 0 && !want && accept(t):
		p.Want.Heartbeats = append(p.Want.Heartbeats, t.Prefix)
	}
}
