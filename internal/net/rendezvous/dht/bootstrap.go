package dht

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/internal/net/rendezvous/dht/krpc"
	"github.com/mosaik-go/mosaik/internal/net/transport"
)

// publicRouters are well-known bootstrap nodes of the public DHT.
var publicRouters = []string{
	"dht.libtorrent.org:25401",
	"dht.transmissionbt.com:6881",
	"router.bt.ouinet.work:6881",
}

// routerPort is the default port of a router.
const routerPort = 6881

// Router timing.
const (
	resolveTimeout = 5 * time.Second        // for resolving all names
	resolveGrace   = 300 * time.Millisecond // for the remaining names, once one name has resolved to a usable address
	routerInterval = time.Minute            // how often a lookup includes the routers even if enough nodes are known
)

// errNoRouter reports that no router has a usable address in the address family.
var errNoRouter = errors.New("no DHT router has a usable address")

// CheckRouter returns an error unless addr has the form host:port or host.
func CheckRouter(addr string) error {
	host, port, err := transport.SplitHostPort(addr)
	if err == nil && (host == "" || port == 0) {
		err = errors.New("want host:port, such as 10.0.0.5:6881")
	}
	if err != nil {
		return fmt.Errorf("address %q: %w", addr, err)
	}
	return nil
}

// bootstrapper provides the seed nodes for lookups in the DHT of one address family. It is not safe for concurrent use.
type bootstrapper struct {
	routers  []string // router names; empty selects publicRouters
	family   family
	listen   func() (krpc.Socket, error)                                           // nil selects a UDP socket
	lookupIP func(ctx context.Context, network, host string) ([]netip.Addr, error) // nil selects the system's resolver

	scope       scope            // the scope of this DHT; zero until a router is resolved
	routerAddrs []netip.AddrPort // resolved addresses of the routers
	known       []netip.AddrPort // nodes that returned a write token in the last lookup
	routersUsed time.Time        // when a lookup last included the routers
	failed      bool             // no node returned a write token in the last lookup
}

// maxKnown limits the nodes that are remembered from one lookup for the next.
const maxKnown = 12

// resolve resolves the router names concurrently. It does nothing if they are already resolved and the last lookup
// succeeded. It waits for a slow name only if no other name resolves or the last lookup failed.
func (b *bootstrapper) resolve(ctx context.Context) error {
	if len(b.routerAddrs) > 0 && !b.failed {
		return nil
	}
	names, allowed := b.routers, public|private|loopback
	if len(names) == 0 {
		names, allowed = publicRouters, public // ignore DNS results that are not public addresses
	}
	ctx, cancel := context.WithTimeout(ctx, resolveTimeout)
	defer cancel()
	grace := time.AfterFunc(resolveTimeout, cancel)
	defer grace.Stop()
	startGrace := sync.OnceFunc(func() { grace.Reset(resolveGrace) })
	found, errs := make([][]netip.AddrPort, len(names)), make([]error, len(names))
	var lookups sync.WaitGroup
	for i, name := range names {
		lookups.Go(func() {
			found[i], errs[i] = b.lookup(ctx, name, allowed)
			if len(found[i]) > 0 && !b.failed {
				startGrace()
			}
		})
	}
	lookups.Wait()
	var addrs []netip.AddrPort
	for _, a := range slices.Concat(found...) {
		if !slices.Contains(addrs, a) {
			addrs = append(addrs, a)
			b.scope |= scopeOf(a.Addr())
		}
	}
	if len(addrs) > 0 {
		b.routerAddrs = addrs
	}
	if len(b.routerAddrs) > 0 { // keep the previous addresses while DNS is down
		return nil
	}
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("%w: %w", errNoRouter, err)
	}
	return errNoRouter
}

// lookup returns the usable addresses of one router.
func (b *bootstrapper) lookup(ctx context.Context, router string, allowed scope) (addrs []netip.AddrPort, err error) {
	host, port, err := transport.SplitHostPort(router)
	if err != nil {
		return nil, err // CheckRouter rejects such addresses earlier
	}
	if port < 0 {
		port = routerPort
	}
	var ips []netip.Addr
	if ip, notIP := netip.ParseAddr(strings.Trim(host, "[]")); notIP == nil {
		ips = []netip.Addr{ip}
	} else if b.lookupIP != nil {
		ips, err = b.lookupIP(ctx, b.family.ip, host)
	} else {
		ips, err = net.DefaultResolver.LookupNetIP(ctx, b.family.ip, host)
	}
	for _, ip := range ips {
		switch a := netip.AddrPortFrom(ip.Unmap(), uint16(port)); {
		case !b.family.has(a.Addr()):
		case scopeOf(a.Addr()) == 0:
			err = errors.Join(err, fmt.Errorf("%s is in a reserved address range, which cannot contain DHT nodes", ip))
		case allowed.has(a):
			addrs = append(addrs, a)
		}
	}
	return addrs, err
}

// warm reports whether the next lookup can skip the routers, which are shared by all users of the DHT.
func (b *bootstrapper) warm() bool {
	return len(b.known) >= numClosest && time.Since(b.routersUsed) < routerInterval
}

// seeds returns the nodes at which the next lookup starts: the known nodes, plus the routers unless b is warm.
func (b *bootstrapper) seeds() []netip.AddrPort {
	if b.warm() {
		return b.known
	}
	b.routersUsed = time.Now()
	return slices.Concat(b.known, b.routerAddrs)
}

// seedShare returns the seed nodes for the i-th of n concurrent lookups. The lookups divide the known nodes among
// themselves, so that no node receives all their queries.
func (b *bootstrapper) seedShare(i, n int) (out []netip.AddrPort) {
	if len(b.known) < numClosest {
		return b.seeds()
	}
	for ; i < len(b.known); i += n {
		out = append(out, b.known[i])
	}
	return out
}

// learn remembers the nodes that returned a write token in s. If there are none, the next call of resolve resolves the
// routers again.
func (b *bootstrapper) learn(s *search) {
	b.known = nil
	for _, p := range s.candidates {
		if p.state == stateResponded && len(p.token) > 0 && len(b.known) < maxKnown {
			b.known = append(b.known, p.Addr)
		}
	}
	b.failed = len(b.known) == 0
}
