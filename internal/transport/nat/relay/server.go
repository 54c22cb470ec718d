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
	"github.com/mosaik-go/mosaik/internal/link"
)

// Limits bounds the resources that a relay provides to other peers.
type Limits struct {
	// Reservations is the maximum number of peers that hold a reservation.
	Places int
	// Circuits is the maximum number of open circuits.
	Circuits int
	// CircuitsPerPeer is the maximum number of open circuits to and from one peer.
	Each int
	// CircuitRate is the maximum throughput in each direction of a circuit, in bytes per second.
	Rate float64
	// TotalRate is the maximum throughput of all circuits together, in bytes per second.
	Total float64
	// BufferedBytes is a soft limit for the bytes that all circuits buffer. Above it, the relay stops reading for any
	// direction of a circuit that already buffers 32 KiB.
	Waiting int
}

// DefaultLimits are the limits of a node's relay.
var DefaultLimits = Limits{Places: 256, Circuits: 512, Each: 64, Rate: 2 << 20, Total: 32 << 20, Waiting: 64 << 20}

// Server is a relay. It is safe for concurrent use.
type Server struct {
	limits Limits
	host   Host
	total  *rate.Limiter
	held   atomic.Int64 // bytes buffered in all circuits

	mu       sync.Mutex // guards the following fields
	places   map[id.PeerID]int
	given    map[link.Stream][]string // the addresses that each reservation was granted with
	circuits int
	each     map[id.PeerID]int // open circuits to and from each peer
}

// Host is the node that a relay runs on.
type Host interface {
	// OpenCarrier opens a stream of [CarrierProtocol] on an existing direct connection to the peer. It does not dial.
	Carrier(ctx context.Context, peer id.PeerID) (link.Stream, error)
	// RelayAddrs returns the addresses at which peers can dial this node. It returns false if the node does not relay
	// at present.
	Outside() (addrs []string, relays bool)
	// AddMetrics receives the changes in the number of reservations and circuits, and the number of bytes forwarded. It
	// must not block.
	Count(places, circuits, copied int)
}

// NewServer returns a relay with the given limits.
func NewServer(h Host, l Limits) *Server {
	return &Server{
		limits: l, host: h, total: rate.NewLimiter(rate.Limit(l.Total), int(max(l.Total, pieceMax))),
		places: make(map[id.PeerID]int), given: make(map[link.Stream][]string), each: make(map[id.PeerID]int),
	}
}

// Load returns the number of peers that hold a reservation, and the number of open circuits.
func (r *Server) Load() (places, circuits int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.places), r.circuits
}

// Serve handles a stream of [ServerProtocol]. It blocks until the reservation or circuit is closed, and then closes the
// stream.
func (r *Server) Serve(ctx context.Context, s link.Stream, from id.PeerID) {
	limit(s, messageTime)
	var ask request
	err := link.Receive(s, messageMax, &ask)
	switch {
	case err != nil:
	case ask.hold:
		err = r.hold(s, from)
	default:
		err = r.connect(ctx, s, from, ask.target)
	}
	s.Abort(codeOf(err))
}

// serveReservation grants a reservation and keeps it until the stream closes.
func (r *Server) hold(s link.Stream, from id.PeerID) error {
	addrs, relays := r.host.Outside()
	if !relays {
		return &link.CloseError{Code: link.CodeUnneeded}
	}
	addrs = addrs[:min(len(addrs), maxPlaceAddrs)]
	r.mu.Lock()
	full := r.places[from] == 0 && len(r.places) >= r.limits.Places
	if !full {
		if r.places[from]++; r.places[from] == 1 {
			r.host.Count(1, 0, 0)
		}
		r.given[s] = addrs
	}
	r.mu.Unlock()
	if full {
		return &link.CloseError{Code: link.CodeOverloaded}
	}
	defer func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		delete(r.given, s)
		if r.places[from]--; r.places[from] == 0 {
			delete(r.places, from)
			r.host.Count(-1, 0, 0)
		}
	}()
	if err := link.Send(s, &place{addrs}); err != nil {
		return err
	}
	limit(s, 0) // From here on, only RevokeStale sets a deadline.
	if n, err := s.Read(make([]byte, 1)); n == 0 {
		return err
	}
	return errMessage // The peer must not send anything after its request.
}

// RevokeStale revokes each reservation that was granted with an address that is not in current. Its holder can then
// request a new reservation with the current addresses.
func (r *Server) Review(good []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for s, given := range r.given {
		if slices.ContainsFunc(given, func(a string) bool { return !slices.Contains(good, a) }) {
			s.SetReadDeadline(time.Now())
		}
	}
}

// serveCircuit opens a circuit and forwards data until the circuit closes.
func (r *Server) connect(ctx context.Context, s link.Stream, from, to id.PeerID) error {
	if err := r.enter(from, to); err != nil {
		return err
	}
	defer r.leave(from, to)
	opening, cancel := context.WithTimeout(ctx, messageTime)
	far, err := r.host.Carrier(opening, to)
	cancel()
	if err != nil {
		return &link.CloseError{Code: link.CodeUnknownPeer}
	}
	limit(far, messageTime)
	if err := link.Send(far, &caller{from}); err != nil {
		far.Abort(codeOf(err))
		return err
	}
	limit(far, 0)
	limit(s, 0)
	r.splice(ctx, s, far)
	return nil
}

