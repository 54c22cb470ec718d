package krpc

import "net/netip"

// Socket carries the packets of the DHT. A [net.UDPConn] is a Socket.
type Socket interface {
	// ReadFromUDPAddrPort waits for a packet. After Close it returns [net.ErrClosed].
	ReadFromUDPAddrPort(b []byte) (n int, from netip.AddrPort, err error)
	WriteToUDPAddrPort(b []byte, to netip.AddrPort) (int, error)
	Close() error
}
