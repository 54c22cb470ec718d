// Package sim is a deterministic simulator for the group engine. It runs engines on a virtual clock, with an unreliable
// network and simulated disks. A seed determines the whole run, so every failure replays exactly. Tests run clients
// against the group, compare the replicas, and check the clients' history for linearizability.
//
// A World and its nodes must be used from a single goroutine.
package sim

import (
	"container/heap"
	"encoding/binary"
	"fmt"
	"hash/fnv"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/id"
)

// Network configures message delivery. Like a stream, a bond preserves the order of messages, except as
// [wire.Urgent] allows. Messages are lost if the bond breaks or, with probability Loss, as if a full queue had dropped
// them.
type Network struct {
	Delay, Jitter time.Duration
	Backlog       time.Duration // maximum additional delay of a message that is not urgent
	Loss          float64       // probability that a message is dropped
	Duplicate     float64       // probability that a message arrives a second time, out of order
}

// World is a simulated group: its nodes, network, disks and virtual clock.
type World struct {
	Net   Network
	Bugs  Bugs
	Rng   *rand.Rand
	Disks map[int]*disk      // disks by node index; nodes without a disk are volatile
	Tune  func(*core.Config) // if not nil, adjusts the configuration of each engine that starts

	// Program is the application version of nodes that start, such as "1". A version decodes the commands of earlier
	// versions. If it is empty, commands are untyped.
	Program string

	// LoadInitialState, if not nil, provides the state with which a new group starts. It calls done with nil if the
	// state is unavailable.
	LoadInitialState func(n *Node, done func(*InitialState))

	// LeaseError is the maximum clock error over the duration of a lease. Zero disables leases.
	LeaseError time.Duration

	// Adaptive lets followers derive their timeout for a silent leader from the round-trip time.
	Adaptive bool

	// Distances holds an additional one-way delay by node index. A link has the larger value of its two nodes.
	Distances map[int]time.Duration

	// OneHost runs all nodes as processes on one host, so that each is notified when another exits, and knows which others run.
	OneHost bool

	// SnapshotsFail makes every write of a snapshot fail.
	SnapshotsFail bool

	// FetchesFail makes every fetch of a snapshot fail.
	FetchesFail bool

	NamesMergePolicy bool // see core.Config; histories with writes then merge by themselves
	SpansHosts       bool // see core.Config
	SkipsDelay       bool // a node calls Engine.SkipDelay while it has bonds to all running nodes
	OldCopies        bool // disks may be rolled back, so a member may report core.EventOldCopy

	// NoComparisons turns off the automatic comparison of states.
	NoComparisons bool
	corrupted     bool // see Node.Corrupt

	Skews map[int]time.Duration // wall clock offsets by node index

	Installed int // number of installed snapshots
	Diverged  int // number of snapshots that differed from the agreed snapshot
	Resets    int // number of resets of a non-empty state machine

	// Filter, if not nil, is called for each message, and drops it by returning false.
	Filter func(from, to *Node, m wire.Message) bool

	// OnSend, if not nil, is called for each message that a node sends, even if the message is lost.
	OnSend func(from *Node, m wire.Message)
	// OnWrite, if not nil, is called for each batch that a node writes to its disk.
	OnWrite func(*Node, logstore.Batch)

	// OnStatus, if not nil, is called when a node's status changes, or when the node fails or leaves.
	OnStatus func(*Node)

	// OnOpDone, if not nil, is called when an operation completes.
	OnOpDone func(*Op)
	// OnApply, if not nil, is called for each applied entry.
	OnApply func(*Node, Entry)
	// OnSnapshotLoad, if not nil, is called when a node has installed a snapshot.
	OnSnapshotLoad func(*Node)

	now              time.Duration // virtual time
	events           events
	seq              uint64
	nodes            []*Node
	blocked          map[[2]int]bool           // directed links that silently drop all messages
	catalog          []id.PeerID               // peers that discovery lists
	quiescentTicks   int                       // ticks that bypassed the engine
	driverHeartbeats int                       // heartbeats handled without the engine
	directReads      int                       // reads confirmed without the engine
	leaseReads       int                       // reads served under a lease
	announcements    int                       // messages that have allowed an early commit
	committed        map[core.HistoryID]uint64 // highest commit index of any member
	reported         *core.Status              // the status with the latest voters
	tracing          bool
	trace            []string
	hash             uint64 // see Digest
	seed             uint64

	pausedUntil time.Duration // end of the latest pause of a process or an engine
}

// deadLinkTimeout is how long it takes to detect a link that failed without being closed.
const deadLinkTimeout = 6 * time.Second

// New returns an empty world.
func New(seed uint64, net Network) *World {
	return &World{
		Net:       net,
		Rng:       rand.New(rand.NewPCG(seed, 0x5eed)),
		blocked:   make(map[[2]int]bool),
		committed: make(map[core.HistoryID]uint64),
		hash:      seed,
		seed:      seed,

		Disks: make(map[int]*disk),
		Skews: make(map[int]time.Duration),
	}
}

// delay returns the minimum one-way delay between two nodes.
func (w *World) delay(a, b int) time.Duration {
	return w.Net.Delay + max(w.Distances[a], w.Distances[b])
}

// Now returns the virtual time.
func (w *World) Now() time.Duration { return w.now }

// Nodes returns the latest incarnation of every node, including crashed nodes.
func (w *World) Nodes() []*Node { return w.nodes }

// Digest returns a hash of all events so far. Runs with equal digests are identical.
func (w *World) Digest() uint64 { return w.hash }

// EnableTrace makes the world record its events for [World.Trace].
func (w *World) EnableTrace() { w.tracing = true }

