// Package simnet is an in-memory network for tests. A [Fabric] connects hosts that implement transport.Host and injects
// delays, packet loss, partitions, crashes and pauses.
//
// The package does no real I/O. It blocks only on channels, condition variables and timers, so it works both in real
// time and in a testing/synctest bubble. A Fabric has no long-running goroutines, and each host waits for its
// goroutines in Close.
//
// The model is a reliable transport such as TCP. Packet loss and partitions stall a connection, and it resumes when the
// packets get through. Only a heartbeat timeout, a reset or a crash breaks a connection. As on a real network, higher
// layers therefore see silence first and an error later.
//
// Each connection has one ordered pipe per direction. A pipe delays each message, and holds all messages while its
// direction is blocked. The handshake takes three messages:
//
//	dialer               acceptor
//	hello   ──delay──▶   check
//	usable  ◀──delay──   hello
//	done    ──delay──▶   usable
package simnet

import (
	"cmp"
	"container/heap"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/id"
)

// Options configures a [Fabric]. Zero fields select the documented defaults.
type Options struct {
	// Seed determines jitter and loss.
	Seed uint64
	// Link is the quality of every direction that SetLink has not changed. The zero value means 1 ms of delay with up
	// to 0.5 ms of jitter.
	Link Link
	// Heartbeat is the interval of pings on an idle connection; zero means 2 s.
	Heartbeat time.Duration
	// DeadAfter is the silence after which a connection is closed; zero means 6 s.
	DeadAfter time.Duration
	// DialTimeout limits one connection attempt, including the hello; zero means 3 s.
	DialTimeout time.Duration
	// Window is the maximum number of unread bytes in each direction of a stream; zero means 256 KiB. Write blocks
	// while the window is full. The window grows on a link whose bandwidth and delay need that.
	Window int
}

func (o Options) withDefaults() Options {
	if o.Link == (Link{}) {
		o.Link = Link{Delay: time.Millisecond, Jitter: time.Millisecond / 2}
	}
	o.Heartbeat = cmp.Or(o.Heartbeat, 2*time.Second)
	o.DeadAfter = cmp.Or(o.DeadAfter, 6*time.Second)
	o.DialTimeout = cmp.Or(o.DialTimeout, 3*time.Second)
	o.Window = cmp.Or(o.Window, 256<<10)
	return o
}

// Fabric connects hosts. All methods are safe for concurrent use. A Fabric that is used in a synctest bubble must be
// created in that bubble. It does not need to be closed, because it stops once its hosts are closed.
//
// One mutex guards the fabric and its hosts, connections and streams. The fabric never blocks or calls user code while
// it holds the mutex.
type Fabric struct {
	opts Options

	mu     sync.Mutex
	seq    uint64 // orders simultaneous events and numbers connections
	events eventQueue
	timer  *time.Timer // runs the earliest event
	wakeAt time.Time   // when timer fires; zero if it is not set

	bindings map[string]*binding // by address, including closed hosts
	names    map[string][]string // addresses by DNS name
	ports    uint64
	starts   map[id.PeerID]startRecord // the latest start of each peer
	conns    map[uint64]*conn          // connections with at least one open endpoint
	links    map[direction]*linkState
	blocked  map[direction]bool
	side     map[id.PeerID]int // side of the partition for each peer; unlisted peers are on side zero
	isolated map[id.PeerID]bool
	paused   map[id.PeerID]bool
}

// binding assigns an address to a peer. host is nil if the peer has stopped listening there.
type binding struct {
	peer id.PeerID
	host *host
}

// New returns a fabric without hosts.
func New(opts Options) *Fabric {
	return &Fabric{
		opts:     opts.withDefaults(),
		bindings: make(map[string]*binding),
		names:    make(map[string][]string),
		starts:   make(map[id.PeerID]startRecord),
		conns:    make(map[uint64]*conn),
		links:    make(map[direction]*linkState),
		blocked:  make(map[direction]bool),
		side:     make(map[id.PeerID]int),
		isolated: make(map[id.PeerID]bool),
		paused:   make(map[id.PeerID]bool),
	}
}

// nextSeq returns a unique, increasing number.
func (f *Fabric) nextSeq() uint64 {
	f.seq++
	return f.seq
}

// event is an action that is scheduled for a point in time.
type event struct {
	at  time.Time
	seq uint64
	run func() // called with the fabric's mutex held
}

// eventQueue is a heap of events, earliest first. Each connection has only a few pending events, which bounds its size.
type eventQueue []event

func (q eventQueue) Len() int { return len(q) }
func (q eventQueue) Less(i, j int) bool {
	if !q[i].at.Equal(q[j].at) {
		return q[i].at.Before(q[j].at)
	}
	return q[i].seq < q[j].seq
}
func (q eventQueue) Swap(i, j int) { q[i], q[j] = q[j], q[i] }
func (q *eventQueue) Push(x any)   { *q = append(*q, x.(event)) }
func (q *eventQueue) Pop() any {
	last := len(*q) - 1
	e := (*q)[last]
	(*q)[last] = event{}
	*q = (*q)[:last]
	return e
}

// at schedules fn to run at t with the fabric's mutex held. Functions with the same time run in the order in which they
// were scheduled.
func (f *Fabric) at(t time.Time, fn func()) {
	heap.Push(&f.events, event{at: t, seq: f.nextSeq(), run: fn})
	f.setTimer()
}

func (f *Fabric) after(d time.Duration, fn func()) { f.at(time.Now().Add(d), fn) }

func (f *Fabric) setTimer() {
	if len(f.events) == 0 {
		return
	}
	next := f.events[0].at
	if !f.wakeAt.IsZero() && !next.Before(f.wakeAt) {
		return
	}
	f.wakeAt = next
	if f.timer == nil {
		f.timer = time.AfterFunc(time.Until(next), f.runDue)
	} else {
		f.timer.Reset(time.Until(next))
	}
}

// runDue runs all events that are due.
func (f *Fabric) runDue() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.wakeAt = time.Time{}
	for len(f.events) > 0 && !f.events[0].at.After(time.Now()) {
		heap.Pop(&f.events).(event).run()
	}
	f.setTimer()
}

// wait waits for a broadcast on c or for the deadline, if it is not zero. c must use the fabric's mutex.
func (f *Fabric) wait(c *sync.Cond, deadline time.Time) {
	if deadline.IsZero() {
		c.Wait()
		return
	}
	t := time.AfterFunc(time.Until(deadline), func() {
		f.mu.Lock()
		defer f.mu.Unlock()
		c.Broadcast()
	})
	c.Wait()
	t.Stop()
}

// endpoints returns the endpoints of all connections in order of creation.
func (f *Fabric) endpoints() []*endpoint {
	var out []*endpoint
	for _, n := range slices.Sorted(maps.Keys(f.conns)) {
		out = append(out, &f.conns[n].dialer, &f.conns[n].acceptor)
	}
	return out
}
