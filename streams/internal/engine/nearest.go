package engine

import (
	"cmp"
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/discovery"
	"github.com/mosaik-go/mosaik/id"
)

// Limits for choosing the nearest producers.
const (
	measureTimeout = 2 * time.Second // how long a consumer without a producer waits for round-trip times
	maxMeasured    = 64              // the choice is made among at most this many measured producers
)

// candidate is a producer that a consumer could receive from.
type candidate struct {
	*subscription
	failing bool // the subscription is in backoff
	known   bool // the round-trip time is known
	// cost is the round-trip time. It is discounted for a producer in use, so that a slightly nearer producer does not
	// replace it.
	cost time.Duration
}

// chooseNearest marks the subscriptions to all but the nearest producers as standby. It closes the standby
// subscriptions once all of the nearest are open.
func (s *Service) chooseNearest(src *Source, catalog discovery.Catalog, plan *pass) {
	var all []candidate
	var unknown []id.PeerID
	receiving := false
	for p, sub := range src.subs {
		sub.standby = false
		if sub.denied != "" || sub.lastSeenPass != plan.number {
			continue
		}
		c := candidate{subscription: sub, failing: sub.state == subIdle && !sub.retry.due(plan.now), known: p == s.self}
		if info, ok := catalog.Get(p); ok && !c.known {
			c.cost, c.known = info.RTT()
		}
		if !c.known {
			unknown = append(unknown, p)
		}
		if sub.state != subIdle {
			c.cost = c.cost*3/4 - time.Millisecond
		}
		receiving = receiving || sub.state == subOpen
		all = append(all, c)
	}
	if len(all) <= src.cfg.Nearest {
		return
	}
	if known := len(all) - len(unknown); len(unknown) > 0 && known < maxMeasured {
		s.node.Agent.Measure(unknown[:min(len(unknown), maxMeasured-known)])
		if src.measureStart.IsZero() {
			src.measureStart = plan.now
		}
		if end := src.measureStart.Add(measureTimeout); !receiving && plan.now.Before(end) {
			for _, c := range all {
				c.standby = true
			}
			plan.wakeAt(end)
			return
		}
	}
	slices.SortFunc(all, func(a, b candidate) int {
		return cmp.Or(compareBool(a.failing, b.failing), compareBool(b.known, a.known), cmp.Compare(a.cost, b.cost), a.peer.Compare(b.peer))
	})
	complete := true
	for _, c := range all[:src.cfg.Nearest] {
		complete = complete && c.state == subOpen
	}
	for _, c := range all[src.cfg.Nearest:] {
		c.standby, c.excluded = true, true
		if complete {
			c.unfinished = c.unfinished && c.state != subOpen
			s.unsubscribe(c.subscription, 0, "there are enough nearer producers")
		}
	}
}

// compareBool orders false before true.
func compareBool(a, b bool) int {
	switch {
	case a == b:
		return 0
	case b:
		return -1
	default:
		return 1
	}
}