// Trace returns the events recorded since [World.EnableTrace].
func (w *World) Trace() []string { return w.trace }

// tracef records an event if tracing is enabled.
func (w *World) tracef(format string, args ...any) {
	if w.tracing {
		w.trace = append(w.trace, fmt.Sprintf("%10.4f ", w.now.Seconds())+fmt.Sprintf(format, args...))
	}
}

// addToDigest adds an event to the digest.
func (w *World) addToDigest(what []byte, numbers ...int) {
	h := fnv.New64a()
	var b [8]byte
	add := func(v uint64) { binary.LittleEndian.PutUint64(b[:], v); h.Write(b[:]) }
	add(w.hash)
	add(uint64(w.now))
	for _, n := range numbers {
		add(uint64(n))
	}
	h.Write(what)
	w.hash = h.Sum64()
}

// event is a scheduled function. Events with equal times run in the order in which they were scheduled.
type event struct {
	at  time.Duration
	seq uint64
	do  func()
}

type events []event

func (e events) Len() int { return len(e) }
func (e events) Less(i, j int) bool {
	return e[i].at < e[j].at || e[i].at == e[j].at && e[i].seq < e[j].seq
}
func (e events) Swap(i, j int) { e[i], e[j] = e[j], e[i] }
func (e *events) Push(x any)   { *e = append(*e, x.(event)) }
func (e *events) Pop() any {
	old := *e
	x := old[len(old)-1]
	old[len(old)-1] = event{}
	*e = old[:len(old)-1]
	return x
}

// After schedules do to run after d of virtual time.
func (w *World) After(d time.Duration, do func()) {
	w.seq++
	heap.Push(&w.events, event{w.now + d, w.seq, do})
}

// Run advances virtual time by d.
func (w *World) Run(d time.Duration) { w.Until(d, func() bool { return false }) }

// Until advances virtual time until cond is true, by at most d. It reports whether cond is true.
func (w *World) Until(d time.Duration, cond func() bool) bool {
	end := w.now + d
	for !cond() {
		if len(w.events) == 0 || w.events[0].at > end {
			w.now = end
			return cond()
		}
		e := heap.Pop(&w.events).(event)
		w.now = e.at
		e.do()
	}
	return true
}

// setListed adds a peer to the catalog or removes it, and notifies all nodes.
func (w *World) setListed(peerID id.PeerID, on bool) {
	w.catalog = slices.DeleteFunc(w.catalog, func(p id.PeerID) bool { return p == peerID })
	if on {
		w.catalog = append(w.catalog, peerID)
	}
	for _, n := range w.nodes {
		n.do(func() { n.eng.SetListedPeers(n.clock(), w.catalog) })
	}
}

// connectLater establishes a bond after a short delay, and retries while the nodes cannot reach each other.
func (w *World) connectLater(a, b *Node) {
	w.After(10*time.Millisecond+time.Duration(w.Rng.Int64N(int64(20*time.Millisecond))), func() {
		if !a.Alive || !b.Alive || w.nodes[a.Index] != a || w.nodes[b.Index] != b || a.bonds[b.Index] != nil {
			return
		}
		if w.blocked[[2]int{a.Index, b.Index}] || w.blocked[[2]int{b.Index, a.Index}] || a.paused || b.paused {
			w.After(200*time.Millisecond, func() { w.connectLater(a, b) })
			return
		}
		w.seq++
		epoch := w.seq
		w.tracef("bond %v %v", a, b)
		for _, pair := range [][2]*Node{{a, b}, {b, a}} {
			x, y := pair[0], pair[1]
			x.bonds[y.Index] = &bond{epoch: epoch, since: w.now, last: w.now}
			x.do(func() { x.eng.PeerUp(x.clock(), y.Peer, y.program) })
		}
	})
}

// breakBond breaks a bond on both sides. closed reports to the engines that the connection was closed and did not time
// out.
func (w *World) breakBond(a, b *Node, closed bool) {
	if a.bonds[b.Index] == nil {
		return
	}
	w.tracef("bond %v %v breaks, closed=%v", a, b, closed)
	for _, pair := range [][2]*Node{{a, b}, {b, a}} {
		x, y := pair[0], pair[1]
		delete(x.bonds, y.Index)
		x.do(func() { x.eng.PeerDown(x.clock(), y.Peer, closed) })
	}
	if a.Alive && b.Alive {
		w.connectLater(a, b)
	}
}

// Block silently drops all messages in one direction. The bond breaks after deadLinkTimeout.
func (w *World) Block(from, to int) {
	w.tracef("cut n%d -> n%d", from, to)
	w.blocked[[2]int{from, to}] = true
	w.After(deadLinkTimeout, func() {
		if w.blocked[[2]int{from, to}] && max(from, to) < len(w.nodes) {
			w.breakBond(w.nodes[from], w.nodes[to], false)
		}
	})
}

// partition blocks all links among the first n nodes that connect different sides, and closes their bonds.
func (w *World) partition(side func(i int) int, n int) {
	for i := range n {
		for j := range n {
			if side(i) != side(j) {
				w.Block(i, j)
				if i < len(w.nodes) && j < len(w.nodes) {
					w.breakBond(w.nodes[i], w.nodes[j], true)
				}
			}
		}
	}
}

// Heal unblocks all links.
func (w *World) Heal() {
	w.tracef("heal")
	clear(w.blocked)
	// A stream cannot lose messages in the middle, so all bonds are reestablished.
	for i, a := range w.nodes {
		for _, b := range w.nodes[i+1:] {
			if a.Alive && b.Alive {
				if a.bonds[b.Index] != nil {
					w.breakBond(a, b, true)
				} else {
					w.connectLater(a, b)
				}
			}
		}
	}
}
