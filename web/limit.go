package web

import (
	"net/netip"
	"sync"
	"time"

	"golang.org/x/time/rate"
)

// limits bound what clients can use of the node.
type limits struct {
	requests  int // that are handled at a time, without followers
	followers int
	body      int64         // bytes of a body
	small     int64         // bytes of a body that needs no place among the large ones
	large     int           // bodies of more bytes at a time
	upload    time.Duration // for a body to arrive
	stall     time.Duration // for a client to take what is sent to it
	heartbeat time.Duration // between comments on an idle event stream
	perSecond rate.Limit    // requests of one address
	burst     int           // that one address may save up
	addresses int           // whose rates are remembered
	streams   int           // that clients publish to at once; each takes a place in the entry of the node, which has 1024
}

var defaultLimits = limits{
	requests: 1000, followers: 20_000, body: 8 << 20, small: 64 << 10, large: 16, upload: 30 * time.Second, stall: 15 * time.Second,
	heartbeat: 25 * time.Second, perSecond: 1000, burst: 2000, addresses: 10_000, streams: 500,
}

// rates limits how many requests each address makes.
type rates struct {
	mu          sync.Mutex
	now, before map[netip.Addr]*rate.Limiter // before has those that were not used since now is empty
}

// of returns the limiter of an address.
func (r *rates) of(from netip.Addr, l *limits) *rate.Limiter {
	if from.Is6() && !from.Is4In6() {
		if net, err := from.Prefix(64); err == nil { // one host often has many of them
			from = net.Addr()
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	own := r.now[from]
	if own == nil {
		if own = r.before[from]; own == nil {
			own = rate.NewLimiter(l.perSecond, l.burst)
		}
		if r.now == nil || len(r.now) >= l.addresses {
			r.now, r.before = make(map[netip.Addr]*rate.Limiter), r.now
		}
		r.now[from] = own
	}
	return own
}
