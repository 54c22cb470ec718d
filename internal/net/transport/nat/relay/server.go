package relay

import (
	"context"
	"errors"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/link"
)

// Limits bounds the resources that a relay provides to other peers.
type Limits struct {
	// Reservations is the maximum number of peers that hold a reservation.
	Reservations int
	// Circuits is the maximum number of open circuits.
	Circuits int
	// CircuitsPerPeer is the maximum number of open circuits to and from one peer.
	CircuitsPerPeer int
	// CircuitRate is the maximum throughput in each direction of a circuit, in bytes per second.
	CircuitRate float64
	// TotalRate is the maximum throughput of all circuits together, in bytes per second.
	TotalRate float64
	// BufferedBytes is a soft limit for the bytes that all circuits buffer. Above it, each direction of a circuit
	// reads only until it buffers 8 KiB.
	BufferedBytes int
}

// DefaultLimits are the limits of a node's relay.
//
// Circuits allows 16 circuits for each reservation, of which gossip needs about four. Each circuit of a peer is a stream
// on its connection to the relay, so CircuitsPerPeer leaves 16 of that connection's 256 streams to other protocols.
var DefaultLimits = Limits{Reservations: 256, Circuits: 4096, CircuitsPerPeer: 240, CircuitRate: 2 << 20, TotalRate: 32 << 20, BufferedBytes: 64 << 20}

// Server is a relay. It is safe for concurrent use.
type Server struct {
	limits   Limits
	host     Host
	total    *rate.Limiter // enforces Limits.TotalRate
	buffered atomic.Int64  // bytes buffered in all circuits, or reserved for reads in progress
	written  atomic.Int64  // bytes forwarded since the last call of Sample

	mu           sync.Mutex               // guards the following fields
	reservations map[id.PeerID]int        // number of reservation streams of each peer
	grantedAddrs map[link.Stream][]string // the addresses that each reservation was granted with
	circuits     int                      // open circuits
	peerCircuits map[id.PeerID]int        // open circuits to and from each peer
}

// Host is the node that a relay runs on.
type Host interface {
	// OpenCarrier opens a stream of [CarrierProtocol] on an existing direct connection to the peer. It does not dial.
	OpenCarrier(ctx context.Context, peer id.PeerID) (link.Stream, error)
	// RelayAddrs returns the addresses at which peers can dial this node. It returns false if the node does not relay
	// at present.
	RelayAddrs() (addrs []string, ok bool)
	// AddMetrics receives the changes in the number of reservations and circuits, and the number of bytes forwarded. It
	// must not block.
	AddMetrics(reservations, circuits, bytes int)
}

// NewServer returns a relay with the given limits.
func NewServer(h Host, l Limits) *Server {
	return &Server{
		limits: l, host: h, total: rate.NewLimiter(rate.Limit(l.TotalRate), int(max(l.TotalRate, maxChunk))),
		reservations: make(map[id.PeerID]int), grantedAddrs: make(map[link.Stream][]string), peerCircuits: make(map[id.PeerID]int),
	}
}

// Load returns the number of peers that hold a reservation, and the number of open circuits.
func (srv *Server) Load() (reservations, circuits int) {
	srv.mu.Lock()
	defer srv.mu.Unlock()
	return len(srv.reservations), srv.circuits
}

// Serve handles a stream of [ServerProtocol]. It blocks until the reservation or circuit is closed, and then closes the
// stream.
func (srv *Server) Serve(ctx context.Context, s link.Stream, from id.PeerID) {
	setTimeout(s, messageTimeout)
	var req request
	err := link.Receive(s, maxMessageSize, &req)
	switch {
	case err != nil:
	case req.reserve:
		err = srv.serveReservation(s, from)
	default:
		err = srv.serveCircuit(ctx, s, from, req.target)
	}
	s.Abort(codeOf(err))
}

