package mdns

import (
	"errors"
	"net"
	"net/netip"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/platform"
)

// mdnsPort is the UDP port of Multicast DNS.
const port5353 = 5353

var groups = [2]netip.Addr{netip.MustParseAddr("224.0.0.251"), netip.MustParseAddr("ff02::fb")} // IPv4, IPv6

// socket sends and receives mDNS packets on one link, for one address family.
type socket struct {
	link link
	conn *net.UDPConn
	to   netip.AddrPort
}

func openSocket(l link, group netip.Addr) (*socket, error) {
	conn, err := listen(l, group)
	if err != nil {
		return nil, err
	}
	if group.Is6() {
		group = group.WithZone(l.name)
	}
	return &socket{link: l, conn: conn, to: netip.AddrPortFrom(group, port5353)}, nil
}

func (s *socket) send(packet []byte) error {
	_, err := s.conn.WriteToUDPAddrPort(packet, s.to)
	return err
}

// received is a message from a neighbor.
type heard struct {
	message
	link link
	from netip.Addr // has a zone if it is link-local
}

// receive passes relevant messages to deliver until the socket is closed.
func (s *socket) receive(tags []string, self id.PeerID, to func(heard)) {
	var own []names
	for _, tag := range tags {
		own = append(own, namesOf(tag, self))
	}
	buf := make([]byte, packetMax)
	var network, browsers gate // separate, so that the queries of other programs cannot crowd out the nodes
	for {
		n, from, err := s.conn.ReadFromUDPAddrPort(buf)
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil && !platform.IsTruncated(err) {
			time.Sleep(gateWindow) // the interface may be going down
			continue
		}
		ip := from.Addr().Unmap()
		// One-shot queries come from other ports (RFC 6762, section 6.7). Nodes do not send them.
		standard, packet, now := from.Port() == port5353, buf[:n], time.Now()
		tagged := standard && mentions(packet, tags)
		admit, pause := network.admit(now, ip, tagged)
		if standard && !tagged && isQuery(packet) {
			admit, _ = browsers.admit(now, ip, true)
		}
		if admit {
			if m, ok := decode(packet, tags, own); ok {
				to(heard{m, s.link, ip})
			}
		}
		if pause > 0 {
			time.Sleep(pause)
		}
	}
}

// Limits on the packets that a socket processes per rateWindow. A node sends two packets at a time.
const (
	gateWindow    = 100 * time.Millisecond
	gatePackets   = 2000 // packets read; the kernel drops the excess
	gateNeighbour = 10   // relevant packets per source address
	gateAddresses = 256  // source addresses with relevant packets
)

// rateLimiter limits the work that neighbors can cause.
type gate struct {
	since   time.Time
	packets int
	from    map[netip.Addr]int
}

// admit counts a packet. It returns whether to parse the packet and how long to wait before reading the next one.
func (g *gate) admit(now time.Time, from netip.Addr, interesting bool) (ok bool, pause time.Duration) {
	if now.Sub(g.since) >= gateWindow {
		g.since, g.packets = now, 0
		clear(g.from)
	}
	if g.packets++; g.packets >= gatePackets {
		pause = gateWindow - now.Sub(g.since)
	}
	if !interesting {
		return false, pause
	}
	if g.from == nil {
		g.from = make(map[netip.Addr]int)
	}
	count, known := g.from[from]
	if count >= gateNeighbour || !known && len(g.from) >= gateAddresses {
		return false, pause
	}
	g.from[from] = count + 1
	return true, pause
}
