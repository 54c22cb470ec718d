package transfer

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/snap"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/link"
	"github.com/mosaik-go/mosaik/internal/transport"
	"github.com/mosaik-go/mosaik/internal/wirefmt"
)

// Limits on snapshot streams.
const (
	idleMost      = 30 * time.Second // a stream without requests is closed after this time
	writeMost     = 20 * time.Second // for one response
	streamsMost   = 64               // open streams in total
	fromPeerMost  = 8                // open streams per peer
	usedEvery     = time.Second      // minimum interval between two Used events of a snapshot
	questionFrame = 128              // in bytes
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
func (b *Server) Close() {
	b.mu.Lock()
	b.closed = true
	b.mu.Unlock()
	b.host.Handle(snap.Protocol, transport.Refuse)
	b.cancel()
	b.wg.Wait()
}

func (b *Server) enter(peer id.PeerID) link.Code {
	b.mu.Lock()
	defer b.mu.Unlock()
	switch {
	case b.closed:
		return link.CodeShutdown
	case b.total >= streamsMost || b.streams[peer] >= fromPeerMost:
		return link.CodeOverloaded
	}
	b.total++
	b.streams[peer]++
	b.wg.Add(1)
	return 0
}

func (b *Server) leave(peer id.PeerID) {
	b.mu.Lock()
	b.total--
	if b.streams[peer]--; b.streams[peer] == 0 {
		delete(b.streams, peer)
	}
	b.mu.Unlock()
	b.wg.Done()
}

// handle serves one stream.
func (b *Server) handle(s transport.Stream) {
	if code := b.enter(s.Peer()); code != 0 {
		s.Abort(code)
		return
	}
	defer b.leave(s.Peer())
	stop := context.AfterFunc(b.ctx, func() { s.Abort(link.CodeShutdown) })
	defer stop()
	if err := b.answer(s); err != io.EOF {
		s.Abort(link.CodeOf(err))
		return
	}
	s.Close()
}

// serve responds to requests until the stream fails or is closed, and returns the cause.
func (b *Server) answer(s transport.Stream) error {
	var question, answer []byte
	var last lastRead
	defer last.close()
	for {
		var err error
		s.SetReadDeadline(time.Now().Add(idleMost))
		if question, err = readFrame(s, question[:0], questionFrame); err != nil {
			return err
		}
		var q snap.Question
		if err := wirefmt.Decode(question, &q); err != nil {
			return violated(err)
		}
		if answer, err = b.lookUp(answer[:0], s.Peer(), q, &last); err != nil {
			return err
		}
		s.SetWriteDeadline(time.Now().Add(writeMost))
		if _, err := s.Write(answer); err != nil {
			return err
		}
	}
}

// readerCache holds the reader of the snapshot that a stream has read last.
type lastRead struct{ *reader }

func (l *lastRead) close() {
	if l.reader != nil {
		l.reader.close()
		l.reader = nil
	}
}

// open switches to the snapshot with the given root, unless it is already open.
func (l *lastRead) turn(s *Snapshots, root id.ID) (reply snap.Reply) {
	if l.reader != nil && l.of == s && l.root == root && l.current() {
		return snap.Here
	}
	l.close()
	l.reader, reply = s.open(root)
	return reply
}

// appendResponse appends the response frame for a request to dst.
func (b *Server) lookUp(dst []byte, peer id.PeerID, q snap.Question, last *lastRead) ([]byte, error) {
	short := func(r snap.Reply) ([]byte, error) { return append(dst, 0, 0, 0, 1, byte(r)), nil }
	s := b.find(q.Group, peer)
	if s == nil {
		return short(snap.Refused)
	}
	if reply := last.turn(s, q.Root); reply != snap.Here {
		return short(reply)
	}
	r := last.reader
	dst = append(dst, 0, 0, 0, 0, byte(snap.Here))
	if q.Manifest {
		dst = append(dst, r.raw...)
	} else {
		if q.Chunk >= len(r.manifest.Hashes) {
			return nil, violated(fmt.Errorf("chunk %d of %d", q.Chunk, len(r.manifest.Hashes)))
		}
		var err error
		if dst, err = r.chunk(q.Chunk, slices.Grow(dst, r.manifest.ChunkSize(q.Chunk))); err != nil {
			return nil, fmt.Errorf("groups: read a snapshot: %w", err)
		}
	}
	binary.BigEndian.PutUint32(dst, uint32(len(dst)-link.HeaderSize))
	s.driver.Moved(len(dst)-link.HeaderSize-1, 0)
	if now := int64(s.driver.Now()); now-r.used.Load() >= int64(usedEvery) {
		r.used.Store(now)
		s.driver.Tell(Event{Kind: Used, ID: r.marker})
	}
	return dst, nil
}

// readFrame reads a frame into buf, which grows as needed. It fails if the frame is larger than limit.
func readFrame(r io.Reader, buf []byte, most int) ([]byte, error) {
	var head [link.HeaderSize]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return buf, err
	}
	n := binary.BigEndian.Uint32(head[:])
	if n > uint32(most) {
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
func violated(err error) error {
	return fmt.Errorf("%w: %w", &link.CloseError{Code: link.CodeProtocolViolation}, err)
}
