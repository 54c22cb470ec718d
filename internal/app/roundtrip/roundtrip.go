// Package roundtrip extends the fixed timeouts of the command and the HTTP server for distant peers.
//
// Its tests are in cmd/mosaik and e2e/command.
package roundtrip

import (
	"context"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/discovery"
	"github.com/mosaik-go/mosaik/internal/base/backoff"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/internal/policy/timeouts"
)

const (
	// maxConnectTime limits the wait for the first connection, and connectInterval is the time between two checks of it.
	maxConnectTime  = 15 * time.Second
	connectInterval = 5 * time.Millisecond
)

// SetupRequests is the number of requests to allow for when a collection is first used, which includes joining it or
// declaring its types.
const SetupRequests = 5

// Allowance returns the time to add to the timeout of a request. It depends on the most distant peer, because a request may
// be forwarded or need a new connection, and is zero on a LAN. Its cost is linear in the number of peers.
func Allowance(net *mosaik.Network) time.Duration {
	return AllowanceAmong(net, func(discovery.PeerInfo) bool { return true })
}

// AllowanceAmong is like [Allowance], but considers only the peers that match.
func AllowanceAmong(net *mosaik.Network, match func(discovery.PeerInfo) bool) time.Duration {
	host := node.Of(net).Host
	var longest time.Duration
	for p := range net.Discovery().Catalog().Peers() {
		rtt, connected := host.RTT(p.ID())
		if !connected {
			rtt, _ = p.RTT()
		}
		if latency := timeouts.Latency(rtt); latency > longest && match(p) {
			longest = latency
		}
	}
	return timeouts.Request.For(longest)
}

// WithTimeout returns a context that expires after timeout plus the current [Allowance].
func WithTimeout(ctx context.Context, net *mosaik.Network, timeout time.Duration) (context.Context, context.CancelFunc) {
	return context.WithTimeout(ctx, timeout+Allowance(net))
}

// Remaining returns how much is left of a wait for discovery that began at start, or a negative duration after its end. It
// also allows for a first connection in progress and for connected peers that are not in the catalog yet, so the caller
// should check again when the time is up.
func Remaining(net *mosaik.Network, start time.Time, wait time.Duration) time.Duration {
	remaining := wait - time.Since(start)
	if remaining < -timeouts.Request.Max {
		return remaining
	}
	if remaining <= 0 && connecting(net, start) {
		return connectInterval
	}
	host := node.Of(net).Host
	var longest time.Duration
	for _, peer := range host.Peers() {
		rtt, _ := host.RTT(peer)
		longest = max(longest, timeouts.Latency(rtt))
	}
	return remaining + timeouts.Request.For(longest)
}

// AwaitFirstPeer waits until the node knows a peer, its first attempts to reach one have ended, or ctx is done.
func AwaitFirstPeer(ctx context.Context, net *mosaik.Network) {
	for start := time.Now(); ctx.Err() == nil && connecting(net, start); {
		backoff.Sleep(ctx, connectInterval)
	}
}

// connecting reports whether the node is still connecting to its first peer, so that no round-trip time is known.
func connecting(net *mosaik.Network, start time.Time) bool {
	return time.Since(start) < maxConnectTime && net.Discovery().Status().Peers == 0 && node.Of(net).Agent.FirstRoundPending() != ""
}
