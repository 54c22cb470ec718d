package httpserver

import (
	"crypto/tls"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/mosaik-go/mosaik/internal/base/chans"
)

const (
	// evictionDelay is how long a new connection waits for room before idle connections are closed.
	evictionDelay = 100 * time.Millisecond
	// minIdleTime protects a connection from eviction while its client is likely to send a request.
	minIdleTime = time.Second
)

// limitedListener limits the open connections of an http.Server, whose ConnState hook must be track. Further connections wait
// in the kernel, where they use no file descriptors. It is safe for concurrent use.
type limitedListener struct {
	net.Listener
	limit     func() int
	log       *slog.Logger
	warning   rate.Sometimes
	freed     chan struct{} // signals that a connection has closed; capacity 1
	closed    chan struct{}
	closeOnce sync.Once

	mu        sync.Mutex
	idleSince map[net.Conn]time.Time // has all open connections; the time is zero during a request
}

func newLimitedListener(l net.Listener, limit func() int, log *slog.Logger) *limitedListener {
	return &limitedListener{
		Listener: l, limit: limit, log: log, warning: rate.Sometimes{Interval: time.Minute},
		freed: make(chan struct{}, 1), closed: make(chan struct{}), idleSince: make(map[net.Conn]time.Time),
	}
}

// Accept implements net.Listener. It returns the next connection once there is room for it.
func (l *limitedListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil || l.room() > 0 {
		return conn, err
	}
	l.warning.Do(func() {
		l.log.Warn("too many HTTP connections; raise the file descriptor limit or the memory limit", "connections", l.limit())
	})
	for l.room() <= 0 {
		select {
		case <-l.freed:
		case <-time.After(evictionDelay):
			l.evict()
		case <-l.closed:
			_ = conn.Close()
			return nil, net.ErrClosed
		}
	}
	return conn, nil
}

// Close implements net.Listener.
func (l *limitedListener) Close() error {
	l.closeOnce.Do(func() { close(l.closed) })
	return l.Listener.Close()
}

// room returns the number of connections that can still be opened.
func (l *limitedListener) room() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.limit() - len(l.idleSince)
}

// track records the state of a connection.
func (l *limitedListener) track(conn net.Conn, state http.ConnState) {
	if secure, ok := conn.(*tls.Conn); ok {
		conn = secure.NetConn() // Closing a TLS connection can block.
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	switch state {
	case http.StateNew, http.StateIdle:
		l.idleSince[conn] = time.Now()
	case http.StateActive:
		l.idleSince[conn] = time.Time{}
	case http.StateClosed, http.StateHijacked:
		delete(l.idleSince, conn)
		chans.Signal(l.freed)
	}
}

// evict closes the connections that have been idle for the longest time, up to an eighth of the limit.
func (l *limitedListener) evict() {
	l.mu.Lock()
	defer l.mu.Unlock()
	var idle []net.Conn
	for conn, since := range l.idleSince {
		if !since.IsZero() && time.Since(since) >= minIdleTime {
			idle = append(idle, conn)
		}
	}
	slices.SortFunc(idle, func(a, b net.Conn) int { return l.idleSince[a].Compare(l.idleSince[b]) })
	for _, conn := range idle[:min(len(idle), max(l.limit()/8, 1))] {
		_ = conn.Close()
	}
}

// limitKeepAlive returns a handler that disables keep-alive while there is no room, so that busy clients take turns with new ones.
func (l *limitedListener) limitKeepAlive(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if l.room() <= 0 {
			w.Header().Set("Connection", "close")
		}
		next.ServeHTTP(w, r)
	})
}