// addCircuit registers a circuit. It fails if the target has no reservation or a limit is reached.
func (r *Server) enter(from, to id.PeerID) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case r.places[to] == 0 || from == to:
		return &link.CloseError{Code: link.CodeUnknownPeer}
	case r.circuits >= r.limits.Circuits || r.each[from] >= r.limits.Each || r.each[to] >= r.limits.Each:
		return &link.CloseError{Code: link.CodeOverloaded}
	}
	r.circuits++
	r.host.Count(0, 1, 0)
	r.each[from]++
	r.each[to]++
	return nil
}

func (r *Server) leave(from, to id.PeerID) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.circuits--
	r.host.Count(0, -1, 0)
	for _, p := range []id.PeerID{from, to} {
		if r.each[p]--; r.each[p] == 0 {
			delete(r.each, p)
		}
	}
}

// splice copies data between two streams until either fails or both reach EOF.
func (r *Server) splice(ctx context.Context, a, b link.Stream) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(ctx, func() {
		a.Abort(link.CodeUnexpectedClose)
		b.Abort(link.CodeUnexpectedClose)
	})()
	var both sync.WaitGroup
	for _, ends := range [][2]link.Stream{{a, b}, {b, a}} {
		l := newLane(r, ends[0], ends[1])
		both.Go(func() {
			if l.fill() != nil {
				cancel()
			}
		})
		both.Go(func() {
			each := rate.NewLimiter(rate.Limit(r.limits.Rate), int(max(r.limits.Rate/8, pieceMax)))
			if l.drain(ctx, each, r.total) != nil {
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
	pieceMin  = 2 << 10
	pieceMax  = 32 << 10   // bytes per read or write
	queueMax  = 2 * window // buffered bytes; a correct peer sends at most one window plus frame headers
	laneQuiet = time.Minute
)

var errQueue = errors.New("peer exceeded its send window")

// pipe is one direction of a circuit. It reads eagerly even if the receiver is slow, unless the relay is above
// Limits.BufferedBytes. The reason is that over QUIC, unread bytes use up the flow control window of the whole
// connection.
type lane struct {
	server   *Server
	from, to link.Stream

	mu      sync.Mutex
	changed *sync.Cond
	queue   []byte
	waiting int  // bytes in queue, plus the bytes that are being written
	ended   bool // readLoop has exited
	stopped bool // writeLoop has exited
}

func newLane(r *Server, from, to link.Stream) *lane {
	l := &lane{server: r, from: from, to: to}
	l.changed = sync.NewCond(&l.mu)
	return l
}

// readLoop reads from the source into the queue. It returns nil at EOF.
func (l *lane) fill() error {
	defer func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.ended = true
		l.changed.Broadcast()
	}()
	buf := make([]byte, pieceMin)
	for {
		l.hold()
		l.from.SetReadDeadline(time.Now().Add(laneQuiet))
		n, err := l.from.Read(buf)
		if n > 0 && !l.put(buf[:n]) {
			return errQueue
		}
		switch {
		case err == io.EOF:
			return nil
		case err != nil:
			return err
		case n == len(buf) && n < pieceMax:
			buf = make([]byte, 2*n)
		case n < pieceMin && len(buf) == pieceMax:
			buf = make([]byte, pieceMin)
		}
	}
}

// waitForRoom blocks while the relay is above Limits.BufferedBytes and this pipe buffers at least one chunk.
func (l *lane) hold() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for !l.stopped && l.waiting >= pieceMax && l.server.held.Load() >= int64(l.server.limits.Waiting) {
		l.changed.Wait()
	}
}

// addBufferedLocked adjusts the buffered bytes of the pipe and the relay.
func (l *lane) count(n int) {
	l.waiting += n
	l.server.held.Add(int64(n))
}

func (l *lane) put(b []byte) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.stopped || l.waiting+len(b) > queueMax {
		return false
	}
	l.count(len(b))
	l.queue = append(l.queue, b...)
	l.changed.Broadcast()
	return true
}

func (l *lane) stop() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.stopped = true
	l.queue = nil
	l.count(-l.waiting)
	l.changed.Broadcast()
}

// writeLoop writes the queue to the destination, at the rate that the limiters allow.
func (l *lane) drain(ctx context.Context, limiters ...*rate.Limiter) error {
	for {
		l.mu.Lock()
		for len(l.queue) == 0 && !l.ended {
			l.changed.Wait()
		}
		all := l.queue
		l.queue = nil
		l.mu.Unlock()
		if len(all) == 0 {
			return l.to.CloseWrite()
		}
		for len(all) > 0 {
			piece := all[:min(len(all), pieceMax)]
			all = all[len(piece):]
			for _, limiter := range limiters {
				if err := limiter.WaitN(ctx, len(piece)); err != nil {
					return err
				}
			}
			l.to.SetWriteDeadline(time.Now().Add(laneQuiet))
			if _, err := l.to.Write(piece); err != nil {
				return err
			}
			l.server.host.Count(0, 0, len(piece))
			l.mu.Lock()
			l.count(-len(piece))
			l.changed.Broadcast()
			l.mu.Unlock()
		}
	}
}
