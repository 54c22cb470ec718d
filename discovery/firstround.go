package discovery

import (
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mosaik-go/mosaik/internal/base/humanize"
)

// The first round of discovery is complete when every source has searched once and each discovered peer has been dialed
// once. Until then, an empty catalog does not mean that the node is the first in its network.

const (
	// maxFirstRound bounds the first round, regardless of how sources and peers behave.
	maxFirstRound = 45 * time.Second
	// maxAwaitedFromBook is how many peers of an address book the first round waits for. The book may list many nodes that
	// have stopped, and one peer is enough to learn of all others.
	maxAwaitedFromBook = 4
	maxPendingShown    = 3
)

// firstRound is the state of the first round that neither the sources nor the contacts hold.
type firstRound struct {
	registryRead atomic.Bool
	warn         sync.Once
	// deadline is the time at which the round times out. It is guarded by neighborSet.mu.
	deadline time.Time
}

// FirstRoundPending implements [agent.Agent].
func (na nodeAgent) FirstRoundPending() string {
	// Check the sources first: a source adds its contacts before it reports that it is done.
	var pending []string
	if na.registry != nil && !na.firstRound.registryRead.Load() {
		pending = append(pending, "the same-host registry")
	}
	for _, s := range na.sources {
		if !s.firstRoundDone.Load() {
			pending = append(pending, describeFirstRound(s.Name()))
		}
	}
	ns := na.neighbors
	ns.mu.Lock()
	targets := ns.addresses.Untried()
	for _, p := range ns.contacts.Awaited() {
		targets = append(targets, na.Describe(p))
	}
	expired := time.Now().After(na.firstRound.deadline)
	ns.mu.Unlock()
	if len(targets) > maxPendingShown {
		targets = []string{humanize.Count(len(targets), "peer")}
	}
	for _, t := range targets {
		pending = append(pending, "the first attempt to reach "+t)
	}
	if len(pending) == 0 {
		na.store.flush() // the caller reads the catalog next
		return ""
	}
	text := strings.Join(pending, " and ")
	if expired {
		na.firstRound.warn.Do(func() {
			na.log.Warn("the first round of discovery timed out; groups are bootstrapped without its result", "pending", text, "after", maxFirstRound)
		})
		return ""
	}
	return text
}

func describeFirstRound(source string) string {
	switch source {
	case "dht":
		return "the first DHT lookup and its dials"
	case "lan":
		return "the responses to the first mDNS queries"
	}
	return "the first round of " + source
}

// await makes the first round wait for the next attempt to reach a contact.
func (ns *neighborSet) await(p PeerID) {
	ns.mu.Lock()
	ns.contacts.Await(p)
	ns.mu.Unlock()
	ns.wake()
}

// awaitBookLocked makes the first round wait for the most recently seen peers of an address book, which a store may supply
// long after the node has started. Peers on this host are left to the same-host registry.
func (ns *neighborSet) awaitBookLocked(peers []bookEntry) {
	if _, alone := ns.core.Alone(); !alone {
		return
	}
	peers = slices.DeleteFunc(slices.Clone(peers), func(e bookEntry) bool { return allOnLoopback(e.Peer.Addrs) })
	slices.SortStableFunc(peers, func(a, b bookEntry) int { return b.Seen.Compare(a.Seen) })
	for _, e := range peers[:min(len(peers), maxAwaitedFromBook)] {
		if k, _ := ns.contacts.Get(e.Peer.ID); k.Retry.Fails == 0 {
			ns.contacts.Await(e.Peer.ID)
			ns.d.firstRound.deadline = time.Now().Add(maxFirstRound)
		}
	}
}
