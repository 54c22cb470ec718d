package p2p

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	ma "github.com/multiformats/go-multiaddr"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/backoff"
	"github.com/mosaik-go/mosaik/internal/net/transport"
)

// maxSites bounds the number of hosts that one name resolves to.
const maxSites = 16

// resolver is the subset of [net.Resolver] that this package uses.
type resolver interface {
	LookupNetIP(ctx context.Context, family, host string) ([]netip.Addr, error)
	LookupSRV(ctx context.Context, service, proto, name string) (string, []*net.SRV, error)
}

func (h *host) Resolve(ctx context.Context, address string) ([]transport.Site, error) {
	return resolve(ctx, address, net.DefaultResolver)
}

func resolve(ctx context.Context, address string, dns resolver) ([]transport.Site, error) {
	if transport.IsService(address) {
		return resolveService(ctx, address, dns)
	}
	family, name, suffixes, err := splitContact(address)
	if err != nil {
		return nil, err
	}
	return resolveHost(ctx, family, name, suffixes, dns)
}

// resolveService returns the hosts in the SRV records of a service. It skips targets that do not resolve, because they
// may still be starting, and fails only if no target resolves.
func resolveService(ctx context.Context, name string, dns resolver) ([]transport.Site, error) {
	_, records, err := dns.LookupSRV(ctx, "", "", name)
	if err != nil && len(records) == 0 { // An error with records means that only some records are malformed.
		return nil, fmt.Errorf("look up the service %s: %w", name, err)
	}
	records = slices.DeleteFunc(records, func(r *net.SRV) bool { return r.Port == 0 || r.Target == "." }) // RFC 2782: no such service
	records = records[:min(len(records), maxSites)]
	found := make([][]transport.Site, len(records))
	errs := make([]error, len(records))
	var wait sync.WaitGroup
	for i, r := range records {
		wait.Go(func() {
			found[i], errs[i] = resolveHost(ctx, "ip", strings.TrimSuffix(r.Target, "."), transportSuffixes(int(r.Port)), dns)
		})
	}
	wait.Wait()
	var sites []transport.Site
	for _, s := range slices.Concat(found...) {
		if !containsSite(sites, s) && len(sites) < maxSites {
			sites = append(sites, s)
		}
	}
	if len(sites) > 0 {
		return sites, nil
	}
	if len(errs) > 0 {
		return nil, fmt.Errorf("look up the service %s: %w", name, errs[0])
	}
	return nil, fmt.Errorf("look up the service %s: it has no hosts", name)
}

func resolveHost(ctx context.Context, family, name string, suffixes []string, dns resolver) ([]transport.Site, error) {
	var ips []netip.Addr
	if ip, err := netip.ParseAddr(name); err == nil {
		ips = []netip.Addr{ip}
	} else if ips, err = dns.LookupNetIP(ctx, family, name); err != nil {
		return nil, fmt.Errorf("look up %s: %w", name, err)
	}
	var sites []transport.Site
	for _, ip := range ips {
		ip = ip.Unmap()
		if !transport.LinkLocal(ip) {
			ip = ip.WithZone("")
		} else if ip.Zone() == "" {
			continue
		}
		var s transport.Site
		for _, suffix := range suffixes {
			s = append(s, transport.Multiaddr(ip)+suffix)
		}
		if !containsSite(sites, s) && len(sites) < maxSites {
			sites = append(sites, s)
		}
	}
	if len(sites) == 0 {
		return nil, fmt.Errorf("look up %s: no dialable address", name)
	}
	return sites, nil
}

func containsSite(all []transport.Site, s transport.Site) bool {
	return slices.ContainsFunc(all, func(o transport.Site) bool { return slices.Equal(o, s) })
}

// transportSuffixes returns the TCP and QUIC multiaddr suffixes for a port.
func transportSuffixes(port int) []string {
	return []string{fmt.Sprintf("/tcp/%d", port), fmt.Sprintf("/udp/%d/quic-v1", port)}
}

