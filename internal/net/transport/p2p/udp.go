package p2p

import (
	"errors"
	"net"
	"sync/atomic"
	"syscall"
)

// udpSocket keeps quic-go from warning about the socket's buffers, which it does with package log on every host that
// has the default limits of Linux. quic-go's own switch for the warning is an environment variable, which a library
// must not set.
//
// quic-go sets the receive buffer and then the send buffer, and verifies their sizes only if it can access the file
// descriptor. udpSocket withholds the descriptor until both are set.
type udpSocket struct {
	*net.UDPConn
	configured atomic.Bool // the send buffer has been set
}

func listenUDP(network string, addr *net.UDPAddr) (net.PacketConn, error) {
	c, err := net.ListenUDP(network, addr)
	if err != nil {
		return nil, err
	}
	return &udpSocket{UDPConn: c}, nil
}

// SyscallConn fails until SetWriteBuffer has been called.
func (s *udpSocket) SyscallConn() (syscall.RawConn, error) {
	if !s.configured.Load() {
		return nil, errors.New("socket buffers have not been set")
	}
	return s.UDPConn.SyscallConn()
}

// SetReadBuffer makes the receive buffer as large as the system permits, up to size bytes. It does not fail.
func (s *udpSocket) SetReadBuffer(size int) error {
	if !forceReadBuffer(s.UDPConn, size) {
		_ = s.UDPConn.SetReadBuffer(size) // QUIC works with a smaller buffer.
	}
	return nil
}

// SetWriteBuffer makes the send buffer as large as the system permits, up to size bytes. It does not fail.
func (s *udpSocket) SetWriteBuffer(size int) error {
	if !forceWriteBuffer(s.UDPConn, size) {
		_ = s.UDPConn.SetWriteBuffer(size) // QUIC works with a smaller buffer.
	}
	s.configured.Store(true)
	return nil
}
