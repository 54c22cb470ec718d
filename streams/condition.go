package streams

import (
	"slices"

	"github.com/mosaik-go/mosaik/discovery"
)

// Condition is a condition on the peers that have an open channel with a producer or consumer. A list of conditions is
// met if enough peers ([AtLeast], one by default) each satisfy every [Tagged] and [Matching] condition, and no
// condition inside [Not] is met. A list that contains only Not conditions requires no minimum number of peers.
//
//	Subscribed(ctx)                                       // at least one peer
//	Subscribed(ctx, AtLeast(2), Tagged("eu", "gold"))     // two peers that have both tags
//	Subscribed(ctx, Not(Tagged("test")))                  // no peer with the tag
//
// Conditions are evaluated against the current peer entries, not the entries at the time of subscription.
type Condition struct {
	minPeers int                           // set by AtLeast; zero if not set
	peer     func(discovery.PeerInfo) bool // set by Matching
	zeroMin  bool                          // set by AtLeast(0)
	not      []Condition                   // set by Not
}

// AtLeast requires n peers. If a list contains several AtLeast conditions, the largest applies. AtLeast(0) is always
// met.
func AtLeast(n int) Condition { return Condition{minPeers: max(0, n), zeroMin: n <= 0} }

// Tagged counts only peers that have all of the tags.
func Tagged(tags ...string) Condition {
	return Matching(func(p discovery.PeerInfo) bool {
		return !slices.ContainsFunc(tags, func(t string) bool { return !p.HasTag(t) })
	})
}

// Matching counts only peers for which fn returns true. fn must not block or call methods of the stream.
func Matching(fn func(discovery.PeerInfo) bool) Condition { return Condition{peer: fn} }

// Not requires that the given list of conditions is not met.
func Not(conditions ...Condition) Condition {
	return Condition{not: append(make([]Condition, 0, len(conditions)+1), conditions...)}
}

// conditionsMet reports whether the peers meet the conditions.
func conditionsMet(conditions []Condition, peers []discovery.PeerInfo) bool {
	minPeers, set := 0, false
	positive := len(conditions) == 0
	for _, c := range conditions {
		switch {
		case c.not != nil:
			if conditionsMet(c.not, peers) {
				return false
			}
		case c.peer != nil:
			positive = true
		case c.zeroMin || c.minPeers > 0:
			positive, set = true, true
			minPeers = max(minPeers, c.minPeers)
		}
	}
	if !positive {
		return true
	}
	if !set {
		minPeers = 1
	}
	count := 0
	for _, p := range peers {
		if matches(conditions, p) {
			count++
		}
	}
	return count >= minPeers
}

func matches(conditions []Condition, p discovery.PeerInfo) bool {
	return !slices.ContainsFunc(conditions, func(c Condition) bool { return c.peer != nil && !c.peer(p) })
}
