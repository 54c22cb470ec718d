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

	"github.com/mosaik-go/mosaik/internal/rendezvous/dht/krpc"
	"github.com/mosaik-go/mosaik/internal/transport"
)

// publicRouters are nodes of the public DHT that their owners run for others to begin with.
var publicRouters = []string{
	"dht.libtorrent.org:25401",
	"dht.transmissionbt.com:6881",
	"router.bt.ouinet.work:6881",
}

// routerPort is the port of a router without one.
const routerPort = 6881

// Times of using routers.
const (
	resolveWithin = 5 * time.Second        // for all names
	resolveGrace  = 300 * time.Millisecond // for the remaining names, after one has a usable address
	routersEvery  = time.Minute            // between lookups that start at the routers although enough nodes are known
)

// errNoRouter reports that no router has an address of the family that can be used.
var errNoRouter = errors.New("no router of the DHT has an address that can be used")

// CheckRouter says what is wrong with the address of a router: want host:port or host.
func CheckRouter(text string) error {
	host, port, err := transport.SplitHostPort(text)
	if err == nil && (host == "" || port == 0) {
		err = errors.New("want host:port, such as 10.0.0.5:6881")
	}
	if err != nil {
		return fmt.Errorf("address %q: %w", text, err)
	}
	return nil
}

// begins is where searches in the DHT of one family begin.
type begins struct {
	routers  []string // empty: those of the public DHT
	family   family
	listen   func() (krpc.Socket, error)                                           // nil: a UDP socket
	lookupIP func(ctx context.Context, network, host string) ([]netip.Addr, error) // nil: the system's resolver

	scope  scope            // the kinds of addresses in this DHT; 0 until a router was found
	at     []netip.AddrPort // the routers
	known  []netip.AddrPort // nodes that answered last with a token
	routed time.Time        // when a lookup last started at the routers
	failed bool             // the last lookup reached no such node
}

// knownMost bounds the nodes that are remembered from one search for the next.
const knownMost = 12

// resolve finds the addresses of the routers, unless they are known and led into the DHT. All names are resolved concurrently.
// A slow name is waited for only if the routers that resolved quickly have failed, or if there are none.
func (b *begins) resolve(ctx context.Context) error {
	if len(b.at) > 0 && !b.failed {
		return nil
	}
	names, may := b.routers, public|private|loopback
	if len(names) == 0 {
		names, may = publicRouters, public // whatever a name server says of them
	}
	ctx, cancel := context.WithTimeout(ctx, resolveWithin)
	defer cancel()
	grace := time.AfterFunc(resolveWithin, cancel)
	defer grace.Stop()
	startGrace := sync.OnceFunc(func() { grace.Reset(resolveGrace) })
	found, errs := make([][]netip.AddrPort, len(names)), make([]error, len(names))
	var lookups sync.WaitGroup
	for i, text := range names {
		lookups.Go(func() {
			if found[i], errs[i] = b.lookup(ctx, text, may); len(found[i]) > 0 && !b.failed {
				startGrace()
			}
		})
	}
	lookups.Wait()
	var at []netip.AddrPort
	for _, a := range slices.Concat(found...) {
		if !slices.Contains(at, a) {
			at = append(at, a)
			b.scope |= kindOf(a.Addr())
		}
	}
	if len(at) > 0 {
		b.at = at
	}
	if len(b.at) > 0 { // while the name server is down, the earlier addresses are used
		return nil
	}
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("%w: %w", errNoRouter, err)
	}
	return errNoRouter
}

// lookup returns the usable addresses of one router.
func (b *begins) lookup(ctx context.Context, router string, may scope) (at []netip.AddrPort, err error) {
	host, port, err := transport.SplitHostPort(router)
	if err != nil {
		return nil, err // CheckRouter has seen it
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
		case kindOf(a.Addr()) == 0:
			err = errors.Join(err, fmt.Errorf("%s is in a range that is reserved, such as for documentation and tests, where the DHT has no nodes", ip))
		case may.has(a):
			at = append(at, a)
		}
	}
	return at, err
}

// warm reports whether the next lookup can do without the routers, which all nodes of all networks share.
func (b *begins) warm() bool { return len(b.known) >= nearest && time.Since(b.routed) < routersEvery }

// nodes returns where to begin: with the nodes that answered before, and with the routers unless these are enough.
func (b *begins) nodes() []netip.AddrPort {
	if b.warm() {
		return b.known
	}
	b.routed = time.Now()
	return slices.Concat(b.known, b.at)
}

// share returns where the i-th of n concurrent lookups begins. They divide the known nodes among them, so that no node gets
// all their queries.
func (b *begins) share(i, n int) (out []netip.AddrPort) {
	if len(b.known) < nearest {
		return b.nodes()
	}
	for ; i < len(b.known); i += n {
		out = append(out, b.known[i])
	}
	return out
}

// learn remembers the nodes that answered in a search with a token. If there are none, the routers are resolved again.
func (b *begins) learn(s *search) {
	b.known = nil
	for _, p := range s.list {
		if p.state == answered && len(p.token) > 0 && len(b.known) < knownMost {
			b.known = append(b.known, p.Addr)
		}
	}
	b.failed = len(b.known) == 0
}
