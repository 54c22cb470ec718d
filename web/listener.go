package web

import (
	"net"

	"github.com/mosaik-go/mosaik/internal/base/platform"
)

// maxUnsentBytes limits the output that waits in the kernel for the client's receive window.
const maxUnsentBytes = 64 << 10

// Listener returns a listener whose TCP connections let a [Handler] distinguish a slow client from one that has stopped
// reading. Use it below TLS, for example with [http.Server.ServeTLS].
//
// The handler disconnects a client when a write has blocked for 15 s. Without Listener, the kernel buffers megabytes for
// each connection and blocks writes until a third of them are sent, so a client that reads less than about 100 kB/s is
// disconnected although it never stops. Listener has an effect only on Linux and macOS.
func Listener(l net.Listener) net.Listener { return listener{l} }

type listener struct{ net.Listener }

// Accept implements net.Listener.
func (l listener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if tcp, ok := conn.(*net.TCPConn); ok {
		_ = platform.LimitUnsent(tcp, maxUnsentBytes) // The connection also works without the limit.
	}
	return conn, err
}