// serveReservation grants a reservation and keeps it until the stream closes.
func (srv *Server) serveReservation(s link.Stream, from id.PeerID) error {
	addrs, relays := srv.host.RelayAddrs()
	if !relays {
		return &link.CloseError{Code: link.CodeUnneeded}
	}
	addrs = addrs[:min(len(addrs), maxRelayAddrs)]
	srv.mu.Lock()
	full := srv.reservations[from] == 0 && len(srv.reservations) >= srv.limits.Reservations
	if !full {
		srv.reservations[from]++
		if srv.reservations[from] == 1 {
			srv.host.AddMetrics(1, 0, 0)
		}
		srv.grantedAddrs[s] = addrs
	}
	srv.mu.Unlock()
	if full {
		return &link.CloseError{Code: link.CodeOverloaded}
	}
	defer func() {
		srv.mu.Lock()
		defer srv.mu.Unlock()
		delete(srv.grantedAddrs, s)
		srv.reservations[from]--
		if srv.reservations[from] == 0 {
			delete(srv.reservations, from)
			srv.host.AddMetrics(-1, 0, 0)
		}
	}()
	if err := link.Send(s, &reserveResponse{addrs}); err != nil {
		return err
	}
	setTimeout(s, 0) // From here on, only RevokeStale sets a deadline.
	if n, err := s.Read(make([]byte, 1)); n == 0 {
		return err
	}
	return errBadMessage // The peer must not send anything after its request.
}

// RevokeStale revokes each reservation that was granted with an address that is not in current. Its holder can then
// request a new reservation with the current addresses.
func (srv *Server) RevokeStale(current []string) {
	srv.mu.Lock()
	defer srv.mu.Unlock()
	for s, granted := range srv.grantedAddrs {
		if slices.ContainsFunc(granted, func(a string) bool { return !slices.Contains(current, a) }) {
			s.SetReadDeadline(time.Now())
		}
	}
}

// serveCircuit opens a circuit and forwards data until the circuit closes.
func (srv *Server) serveCircuit(ctx context.Context, s link.Stream, from, to id.PeerID) error {
	if err := srv.addCircuit(from, to); err != nil {
		return err
	}
	defer srv.removeCircuit(from, to)
	openCtx, cancel := context.WithTimeout(ctx, messageTimeout)
	target, err := srv.host.OpenCarrier(openCtx, to)
	cancel()
	if err != nil {
		return &link.CloseError{Code: link.CodeUnknownPeer}
	}
	setTimeout(target, messageTimeout)
	if err := link.Send(target, &carrierHeader{from}); err != nil {
		target.Abort(codeOf(err))
		return err
	}
	setTimeout(target, 0)
	setTimeout(s, 0)
	srv.splice(ctx, s, target)
	return nil
}

// addCircuit registers a circuit. It fails if the target has no reservation or a limit is reached.
func (srv *Server) addCircuit(from, to id.PeerID) error {
	srv.mu.Lock()
	defer srv.mu.Unlock()
	switch {
	case srv.reservations[to] == 0 || from == to:
		return &link.CloseError{Code: link.CodeUnknownPeer}
	case srv.circuits >= srv.limits.Circuits || srv.peerCircuits[from] >= srv.limits.CircuitsPerPeer || srv.peerCircuits[to] >= srv.limits.CircuitsPerPeer:
		return &link.CloseError{Code: link.CodeOverloaded}
	}
	srv.circuits++
	srv.host.AddMetrics(0, 1, 0)
	srv.peerCircuits[from]++
	srv.peerCircuits[to]++
	return nil
}

func (srv *Server) removeCircuit(from, to id.PeerID) {
	srv.mu.Lock()
	defer srv.mu.Unlock()
	srv.circuits--
	srv.host.AddMetrics(0, -1, 0)
	for _, p := range []id.PeerID{from, to} {
		srv.peerCircuits[p]--
		if srv.peerCircuits[p] == 0 {
			delete(srv.peerCircuits, p)
		}
	}
}

// splice copies data between two streams until either fails or both reach EOF.
func (srv *Server) splice(ctx context.Context, a, b link.Stream) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(ctx, func() {
		a.Abort(link.CodeUnexpectedClose)
		b.Abort(link.CodeUnexpectedClose)
	})()
	var both sync.WaitGroup
	for _, ends := range [][2]link.Stream{{a, b}, {b, a}} {
		l := newPipe(srv, ends[0], ends[1])
		both.Go(func() {
			if l.readLoop() != nil {
				cancel()
			}
		})
		both.Go(func() {
			limiter := rate.NewLimiter(rate.Limit(srv.limits.CircuitRate), int(max(srv.limits.CircuitRate/8, maxChunk)))
			if l.writeLoop(ctx, limiter, srv.total) != nil {
				cancel()
			}
			l.stop()
		})
	}
	both.Wait()
	if ctx.Err() == nil {
		a.Close()
		b.Close()
	}
}

// Limits of a pipe.
const (
	minChunk        = 2 << 10
	maxChunk        = 32 << 10   // bytes per read or write
	minQueue        = 8 << 10    // bytes that a pipe may buffer even if the relay is above Limits.BufferedBytes
	maxQueue        = 2 * window // buffered bytes; a correct peer sends at most one window plus frame headers
	pipeIdleTimeout = time.Minute
)

