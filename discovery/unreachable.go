package discovery

import (
	"context"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/internal/base/humanize"
	"github.com/mosaik-go/mosaik/internal/net/reason"
	"github.com/mosaik-go/mosaik/internal/net/transport"
	"github.com/mosaik-go/mosaik/status"
)

// Limits for tracking unreachable addresses. Any host can announce any number of addresses.
const (
	maxUnreachable      = 64
	maxUnreachableNotes = 4
	maxOwnIPs           = 8
	// unreachableAfter is how long an attempt may be in flight before it is reported.
	unreachableAfter = time.Second
)

// unreachableTTL returns how long an address is kept after the last attempt. A source redials the address within that
// time if it is still announced.
func unreachableTTL(source string) time.Duration {
	if source == "lan" {
		return 3 * time.Minute
	}
	return 15 * time.Minute
}

// UnreachableStatus describes an address that is announced for this network, on the LAN or in the DHT, but at which no
// node was reached. Announcements are not authenticated, and the DHT keeps them for some time after a node has stopped.
type UnreachableStatus struct {
	// Way is the source that found the address: "lan" or "dht".
	Way string
	// Addrs holds the multiaddrs of one IP address.
	Addrs []string
	// Since is the time at which the first attempt started.
	Since time.Time
	// Err is the error of the last attempt. It is nil if the first attempt has been in flight for more than a second.
	Err error
}

// Problem describes the unreachable address and the likely cause in one sentence.
func (u UnreachableStatus) Problem() string {
	problem := transport.DialProblem(transport.Endpoint(u.Addrs[0]), u.Err)
	if u.Way == "lan" {
		return "a node of this network announces itself on the LAN, but " + problem +
			": if it still runs, a firewall blocks that port for TCP and UDP"
	}
	return "the DHT lists a node of this network, but " + problem +
		": the node has stopped, or a firewall or NAT router blocks that port"
}

// unreachableSet records the announced addresses that were dialed without success. It is safe for concurrent use.
type unreachableSet struct {
	mu sync.Mutex
	// attempts holds the dials that failed or are in flight, oldest first.
	attempts []*announcedDial
	// own holds the latest public addresses of this host, oldest first.
	own []netip.Addr
}

// addOwn records a public address of this host. It ignores the zero address.
func (u *unreachableSet) addOwn(ip netip.Addr) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if ip.IsValid() && !slices.Contains(u.own, ip) {
		u.own = append(u.own[max(0, len(u.own)+1-maxOwnIPs):], ip)
	}
}

// announcedDial is the latest dial of an announced address.
type announcedDial struct {
	UnreachableStatus
	// last is the time at which the latest attempt started.
	last time.Time
}

// startDial records the start of a dial. The caller passes the result to the returned function.
func (u *unreachableSet) startDial(source string, site transport.Site, now time.Time) (done func(error)) {
	u.mu.Lock()
	defer u.mu.Unlock()
	a := &announcedDial{UnreachableStatus{Way: source, Addrs: slices.Clone(site), Since: now}, now}
	if i := slices.IndexFunc(u.attempts, func(o *announcedDial) bool { return o.Way == source && slices.Equal(o.Addrs, a.Addrs) }); i >= 0 {
		a = u.attempts[i]
		a.last = now
	} else {
		if len(u.attempts) == maxUnreachable {
			u.attempts = slices.Delete(u.attempts, 0, 1)
		}
		u.attempts = append(u.attempts, a)
	}
	return func(err error) {
		u.mu.Lock()
		defer u.mu.Unlock()
		a.Err = err
		if err == nil {
			u.attempts = slices.DeleteFunc(u.attempts, func(o *announcedDial) bool { return o == a })
		}
	}
}

// status returns the unreachable addresses. It first removes expired addresses, this host's addresses, and addresses
// for which known returns true.
func (u *unreachableSet) status(now time.Time, known func(addr string) bool) (out []UnreachableStatus) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.attempts = slices.DeleteFunc(u.attempts, func(a *announcedDial) bool {
		return now.Sub(a.last) > unreachableTTL(a.Way) || slices.Contains(u.own, transport.IPOf(a.Addrs[0])) ||
			slices.ContainsFunc(a.Addrs, known)
	})
	for _, a := range u.attempts {
		if a.Err != nil || now.Sub(a.Since) > unreachableAfter {
			s := a.UnreachableStatus
			s.Addrs = slices.Clone(s.Addrs)
			out = append(out, s)
		}
	}
	return out
}

// identifyAnnounced identifies the node at an address that a source has found, and records the result for the status.
func (d *Discovery) identifyAnnounced(ctx context.Context, source string, site transport.Site) (PeerID, error) {
	if len(site) == 0 {
		return d.host.Identify(ctx, site)
	}
	done := d.unreachable.startDial(source, site, time.Now())
	peerID, err := d.host.Identify(ctx, site)
	done(err)
	return peerID, err
}

// describeUnreachable adds the unreachable addresses to a status. It omits the addresses of this node and of the peers in the
// catalog: a peer behind a firewall may have connected from its side.
func (d *Discovery) describeUnreachable(out *Status, c Catalog) {
	addrs := sync.OnceValue(func() map[string]bool {
		all := make(map[string]bool)
		for _, a := range out.Self.Addrs {
			all[a] = true
		}
		for p := range c.Peers() {
			for _, a := range p.Addr().Addrs {
				all[a] = true
			}
		}
		return all
	})
	out.Unreachable = d.unreachable.status(time.Now(), func(a string) bool { return addrs()[a] })
	if len(out.Unreachable) == 0 {
		return
	}
	for p := range c.Peers() {
		if !(nodeAgent{d}).OnThisHost(p.Addr()) {
			return
		}
	}
	out.isolated = true
}

// OnThisHost implements [agent.Agent].
func (na nodeAgent) OnThisHost(p PeerAddr) bool {
	if na.registry != nil {
		for _, reg := range na.registry.regs {
			if f, ok := reg.Find(p.ID); ok && !f.Exited() {
				return true
			}
		}
	}
	return sameHost(na.host.Addr().Addrs, p.Addrs)
}

// sameHost reports whether a peer has IP addresses other than loopback, and all of them are also this node's. A peer with a
// relay does not count, because hosts behind different NATs can have the same private address.
func sameHost(own, peer []string) (same bool) {
	sites := transport.DirectSites(own)
	for _, a := range peer {
		if onLoopback(a) {
			continue
		}
		ip := transport.IPOf(a)
		same = ip.IsValid() && !strings.Contains(a, transport.RelaySuffix) &&
			slices.ContainsFunc(sites, func(s transport.Site) bool { return transport.IPOf(s[0]) == ip })
		if !same {
			return false
		}
	}
	return same
}

// unreachableNotes returns the notes about unreachable addresses. A node that knows a peer on another host has none, because
// stale announcements and nodes behind a NAT are normal in a working network.
func (s Status) unreachableNotes() (notes reason.List) {
	if !s.isolated {
		return nil
	}
	for _, u := range s.Unreachable[:min(len(s.Unreachable), maxUnreachableNotes)] {
		code := status.CodeDHTPeerUnreachable
		if u.Way == "lan" {
			code = status.CodeLANPeerUnreachable
		}
		notes.Add(code, u.Problem())
	}
	if more := len(s.Unreachable) - len(notes); more > 0 {
		notes.Addf(status.CodeMoreUnreachable, "%s cannot be reached either", humanize.Count(more, "other announced node"))
	}
	return notes
}