// splitContact splits an address into its IP family, its host, and the multiaddr suffixes that follow the IP address. A
// host:port address has a suffix for TCP and a suffix for QUIC.
func splitContact(address string) (family, name string, suffixes []string, err error) {
	if !strings.HasPrefix(address, "/") {
		name, port, err := transport.SplitAddress(address)
		return "ip", name, transportSuffixes(port), err
	}
	m, err := parseDialAddr(address)
	if err != nil {
		return "", "", nil, fmt.Errorf("address %q: %w", address, err)
	}
	zone := ""
	if countZones(m) == 1 {
		zone, m = "%"+m[0].Value(), m[1:]
	}
	first, rest := ma.SplitFirst(m)
	families := map[int]string{ma.P_IP4: "ip4", ma.P_IP6: "ip6", ma.P_DNS: "ip", ma.P_DNS4: "ip4", ma.P_DNS6: "ip6"}
	family = families[first.Protocol().Code]
	if family == "" || len(rest) == 0 {
		return "", "", nil, fmt.Errorf("address %q: want an address such as /ip4/10.0.0.5/tcp/4001 or /dns/node-1.example/tcp/4001", address)
	}
	return family, first.Value() + zone, []string{rest.String()}, nil
}

// Identify implements [transport.Host]. It dials the site with a random peer ID. The handshake does not finish, but
// reveals the key of the peer that listens there.
func (h *host) Identify(ctx context.Context, site transport.Site) (id.PeerID, error) {
	if h.isClosing() {
		return id.PeerID{}, transport.ErrClosed
	}
	var addrs []ma.Multiaddr
	for _, addr := range site {
		a, err := parseDialAddr(addr)
		if err != nil {
			return id.PeerID{}, fmt.Errorf("p2p: identify %s: %w", addr, err)
		}
		addrs = append(addrs, a)
	}
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	defer context.AfterFunc(h.ctx, cancel)()
	type result struct {
		who id.PeerID
		err error
	}
	results := make(chan result, len(addrs))
	dials := 0
	randomPeers := make(map[netip.Addr]peer.ID) // TCP takes precedence over QUIC only if both dial the same peer.
	for _, d := range rankDials(addrs) {
		random := cmp.Or(randomPeers[addrIP(d.Addr)], randomPeer())
		randomPeers[addrIP(d.Addr)] = random
		if h.spawn(func() {
			peerID, err := h.identifyAddr(ctx, d, random)
			results <- result{peerID, err}
		}) {
			dials++
		}
	}
	var failed dialErrors
	for range dials {
		a := <-results
		if a.err == nil {
			return a.who, nil
		}
		failed = failed.add(a.err)
	}
	return id.PeerID{}, fmt.Errorf("p2p: %w: %w", transport.ErrUnreachable, failed)
}

// randomPeer returns the ID of a peer that does not exist.
func randomPeer() peer.ID {
	for {
		var key id.PeerID
		rand.Read(key[:])
		if p, err := toLibp2pID(key); err == nil {
			return p
		}
	}
}

// identifyAddr dials a [randomPeer] at one address after its delay, and returns the peer that listens there.
func (h *host) identifyAddr(ctx context.Context, d network.AddrDelay, random peer.ID) (id.PeerID, error) {
	if !backoff.Sleep(ctx, d.Delay) {
		return id.PeerID{}, ctx.Err()
	}
	t := h.stack.swarm.TransportForDialing(d.Addr)
	if t == nil {
		return id.PeerID{}, fmt.Errorf("%s: want TCP or QUIC", d.Addr)
	}
	if tcp, ok := t.(*tcpTransport); ok {
		return peerFromDialError(d.Addr, h.dialAndPause(ctx, tcp, d.Addr, random))
	}
	c, err := t.Dial(ctx, d.Addr, random)
	if err == nil {
		c.Close()
	}
	return peerFromDialError(d.Addr, err)
}

// peerFromDialError extracts the actual peer from the error of a dial to a [randomPeer].
func peerFromDialError(at ma.Multiaddr, err error) (id.PeerID, error) {
	if err == nil {
		return id.PeerID{}, errors.New("the peer did not present its key")
	}
	err = addrFailure(at, err)
	if other, ok := err.(*transport.OtherPeerError); ok {
		return other.Peer, nil
	}
	return id.PeerID{}, err
}
