// Package portmap sets up port forwarding on a home or office router, with NAT-PMP (RFC 6886) or the UPnP Internet
// Gateway Device protocol. It sends requests to the host's default gateway and to the SSDP multicast group of the local
// network.
//
// It does not check that a mapped port is reachable from the internet. Package nat does that with dial-backs. It publishes
// the router's external address if that is public, and only confirmed addresses after a dial-back from the internet.
//
// # Renewals and retries
//
//   - A mapping with a limited lifetime is renewed after half of it, and at least every 5 minutes.
//   - If another host has the external port, the mapping uses another one.
//   - If the router has several WAN services, a connected service is preferred.
//   - A check every 15 s detects a router that has restarted or changed its address. During an outage, requests are
//     retried with a backoff of up to 25 s.
//   - If no router responds, the backoff grows from 5 s to about 5 minutes.
package portmap

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"net/netip"
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/internal/base/backoff"
)

// Port is a TCP or UDP port.
type Port struct {
	UDP    bool // false for TCP
	Number uint16
}

// String returns the number and the protocol, such as 4001/TCP.
func (p Port) String() string { return fmt.Sprintf("%d/%s", p.Number, p.protocol()) }

func (p Port) protocol() string {
	if p.UDP {
		return "UDP"
	}
	return "TCP"
}

// Mapping describes what the router forwards to this host.
type Mapping struct {
	// Addr is the external address that the router reports. It is invalid if the router reports none, and it can be a
	// private address if there is another NAT beyond the router.
	Addr netip.Addr
	// Ports are the external ports. They are empty if nothing is mapped.
	Ports []Port
}

// Equal reports whether both mappings have the same address and ports.
func (m Mapping) Equal(o Mapping) bool { return m.Addr == o.Addr && slices.Equal(m.Ports, o.Ports) }

const (
	requestedLifetime = time.Hour
	minRenewal        = time.Second
	maxRenewal        = 5 * time.Minute  // longest renewal interval, for routers that silently lose a mapping
	checkInterval     = 15 * time.Second // detects a router restart or a new external address
	releaseTimeout    = time.Second
)

var (
	// searchBackoff applies until a router has mapped a port. Most networks have no router that does.
	searchBackoff = backoff.Exponential(5*time.Second, 5*time.Minute)
	// restartBackoff applies after a successful mapping, when a failure probably means that the router is restarting.
	restartBackoff = backoff.Exponential(time.Second, 20*time.Second)
)

// ErrNoRouter reports that no router of this network responds to port mapping requests.
var ErrNoRouter = errors.New("no router responds to NAT-PMP or UPnP")

// lease is a mapping that a router has granted.
type lease struct {
	external uint16 // external port
	lifetime time.Duration
}

// gateway is a client of one router, in one protocol. It is not safe for concurrent use.
type gateway interface {
	// add creates or renews a mapping. The router may choose an external port other than preferred.
	add(ctx context.Context, p Port, preferred uint16) (lease, error)
	remove(ctx context.Context, p Port, external uint16) error
	// check returns the router's external address, and whether the router may have lost mappings since the previous call.
	// An error means that the caller should search for a router again.
	check(ctx context.Context) (external netip.Addr, lost bool, err error)
}

// finder searches for routers, and yields the most promising ones first.
type finder func(ctx context.Context) iter.Seq[gateway]

// Maintain maps the ports and renews the mappings until ctx is canceled. It then removes the mappings and returns.
//
// It calls report from the calling goroutine after the first attempt, whenever the mapping changes, and whenever it has
// restored a mapping that the router had lost. If no port is mapped, err gives the reason.
func Maintain(ctx context.Context, ports []Port, report func(m Mapping, err error)) {
	maintain(ctx, ports, report, findNATPMP(defaultNATPMP), findUPnP(ssdpGroup))
}

