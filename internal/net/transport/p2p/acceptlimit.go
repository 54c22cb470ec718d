package p2p

import (
	"maps"
	"net/netip"
	"sync"
	"time"

	"github.com/libp2p/go-libp2p/core/network"
	"golang.org/x/time/rate"
)

// Parameters of the acceptLimiter.
const (
	acceptBurst         = 20
	acceptInterval      = 100 * time.Millisecond // time per connection after the burst
	maxLimitedAddrs     = 4096                   // addresses that are tracked
	bucketSweepInterval = time.Second            // minimum time between sweeps for full buckets
	ipv6PrefixBits      = 64                     // an IPv6 user controls all addresses of such a prefix
)

// acceptLimiter limits the rate of inbound connections from addresses whose peers were rejected during the hello. The
// TLS handshake before the hello costs a millisecond of CPU time, which legitimate peers need.
//
// When an address exceeds its rate, its connections are rejected before the handshake. That includes legitimate peers,
// which retry. A connection whose hello succeeds does not count. An address without rejections has no limit, so any
// number of nodes behind it can start at once.
type acceptLimiter struct {
	mu      sync.Mutex                   // guards the following fields and the buckets
	buckets map[netip.Prefix]*addrBucket // only addresses with a rejection have a bucket
	sweptAt time.Time                    // when full buckets were last removed
}

// addrBucket is the token bucket of an address whose peers were rejected.
type addrBucket struct {
	limiter  *rate.Limiter // holds one token per connection
	loggedAt time.Time     // when the limit was last logged for this address
}

// prefixOf returns the key of the bucket for an address.
func prefixOf(a netip.Addr) netip.Prefix {
	bits := ipv6PrefixBits
	a = a.Unmap().WithZone("")
	if a.Is4() {
		bits = a.BitLen()
	}
	p, _ := a.Prefix(bits) // This fails only for the zero address, and then returns the zero prefix.
	return p
}

// sourceIP returns the address that a connection counts against. For a relayed connection it returns the zero address,
// because the relay is not responsible for the peer.
func sourceIP(c network.ConnMultiaddrs) netip.Addr {
	if m := c.RemoteMultiaddr(); !isCircuit(m) {
		return addrIP(m)
	}
	return netip.Addr{}
}

// allow reports whether a connection from the address may start its handshake and, if not, whether to log the
// rejection.
func (l *acceptLimiter) allow(a netip.Addr, now time.Time) (ok, shouldLog bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	b := l.buckets[prefixOf(a)]
	if b == nil {
		return true, false
	}
	if b.limiter.AllowN(now, 1) {
		return true, false
	}
	if now.Sub(b.loggedAt) < rejectionLogInterval {
		return false, false
	}
	b.loggedAt = now
	return false, true
}

// recordRejection starts to limit the connections from an address.
func (l *acceptLimiter) recordRejection(a netip.Addr, now time.Time) {
	p := prefixOf(a)
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.buckets[p] != nil || !p.IsValid() {
		return
	}
	if len(l.buckets) >= maxLimitedAddrs && now.Sub(l.sweptAt) > bucketSweepInterval {
		l.sweptAt = now
		maps.DeleteFunc(l.buckets, func(_ netip.Prefix, x *addrBucket) bool {
			return x.limiter.TokensAt(now) >= acceptBurst
		})
	}
	if len(l.buckets) < maxLimitedAddrs {
		limiter := rate.NewLimiter(rate.Every(acceptInterval), acceptBurst)
		limiter.AllowN(now, 1) // Charge the rejected connection.
		l.buckets[p] = &addrBucket{limiter: limiter}
	}
}

// refund returns the token of a connection whose hello succeeded.
func (l *acceptLimiter) refund(a netip.Addr, now time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if b := l.buckets[prefixOf(a)]; b != nil {
		b.limiter.AllowN(now, -1) // A negative count returns a token. The limiter still caps the tokens at its burst.
	}
}
