package p2p

import (
	"sync/atomic"

	tpt "github.com/libp2p/go-libp2p/core/transport"
	ma "github.com/multiformats/go-multiaddr"
)

// Listen implements [tpt.Transport].
func (t *tcpTransport) Listen(addr ma.Multiaddr) (tpt.Listener, error) {
	l, err := t.TcpTransport.Listen(addr)
	if err != nil {
		return nil, err
	}
	return &tcpListener{Listener: l}, nil
}

// tcpListener reports every failure of Accept after Close as ErrListenerClosed. If a connection arrives during Close,
// libp2p's listener returns another error, which the swarm would log to standard error.
type tcpListener struct {
	tpt.Listener
	closed atomic.Bool
}

func (l *tcpListener) Accept() (tpt.CapableConn, error) {
	c, err := l.Listener.Accept()
	if err != nil && l.closed.Load() {
		return nil, tpt.ErrListenerClosed
	}
	return c, err
}

func (l *tcpListener) Close() error {
	l.closed.Store(true)
	return l.Listener.Close()
}
