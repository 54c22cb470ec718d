// Package peerlink maintains one link per peer for a service. The link carries the frames of all of the service's
// groups, subscriptions or calls with that peer.
//
// A [Table] dials the peers that the service needs, with backoff, keeps the links alive and closes idle links. Each
// service has a separate stream to a peer, so that a slow service does not delay the others.
package peerlink

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/net/transport"
)

// Timeouts of a link.
const (
	pingInterval = 5 * time.Second  // a link sends a ping if it has sent no frame for this long
	readTimeout  = 15 * time.Second // a link is closed if it receives nothing for this long, even on a live connection
	flushTimeout = time.Second      // limits how long Close sends buffered frames
)

// Frames describes the frames of a protocol.
type Frames struct {
	MaxSent       int                     // maximum size of a sent frame, in bytes
	MaxReceived   int                     // maximum size of a received frame, in bytes
	Buffer        int                     // size of the send buffer, in bytes; zero means link.DefaultBuffer
	SharedBacklog int                     // see link.WriterConfig
	Coalesce      bool                    // see link.WriterConfig
	Ping          func(dst []byte) []byte // appends a ping
}

// Link is a stream of frames to a peer. Its methods are safe for concurrent use. Only the goroutine that reads the link
// may use In. A service that uses lanes must make In accept fragments.
type Link struct {
	Peer   id.PeerID
	Stream transport.Stream
	*link.Writer
	In     *link.Reader
	Dialed bool // this node opened the stream
	Since  time.Time

	ping    func([]byte) []byte
	closing atomic.Bool // Close was called, so Abort must not discard the last frames
}

// New returns a link on a stream. The caller must call [Link.Run], which also closes the link.
func New(s transport.Stream, f Frames) *Link {
	l := &Link{
		Peer:   s.Peer(),
		Stream: s,
		Writer: link.NewWriter(s, link.WriterConfig{MaxFrame: f.MaxSent, Buffer: f.Buffer, SharedBacklog: f.SharedBacklog, Coalesce: f.Coalesce, Split: true}),
		In:     link.NewReader(s, f.MaxReceived),
		Since:  time.Now(),
		ping:   f.Ping,
	}
	l.In.SetIdleTimeout(s, readTimeout)
	return l
}

// linkCount makes the protection tag of each link unique.
var linkCount atomic.Uint64

// Run calls serve, which reads and handles frames until the link fails. It then closes the link and returns the error
// of serve. Protocol violations are logged as warnings.
func (l *Link) Run(host transport.Host, log *slog.Logger, serve func() error) error {
	tag := fmt.Sprint(l.Stream.Protocol(), " ", linkCount.Add(1)) // there can be several links to a peer for a short time
	host.Protect(l.Peer, tag)
	err := serve()
	host.Unprotect(l.Peer, tag)
	if errors.Is(err, &link.CloseError{Code: link.CodeProtocolViolation}) {
		log.Warn("closed a link", "protocol", l.Stream.Protocol(), "peer", l.Peer, "err", err)
	} else {
		log.Debug("link closed", "protocol", l.Stream.Protocol(), "peer", l.Peer, "err", err)
	}
	switch {
	case l.closing.Load():
	case errors.Is(err, io.EOF):
		l.Close()
	default:
		l.Writer.Abort(link.CodeOf(err))
	}
	return err
}

// KeepAlive sends a ping if no frame was sent recently.
func (l *Link) KeepAlive() {
	if l.IdleTime() > pingInterval {
		l.Control(l.ping)
	}
}

// Close sends the buffered frames and closes the link. It takes at most a second.
func (l *Link) Close() error {
	l.closing.Store(true)
	timer := time.AfterFunc(flushTimeout, func() { l.Stream.Abort(link.CodeShutdown) })
	defer timer.Stop()
	if err := l.Writer.Close(context.Background()); err != nil {
		return err
	}
	return l.Stream.Close()
}

// Abort closes the link immediately, unless Close was called. It does not block.
func (l *Link) Abort(code link.Code) {
	if !l.closing.Load() {
		l.Stream.Abort(code)
	}
}
