package mdns

import (
	"errors"
	"net"
	"net/netip"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/platform"
)

// mdnsPort is the UDP port of Multicast DNS.
const mdnsPort = 5353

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
	return &socket{link: l, conn: conn, to: netip.AddrPortFrom(group, mdnsPort)}, nil
}

func (s *socket) send(packet []byte) error {
	_, err := s.conn.WriteToUDPAddrPort(packet, s.to)
	return err
}

// received is a message from a neighbor.
type received struct {
	message
	link link
	from netip.Addr // has a zone if it is link-local
}

// receive passes relevant messages to deliver until the socket is closed.
func (s *socket) receive(tags []string, self id.PeerID, deliver func(received)) {
	var own []names
	for _, tag := range tags {
		own = append(own, namesOf(tag, self))
	}
	buf := make([]byte, maxPacketSize)
	var network, browsers rateLimiter // separate, so that the queries of other programs cannot crowd out the nodes
	for {
		n, from, err := s.conn.ReadFromUDPAddrPort(buf)
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil && !platform.IsTruncated(err) {
			time.Sleep(rateWindow) // the interface may be going down
			continue
		}
		ip := from.Addr().Unmap()
		// One-shot queries come from other ports (RFC 6762, section 6.7). Nodes do not send them.
		standard, packet, now := from.Port() == mdnsPort, buf[:n], time.Now()
		tagged := standard && containsTag(packet, tags)
		admit, delay := network.admit(now, ip, tagged)
		if standard && !tagged && isQuery(packet) {
			admit, _ = browsers.admit(now, ip, true)
		}
		if admit {
			if m, ok := decode(packet, tags, own); ok {
				deliver(received{m, s.link, ip})
			}
		}
		if delay > 0 {
			time.Sleep(delay)
		}
	}
}

// Limits on the packets that a socket processes per rateWindow. A node sends two packets at a time.
const (
	rateWindow         = 100 * time.Millisecond
	maxWindowPackets   = 2000 // packets read; the kernel drops the excess
	maxNeighborPackets = 10   // relevant packets per source address
	maxWindowSenders   = 256  // source addresses with relevant packets
)

// rateLimiter limits the work that neighbors can cause.
type rateLimiter struct {
	since   time.Time
	packets int
	from    map[netip.Addr]int
}

// admit counts a packet. It returns whether to parse the packet and how long to wait before reading the next one.
func (l *rateLimiter) admit(now time.Time, from netip.Addr, relevant bool) (ok bool, delay time.Duration) {
	if now.Sub(l.since) >= rateWindow {
		l.since, l.packets = now, 0
		clear(l.from)
	}
	l.packets++
	if l.packets >= maxWindowPackets {
		delay = rateWindow - now.Sub(l.since)
	}
	if !relevant {
		return false, delay
	}
	if l.from == nil {
		l.from = make(map[netip.Addr]int)
	}
	count, known := l.from[from]
	if count >= maxNeighborPackets || !known && len(l.from) >= maxWindowSenders {
		return false, delay
	}
	l.from[from] = count + 1
	return true, delay
}
