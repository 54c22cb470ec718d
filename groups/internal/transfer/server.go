package transfer

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/snap"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/net/transport"
)

// Limits on snapshot streams.
const (
	idleTimeout       = 30 * time.Second // a stream without requests is closed after this time
	writeTimeout      = 20 * time.Second // for one quantum of a response; see link.Meter
	maxStreams        = 64               // open streams in total
	maxStreamsPerPeer = 8                // open streams per peer
	usedInterval      = time.Second      // minimum interval between two Used events of a snapshot
	maxRequestSize    = 128              // in bytes
)

// Server serves the snapshots of all groups of this node to other nodes.
type Server struct {
	host   transport.Host
	find   func(group id.ID, peer id.PeerID) *Snapshots
	ctx    context.Context
	cancel context.CancelFunc

	mu      sync.Mutex // guards all following fields
	streams map[id.PeerID]int
	total   int
	wg      sync.WaitGroup
	closed  bool
}

// Serve starts a server. find returns the snapshots of a group, or nil if the peer may not read them. Only peers that
// have proven that they know the group key may read them.
func Serve(host transport.Host, find func(group id.ID, peer id.PeerID) *Snapshots) *Server {
	b := &Server{host: host, find: find, streams: make(map[id.PeerID]int)}
	b.ctx, b.cancel = context.WithCancel(context.Background())
	host.Handle(snap.Protocol, b.handle)
	return b
}

// Close closes all streams and waits for their handlers.
func (srv *Server) Close() {
	srv.mu.Lock()
	srv.closed = true
	srv.mu.Unlock()
	srv.host.Handle(snap.Protocol, transport.Reject)
	srv.cancel()
	srv.wg.Wait()
}

func (srv *Server) acquire(peer id.PeerID) link.Code {
	srv.mu.Lock()
	defer srv.mu.Unlock()
	switch {
	case srv.closed:
		return link.CodeShutdown
	case srv.total >= maxStreams || srv.streams[peer] >= maxStreamsPerPeer:
		return link.CodeOverloaded
	}
	srv.total++
	srv.streams[peer]++
	srv.wg.Add(1)
	return 0
}

func (srv *Server) release(peer id.PeerID) {
	srv.mu.Lock()
	srv.total--
	srv.streams[peer]--
	if srv.streams[peer] == 0 {
		delete(srv.streams, peer)
	}
	srv.mu.Unlock()
	srv.wg.Done()
}

// handle serves one stream.
func (srv *Server) handle(s transport.Stream) {
	if code := srv.acquire(s.Peer()); code != 0 {
		s.Abort(code)
		return
	}
	defer srv.release(s.Peer())
	stop := context.AfterFunc(srv.ctx, func() { s.Abort(link.CodeShutdown) })
	defer stop()
	if err := srv.serve(s); err != io.EOF {
		s.Abort(link.CodeOf(err))
		return
	}
	s.Close()
}

// serve responds to requests until the stream fails or is closed, and returns the cause.
func (srv *Server) serve(s transport.Stream) error {
	var in, out []byte
	last := readerCache{abort: func() { s.Abort(link.CodeShutdown) }}
	defer last.close()
	var meter link.Meter
	opened := time.Now()
	for {
		var err error
		s.SetReadDeadline(time.Now().Add(idleTimeout))
		in, err = readFrame(s, in[:0], maxRequestSize)
		if errors.Is(err, os.ErrDeadlineExceeded) && len(out) > responseHeaderSize {
			return io.EOF // an abort would discard the part of the last response that is still in transit
		}
		if err != nil {
			return err
		}
		var q snap.RequestFrame
		if err := wirefmt.Decode(in, &q); err != nil {
			return protocolViolation(err)
		}
		snapshots := srv.find(q.Group, s.Peer())
		if out, err = appendResponse(out[:0], snapshots, q, &last); err != nil {
			return err
		}
		for rest, n := out, 0; len(rest) > 0; rest = rest[n:] {
			if len(out) > responseHeaderSize {
				snapshots.markUsed(q.Root)
			}
			s.SetWriteDeadline(time.Now().Add(writeTimeout))
			quantum := meter.Add(time.Since(opened), 0)
			if n, err = s.Write(rest[:min(len(rest), quantum)]); err != nil {
				return err
			}
			meter.Add(time.Since(opened), n)
		}
	}
}

