package dht

import (
	"context"
	"net/netip"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/rendezvous/dht/krpc"
)

// maxPeersPerResponse limits the peers that are accepted from one DHT node.
const peersInAnswer = 100

// find runs an iterative lookup of q's target, starting at the seed nodes. It calls handle for each response, on the
// calling goroutine.
func (c *client) find(ctx context.Context, q krpc.Message, begin []netip.AddrPort, heed func(krpc.Message)) *search {
	type reply struct {
		from netip.AddrPort
		m    krpc.Message
		err  error
	}
	s := newSearch(q.Target, c.may, begin)
	replies := make(chan reply, askedMost)
	var asking sync.WaitGroup
	defer asking.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		now := time.Now()
		for to, ok := s.next(now); ok; to, ok = s.next(now) {
			asking.Go(func() {
				m, err := c.ask(ctx, to, q)
				// some nodes omit closer nodes when they return values
				if err == nil && len(m.Nodes) == 0 && (!c.brief || q.Method != krpc.GetPeers) {
					more, _ := c.ask(ctx, to, krpc.Message{Method: krpc.FindNode, Target: q.Target})
					m.Nodes = more.Nodes
				}
				replies <- reply{to, m, err}
			})
		}
		next := s.pending(now)
		if next.IsZero() {
			return s
		}
		timer.Reset(time.Until(next))
		select {
		case r := <-replies:
			if r.err != nil {
				s.missed(r.from)
				continue
			}
			s.heard(r.from, r.m)
			heed(r.m)
		case <-timer.C:
		case <-ctx.Done():
			return s
		}
	}
}

// lookupPeers looks up the peers announced under target. It returns how many DHT nodes list each peer.
func (c *client) peers(ctx context.Context, target krpc.ID, begin []netip.AddrPort) (map[netip.AddrPort]int, *search) {
	seen := make(map[netip.AddrPort]int)
	s := c.find(ctx, krpc.Message{Method: krpc.GetPeers, Target: target}, begin, func(m krpc.Message) {
		told := make(map[netip.AddrPort]bool)
		for _, p := range m.Peers[:min(len(m.Peers), peersInAnswer)] {
			if c.may(p) && !told[p] {
				told[p] = true
				seen[p]++
			}
		}
	})
	return seen, s
}

// lookupItem returns the newest valid item in a slot, or nil, and the number of DHT nodes that store it.
func (c *client) item(ctx context.Context, r *rendezvous, slot int, begin []netip.AddrPort) (latest *krpc.Item, keepers int, s *search) {
	at := r.slot(slot)
	s = c.find(ctx, krpc.Message{Method: krpc.Get, Target: at}, begin, func(m krpc.Message) {
		i := m.Item
		if i == nil || latest != nil && i.Seq < latest.Seq {
			return
		}
		i.Salt = salt(slot)
		switch {
		case krpc.TargetOf(i.Key[:], i.Salt) != at || !i.Valid():
		case latest != nil && i.Seq == latest.Seq:
			keepers++
		default:
			latest, keepers = i, 1
		}
	})
	return latest, keepers, s
}

// slotResult is the result of looking up one slot.
type left struct {
	id.PeerAddr // zero if the slot holds no relay record
	at          time.Time
	keepers     int
	search      *search
}

// lookupRelayRecords looks up all slots of a rendezvous concurrently.
func (c *client) words(ctx context.Context, r *rendezvous, from *begins) (all [slots]left) {
	var searches sync.WaitGroup
	for slot := range all {
		begin := from.share(slot, slots)
		searches.Go(func() {
			i, keepers, s := c.item(ctx, r, slot, begin)
			all[slot].search = s
			if i == nil {
				return
			}
			if who, ok := readWord(i.Data(), c.scope); ok {
				all[slot] = left{who, time.Unix(i.Seq, 0), keepers, s}
			}
		})
	}
	searches.Wait()
	return all
}

// store sends the write query q to the storage nodes and returns the nodes that accepted it.
func (c *client) store(ctx context.Context, target krpc.ID, keepers []place, q krpc.Message) (accepted []place) {
	errs := make([]error, len(keepers))
	var asking sync.WaitGroup
	for i, k := range keepers {
		asking.Go(func() {
			q := q
			q.Target, q.Token = target, k.token
			_, errs[i] = c.ask(ctx, k.Addr, q)
		})
	}
	asking.Wait()
	for i, k := range keepers {
		if errs[i] == nil {
			accepted = append(accepted, k)
		}
	}
	return accepted
}
