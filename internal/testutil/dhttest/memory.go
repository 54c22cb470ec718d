package dhttest

import (
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/internal/net/rendezvous/dht/krpc"
)

// Memory is an in-memory UDP network, which lets a [DHT] run in the virtual time of a synctest bubble. The zero value
// is ready to use. It is safe for concurrent use.
type Memory struct {
	// Latency is the one-way delay of each packet. Set it before the first call of Listen.
	Latency time.Duration

	mu      sync.Mutex
	port    uint16
	sockets map[netip.AddrPort]*socket
}

// socketBuffer is the number of packets that a socket queues. Further packets are dropped.
const socketBuffer = 256

type packet struct {
	data    []byte
	from    netip.AddrPort
	arrival time.Time
}

type socket struct {
	m      *Memory
	addr   netip.AddrPort
	in     chan packet
	closed chan struct{}
}

// Listen opens a socket at an unused port of the IP address, and returns its address.
func (m *Memory) Listen(ip netip.Addr) (krpc.Socket, netip.AddrPort) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.sockets == nil {
		m.sockets = make(map[netip.AddrPort]*socket)
	}
	for m.port++; m.port == 0 || m.sockets[netip.AddrPortFrom(ip, m.port)] != nil; {
		m.port++
	}
	s := &socket{m, netip.AddrPortFrom(ip, m.port), make(chan packet, socketBuffer), make(chan struct{})}
	m.sockets[s.addr] = s
	return s, s.addr
}

func (s *socket) ReadFromUDPAddrPort(b []byte) (int, netip.AddrPort, error) {
	select {
	case p := <-s.in:
		select {
		case <-time.After(time.Until(p.arrival)):
			return copy(b, p.data), p.from, nil
		case <-s.closed:
		}
	case <-s.closed:
	}
	return 0, netip.AddrPort{}, net.ErrClosed
}

func (s *socket) WriteToUDPAddrPort(b []byte, to netip.AddrPort) (int, error) {
	s.m.mu.Lock()
	defer s.m.mu.Unlock()
	if target := s.m.sockets[to]; target != nil {
		select {
		case target.in <- packet{slices.Clone(b), s.addr, time.Now().Add(s.m.Latency)}:
		default:
		}
	}
	return len(b), nil
}

func (s *socket) Close() error {
	s.m.mu.Lock()
	defer s.m.mu.Unlock()
	if s.m.sockets[s.addr] == s {
		delete(s.m.sockets, s.addr)
		close(s.closed)
	}
	return nil
}
