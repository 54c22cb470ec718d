package web

import (
	"bytes"
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/mosaik-go/mosaik/internal/testutil/vtime"
)

// startServer starts a server that listens in memory in virtual time, and on a loopback socket in real time. start is
// [httptest.Server.Start] or a function that also configures the server. The caller closes the server.
func startServer(t *testing.T, h http.Handler, start func(*httptest.Server)) (*httptest.Server, *client) {
	var server *httptest.Server
	dial := new(net.Dialer).DialContext
	if vtime.Active() {
		l := &memListener{conns: make(chan net.Conn)}
		l.ctx, l.cancel = context.WithCancel(context.Background())
		server, dial = &httptest.Server{Listener: l, Config: &http.Server{Handler: h}}, l.dial
	} else {
		server = httptest.NewUnstartedServer(h)
	}
	start(server)
	c := &client{t, server.URL + "/", server.Client()}
	c.http.Transport.(*http.Transport).DialContext = dial
	c.http.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	return server, c
}

// memAddr is the address of a memListener and its clients. A handler without a token accepts only loopback addresses.
var memAddr = &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)}

// memListener is an in-memory net.Listener. A goroutine that waits for a socket would stop virtual time.
type memListener struct {
	conns  chan net.Conn
	ctx    context.Context // done when the listener is closed
	cancel context.CancelFunc
}

func (l *memListener) Addr() net.Addr { return memAddr }

func (l *memListener) Close() error {
	l.cancel()
	return nil
}

func (l *memListener) Accept() (net.Conn, error) {
	select {
	case conn := <-l.conns:
		return conn, nil
	case <-l.ctx.Done():
		return nil, net.ErrClosed
	}
}

// dial connects to the listener, regardless of the address. Like a socket, the connection buffers both directions.
func (l *memListener) dial(context.Context, string, string) (net.Conn, error) {
	client, toClient := net.Pipe()
	server, toServer := net.Pipe()
	select {
	case l.conns <- memConn{server}:
		go copyBuffered(toServer, toClient)
		go copyBuffered(toClient, toServer)
		return client, nil
	case <-l.ctx.Done():
		return nil, net.ErrClosed
	}
}

// memConn is the server's end of a connection.
type memConn struct{ net.Conn }

func (memConn) LocalAddr() net.Addr  { return memAddr }
func (memConn) RemoteAddr() net.Addr { return memAddr }

// copyBuffered copies src to dst through a buffer of at most 1 MiB, and then closes dst.
func copyBuffered(dst, src net.Conn) {
	chunks := make(chan []byte, 64)
	defer close(chunks)
	go func() {
		defer dst.Close()
		for chunk := range chunks {
			_, _ = dst.Write(chunk) // If dst is closed, the opposite direction closes src.
		}
	}()
	buf := make([]byte, 16<<10)
	for {
		n, err := src.Read(buf)
		if err != nil {
			return
		}
		chunks <- bytes.Clone(buf[:n])
	}
}
