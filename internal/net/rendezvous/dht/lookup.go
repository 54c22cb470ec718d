package dht

import (
	"context"
	"net/netip"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/rendezvous/dht/krpc"
)

// maxPeersPerResponse limits the peers that are accepted from one DHT node.
const maxPeersPerResponse = 100

// find runs an iterative lookup of q's target, starting at the seed nodes. It calls handle for each response, on the
// calling goroutine.
func (c *client) find(ctx context.Context, q krpc.Message, seeds []netip.AddrPort, handle func(krpc.Message)) *search {
	type reply struct {
		from netip.AddrPort
		m    krpc.Message
		err  error
	}
	s := newSearch(q.Target, c.allowed, seeds)
	replies := make(chan reply, maxQueries)
	var queries sync.WaitGroup
	defer queries.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		now := time.Now()
		for to, ok := s.next(now); ok; to, ok = s.next(now) {
			queries.Go(func() {
				m, err := c.query(ctx, to, q)
				// some nodes omit closer nodes when they return values
				if err == nil && len(m.Nodes) == 0 && (!c.nearTarget || q.Method != krpc.GetPeers) {
					more, _ := c.query(ctx, to, krpc.Message{Method: krpc.FindNode, Target: q.Target})
					m.Nodes = more.Nodes
				}
				replies <- reply{to, m, err}
			})
		}
		next := s.nextDeadline(now)
		if next.IsZero() {
			return s
		}
		timer.Reset(time.Until(next))
		select {
		case r := <-replies:
			if r.err != nil {
				s.onFailure(r.from)
				continue
			}
			s.onResponse(r.from, r.m)
			handle(r.m)
		case <-timer.C:
		case <-ctx.Done():
			return s
		}
	}
}

// lookupPeers looks up the peers announced under target. It returns how many DHT nodes list each peer.
func (c *client) lookupPeers(ctx context.Context, target krpc.ID, seeds []netip.AddrPort) (map[netip.AddrPort]int, *search) {
	seen := make(map[netip.AddrPort]int)
	s := c.find(ctx, krpc.Message{Method: krpc.GetPeers, Target: target}, seeds, func(m krpc.Message) {
		listed := make(map[netip.AddrPort]bool)
		for _, p := range m.Peers[:min(len(m.Peers), maxPeersPerResponse)] {
			if c.allowed(p) && !listed[p] {
				listed[p] = true
				seen[p]++
			}
		}
	})
	return seen, s
}

// lookupItem returns the newest valid item in a slot, or nil, and the number of DHT nodes that store it.
func (c *client) lookupItem(ctx context.Context, r *rendezvous, slot int, seeds []netip.AddrPort) (latest *krpc.Item, storedBy int, s *search) {
	at := r.slot(slot)
	s = c.find(ctx, krpc.Message{Method: krpc.Get, Target: at}, seeds, func(m krpc.Message) {
		i := m.Item
		if i == nil || latest != nil && i.Seq < latest.Seq {
			return
		}
		i.Salt = salt(slot)
		switch {
		case krpc.TargetOf(i.Key[:], i.Salt) != at || !i.Valid():
		case latest != nil && i.Seq == latest.Seq:
			storedBy++
		default:
			latest, storedBy = i, 1
		}
	})
	return latest, storedBy, s
}

// slotResult is the result of looking up one slot.
type slotResult struct {
	id.PeerAddr // zero if the slot holds no relay record
	published   time.Time
	storedBy    int
	search      *search
}

// lookupRelayRecords looks up all slots of a rendezvous concurrently.
func (c *client) lookupRelayRecords(ctx context.Context, r *rendezvous, bootstrap *bootstrapper) (all [numSlots]slotResult) {
	var searches sync.WaitGroup
	for slot := range all {
		seeds := bootstrap.seedShare(slot, numSlots)
		searches.Go(func() {
			i, storedBy, s := c.lookupItem(ctx, r, slot, seeds)
			all[slot].search = s
			if i == nil {
				return
			}
			if addr, ok := decodeRelayRecord(i.Data(), c.scope); ok {
				all[slot] = slotResult{addr, time.Unix(i.Seq, 0), storedBy, s}
			}
		})
	}
	searches.Wait()
	return all
}

// store sends the write query q to the storage nodes and returns the nodes that accepted it.
func (c *client) store(ctx context.Context, target krpc.ID, nodes []candidate, q krpc.Message) (accepted []candidate) {
	errs := make([]error, len(nodes))
	var queries sync.WaitGroup
	for i, k := range nodes {
		queries.Go(func() {
			q := q
			q.Target, q.Token = target, k.token
			_, errs[i] = c.query(ctx, k.Addr, q)
		})
	}
	queries.Wait()
	for i, k := range nodes {
		if errs[i] == nil {
			accepted = append(accepted, k)
		}
	}
	return accepted
}