// readerCache holds the reader of the snapshot that a stream has read last.
type readerCache struct {
	*reader
	abort        func()      // aborts the stream
	stopWatching func() bool // nil unless the reader holds a view
}

func (c *readerCache) close() {
	if c.stopWatching != nil {
		c.stopWatching()
		c.stopWatching = nil
	}
	if c.reader != nil {
		c.reader.close()
		c.reader = nil
	}
}

// open switches to the snapshot with the given root, unless it is already open.
func (c *readerCache) open(s *Snapshots, root id.ID) (status snap.Status) {
	if c.reader != nil && c.snapshots == s && c.root == root && c.valid() {
		return snap.StatusOK
	}
	c.close()
	c.reader, status = s.open(root)
	if c.reader != nil && c.view != nil { // an idle stream must not keep the state machine of a stopped group open
		c.stopWatching = context.AfterFunc(s.ctx, c.abort)
	}
	return status
}

// appendResponse appends the response frame for a request to dst. s is nil if the peer may not read the snapshots.
func appendResponse(dst []byte, s *Snapshots, q snap.RequestFrame, last *readerCache) ([]byte, error) {
	statusOnly := func(r snap.Status) ([]byte, error) { return append(dst, 0, 0, 0, 1, byte(r)), nil }
	if s == nil {
		return statusOnly(snap.StatusRejected)
	}
	if !q.Part.Hash.IsZero() {
		out, status := s.appendPart(append(dst, 0, 0, 0, 0, byte(snap.StatusOK)), q.Part)
		if status != snap.StatusOK {
			return statusOnly(status)
		}
		return s.finishResponse(out), nil
	}
	if status := last.open(s, q.Root); status != snap.StatusOK {
		return statusOnly(status)
	}
	r := last.reader
	dst = append(dst, 0, 0, 0, 0, byte(snap.StatusOK))
	if q.Manifest {
		dst = append(dst, r.raw...)
	} else {
		if q.Chunk >= len(r.manifest.Hashes) {
			return nil, protocolViolation(fmt.Errorf("chunk %d of %d", q.Chunk, len(r.manifest.Hashes)))
		}
		var err error
		if dst, err = r.chunk(q.Chunk, slices.Grow(dst, r.manifest.ChunkSize(q.Chunk))); err != nil {
			return nil, fmt.Errorf("groups: read a snapshot: %w", err)
		}
	}
	return s.finishResponse(dst), nil
}

// finishResponse fills in the length of a response frame with data, and counts the data.
func (s *Snapshots) finishResponse(dst []byte) []byte {
	binary.BigEndian.PutUint32(dst, uint32(len(dst)-link.HeaderSize))
	s.driver.CountBytes(len(dst)-responseHeaderSize, 0)
	return dst
}

// readFrame reads a frame into buf, which grows as needed. It fails if the frame is larger than limit.
func readFrame(r io.Reader, buf []byte, limit int) ([]byte, error) {
	var head [link.HeaderSize]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return buf, err
	}
	n := binary.BigEndian.Uint32(head[:])
	if n > uint32(limit) {
		return buf, &link.CloseError{Code: link.CodeFrameTooLarge}
	}
	if cap(buf) < int(n) {
		buf = make([]byte, n)
	}
	buf = buf[:n]
	if _, err := io.ReadFull(r, buf); err != nil {
		if err == io.EOF {
			err = io.ErrUnexpectedEOF
		}
		return buf, err
	}
	return buf, nil
}

// protocolViolation marks an error as a protocol violation by the peer.
func protocolViolation(err error) error {
	return fmt.Errorf("%w: %w", &link.CloseError{Code: link.CodeProtocolViolation}, err)
}
