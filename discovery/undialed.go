package discovery

import (
	"errors"
	"sync/atomic"
	"time"

	"github.com/mosaik-go/mosaik/internal/base/humanize"
	"github.com/mosaik-go/mosaik/internal/net/transport"
)

// undialedPeers tracks the contacts that this node does not dial because it lacks a network secret. The contacts' own errors
// are not enough for the status, because a discovered contact is dropped after a few failures.
type undialedPeers struct {
	peers *mismatchTable
	cause atomic.Pointer[transport.SecretError] // the same for all peers; set before the first peer is added
}

// recordUndialed records and logs a failed attempt to reach a contact, if this node's secret is the cause. It reports whether it is.
func (d *Discovery) recordUndialed(p PeerID, err error) bool {
	cause, ok := errors.AsType[*transport.SecretError](err)
	if !ok {
		return false
	}
	d.undialed.cause.Store(cause)
	if d.undialed.peers.record(p, "", time.Now()) {
		d.log.Warn("a peer of this network is not dialed: "+cause.Error(), "peer", p)
	}
	return true
}

// NotDialed implements [agent.Agent].
func (na nodeAgent) NotDialed(p PeerID) error {
	if na.undialed.peers.since(p, time.Now().Add(-mismatchTTL)) {
		return na.undialed.cause.Load()
	}
	return nil
}

// note describes the peers, or returns "" if there are none.
func (u *undialedPeers) note() string {
	n := len(u.peers.all(time.Now()))
	if n == 0 {
		return ""
	}
	return "cannot connect to " + humanize.Count(n, "peer") + " of this network: " + u.cause.Load().Error()
}