func maintain(ctx context.Context, ports []Port, report func(Mapping, error), finders ...finder) {
	k := newMapper(ports, finders...)
	defer k.release(ctx)
	policy := searchBackoff
	var failures backoff.State
	var reported Mapping
	for first := true; ; first = false {
		restored, err := k.refresh(ctx)
		if ctx.Err() != nil {
			return
		}
		if m := k.mapping(); first || restored || !m.Equal(reported) {
			reported = m
			report(m, err)
		}
		wait := min(checkInterval, time.Until(k.renewAt))
		if err == nil {
			policy, failures = restartBackoff, backoff.State{}
		} else {
			failures.RecordFailure(policy, time.Now())
			wait = time.Until(failures.NextAttempt)
		}
		if !backoff.Sleep(ctx, wait) {
			return
		}
	}
}

// mapper is the state of [Maintain]. It is not safe for concurrent use.
type mapper struct {
	ports   []Port
	finders []finder // tried in order

	router    gateway         // the router that holds the mappings; nil before the first mapping
	addr      netip.Addr      // the router's external address; invalid if unknown
	mapped    map[Port]uint16 // external port for each mapped port
	preferred map[Port]uint16 // last external port for each port; peers may still know it after the mapping is lost
	renewAt   time.Time       // when the next renewal is due
}

func newMapper(ports []Port, finders ...finder) *mapper {
	return &mapper{ports: ports, finders: finders, preferred: make(map[Port]uint16)}
}

// refresh checks the mappings, and renews or creates them as needed. It reports whether it had to create them. It fails
// if no port is mapped afterward.
func (mp *mapper) refresh(ctx context.Context) (restored bool, err error) {
	if len(mp.mapped) > 0 {
		addr, lost, err := mp.router.check(ctx)
		if err == nil {
			mp.addr = addr
			if !lost && time.Now().Before(mp.renewAt) || mp.renew(ctx, mp.router) == nil {
				return lost, nil
			}
		}
	}
	err = ErrNoRouter
	for g := range mp.candidates(ctx) {
		if err = mp.renew(ctx, g); err == nil {
			mp.addr, _, _ = g.check(ctx) // If this fails, the next check retries.
			return true, nil
		}
		if ctx.Err() != nil {
			break
		}
	}
	if ctx.Err() == nil { // After cancellation, release still needs the entries.
		clear(mp.mapped)
	}
	return false, err
}

// candidates yields the routers that respond to a search, and then the current router, in case it missed the search.
func (mp *mapper) candidates(ctx context.Context) iter.Seq[gateway] {
	return func(yield func(gateway) bool) {
		for _, find := range mp.finders {
			for g := range find(ctx) {
				if !yield(g) {
					return
				}
			}
		}
		if len(mp.mapped) > 0 {
			yield(mp.router)
		}
	}
}

// renew requests all ports from a router. If the router grants at least one, it becomes the current router.
func (mp *mapper) renew(ctx context.Context, g gateway) (err error) {
	start, interval := time.Now(), maxRenewal
	mapped := make(map[Port]uint16)
	for _, p := range mp.ports {
		preferred := mp.preferred[p]
		preferred = cmp.Or(preferred, p.Number)
		var l lease
		if l, err = g.add(ctx, p, preferred); err == nil {
			mapped[p], mp.preferred[p] = l.external, l.external
			interval = min(interval, l.lifetime/2) // RFC 6886, section 3.3
		} else if external, ok := mp.mapped[p]; ok && g == mp.router && ctx.Err() != nil {
			mapped[p] = external // Keep the entry, so that release removes it.
		}
	}
	if len(mapped) == 0 {
		return cmp.Or(err, ErrNoRouter)
	}
	mp.router, mp.mapped, mp.renewAt = g, mapped, start.Add(max(interval, minRenewal))
	return nil
}

func (mp *mapper) mapping() (m Mapping) {
	for _, p := range mp.ports {
		if external, ok := mp.mapped[p]; ok {
			m.Addr, m.Ports = mp.addr, append(m.Ports, Port{p.UDP, external})
		}
	}
	return m
}

// release removes the mappings after ctx has been canceled. If a removal fails, the mapping is left to expire.
func (mp *mapper) release(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), releaseTimeout)
	defer cancel()
	for p, external := range mp.mapped {
		mp.router.remove(ctx, p, external)
	}
}
