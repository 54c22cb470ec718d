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

// Limits say what a relay does for others at most.
type Limits struct {
	Places   int     // peers that hold one
	Circuits int     // at a time
	Each     int     // circuits of one peer, to it and from it
	Rate     float64 // bytes in a second in each direction of a circuit
	Total    float64 // bytes in a second in all of them
	Waiting  int     // bytes that wait in all of them; beyond that little is read from peers whose circuits are slow
}

// DefaultLimits are what a relay does unless it is told otherwise.
var DefaultLimits = Limits{Places: 256, Circuits: 512, Each: 64, Rate: 2 << 20, Total: 32 << 20, Waiting: 64 << 20}

// Server is a relay. It is safe for concurrent use.
type Server struct {
	limits Limits
	host   Host
	total  *rate.Limiter
	held   atomic.Int64 // bytes that wait in all circuits

	mu       sync.Mutex // guards all following fields
	places   map[id.PeerID]int
	given    map[link.Stream][]string // addresses that the peer on the stream of a place was told
	circuits int
	each     map[id.PeerID]int // circuits in which the peer takes part
}

// Host is what a relay needs of the node that it runs on.
type Host interface {
	// Carrier opens a stream of [CarrierProtocol] on a direct connection to the peer that there is.
	Carrier(ctx context.Context, peer id.PeerID) (link.Stream, error)
	// Outside returns the addresses at which others reach this node, and false if it does not relay now.
	Outside() (addrs []string, relays bool)
	// Count is told how many more peers hold a place, how many more circuits there are, and how many bytes were copied. It
	// does not block.
	Count(places, circuits, copied int)
}

// NewServer returns a relay that does no more than the limits allow.
func NewServer(h Host, l Limits) *Server {
	return &Server{
		limits: l, host: h, total: rate.NewLimiter(rate.Limit(l.Total), int(max(l.Total, pieceMax))),
		places: make(map[id.PeerID]int), given: make(map[link.Stream][]string), each: make(map[id.PeerID]int),
	}
}

// Load returns how many peers hold a place, and how many circuits there are.
func (r *Server) Load() (places, circuits int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.places), r.circuits
}

// Serve does what a peer asks for on a stream of [ServerProtocol], until that is over. It ends the stream.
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

// hold keeps a place for a peer while the stream lasts.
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
	limit(s, 0) // from now on Review alone sets a deadline
	if n, err := s.Read(make([]byte, 1)); n == 0 {
		return err
	}
	return errMessage // there is nothing more to say
}

// Review ends the places of peers that were told addresses at which others do not reach this node any more. They can take
// another place, with the addresses that are good now.
func (r *Server) Review(good []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for s, given := range r.given {
		if slices.ContainsFunc(given, func(a string) bool { return !slices.Contains(good, a) }) {
			s.SetReadDeadline(time.Now())
		}
	}
}

// connect makes a circuit and copies until it ends.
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

// enter counts a circuit, or says why there can be none.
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

// splice copies between two streams until either breaks or both have ended.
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

// Limits of a lane.
const (
	pieceMin  = 2 << 10
	pieceMax  = 32 << 10   // bytes that are read and written at a time
	queueMax  = 2 * window // bytes that wait; correct peers send a window and its frames at most
	laneQuiet = time.Minute
)

var errQueue = errors.New("a peer sends more than it may before the other has read it")

// lane is one direction of a circuit. What a stream brings is read at once, however slow the other is, unless the relay
// holds too much already: over QUIC, bytes that are not read take room from all streams of the connection.
type lane struct {
	server   *Server
	from, to link.Stream

	mu      sync.Mutex
	changed *sync.Cond
	queue   []byte
	waiting int  // bytes in the queue, and of those that are being written
	ended   bool // nothing more comes
	stopped bool // nothing more is sent
}

func newLane(r *Server, from, to link.Stream) *lane {
	l := &lane{server: r, from: from, to: to}
	l.changed = sync.NewCond(&l.mu)
	return l
}

// fill reads until the stream ends, which is no error.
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

// hold waits while this lane has bytes that wait, and the relay has too many.
func (l *lane) hold() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for !l.stopped && l.waiting >= pieceMax && l.server.held.Load() >= int64(l.server.limits.Waiting) {
		l.changed.Wait()
	}
}

// count changes how many bytes wait. The lane is locked.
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

// drain writes what was read, no faster than the limiters allow.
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