var errWindowExceeded = errors.New("peer exceeded its send window")

// pipe is one direction of a circuit. It reads eagerly even if the receiver is slow, unless the relay is above
// Limits.BufferedBytes. The reason is that over QUIC, unread bytes use up the flow control window of the whole
// connection.
type pipe struct {
	server   *Server
	from, to link.Stream

	mu        sync.Mutex
	changed   *sync.Cond
	queue     []byte // read but not yet written
	buffered  int    // bytes in queue, plus the bytes that are being written
	readDone  bool   // readLoop has exited
	writeDone bool   // writeLoop has exited
}

func newPipe(r *Server, from, to link.Stream) *pipe {
	l := &pipe{server: r, from: from, to: to}
	l.changed = sync.NewCond(&l.mu)
	return l
}

// readLoop reads from the source into the queue. It returns nil at EOF.
func (p *pipe) readLoop() error {
	defer func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.readDone = true
		p.changed.Broadcast()
	}()
	buf := make([]byte, minChunk)
	for {
		p.waitForRoom()
		if p.server.buffersFull() && len(buf) > minChunk {
			buf = make([]byte, minChunk)
		}
		n, err := p.read(buf)
		switch {
		case err == io.EOF:
			return nil
		case err != nil:
			return err
		case n == len(buf) && n < maxChunk && !p.server.buffersFull():
			buf = make([]byte, 2*n)
		case n < minChunk && len(buf) == maxChunk:
			buf = make([]byte, minChunk)
		}
	}
}

// read reads once from the source into the queue. A large read counts as buffered while it blocks, because the reads of all
// pipes can complete at the same time.
func (p *pipe) read(buf []byte) (int, error) {
	reserved := int64(len(buf) - minChunk)
	p.server.buffered.Add(reserved)
	defer p.server.buffered.Add(-reserved)
	p.from.SetReadDeadline(time.Now().Add(pipeIdleTimeout))
	n, err := p.from.Read(buf)
	if n > 0 && !p.put(buf[:n]) {
		return 0, errWindowExceeded
	}
	return n, err
}

// buffersFull reports whether the relay has reached Limits.BufferedBytes.
func (srv *Server) buffersFull() bool { return srv.buffered.Load() >= int64(srv.limits.BufferedBytes) }

// waitForRoom blocks while the relay's buffers are full and another read could take this pipe above minQueue.
func (p *pipe) waitForRoom() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for !p.writeDone && p.buffered+minChunk > minQueue && p.server.buffersFull() {
		p.changed.Wait()
	}
}

// addBufferedLocked adjusts the buffered bytes of the pipe and the relay.
func (p *pipe) addBufferedLocked(n int) {
	p.buffered += n
	p.server.buffered.Add(int64(n))
}

func (p *pipe) put(b []byte) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.writeDone || p.buffered+len(b) > maxQueue {
		return false
	}
	p.addBufferedLocked(len(b))
	p.queue = append(p.queue, b...)
	p.changed.Broadcast()
	return true
}

func (p *pipe) stop() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.writeDone = true
	p.queue = nil
	p.addBufferedLocked(-p.buffered)
	p.changed.Broadcast()
}

// writeLoop writes the queue to the destination, at the rate that the limiters allow.
func (p *pipe) writeLoop(ctx context.Context, limiters ...*rate.Limiter) error {
	for {
		p.mu.Lock()
		for len(p.queue) == 0 && !p.readDone {
			p.changed.Wait()
		}
		all := p.queue
		p.queue = nil
		p.mu.Unlock()
		if len(all) == 0 {
			return p.to.CloseWrite()
		}
		for len(all) > 0 {
			chunk := all[:min(len(all), maxChunk)]
			all = all[len(chunk):]
			for _, limiter := range limiters {
				if err := limiter.WaitN(ctx, len(chunk)); err != nil {
					return err
				}
			}
			p.to.SetWriteDeadline(time.Now().Add(pipeIdleTimeout))
			if _, err := p.to.Write(chunk); err != nil {
				return err
			}
			p.server.written.Add(int64(len(chunk)))
			p.server.host.AddMetrics(0, 0, len(chunk))
			p.mu.Lock()
			p.addBufferedLocked(-len(chunk))
			p.changed.Broadcast()
			p.mu.Unlock()
		}
	}
}
