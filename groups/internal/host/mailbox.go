package host

import (
	"sync"

	"github.com/mosaik-go/mosaik/groups/internal/bond"
	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/internal/transfer"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/policy/memory"
)

// maxUnreadBytes limits the bytes of one peer's messages in a mailbox. Beyond it, the reader of that peer's link
// blocks.
const maxUnreadBytes = 4 << 20

// mailbox is the engine's input queue. The loop drains it completely before each flush, so events that arrive together
// are processed as one batch.
//
// The mailbox is bounded. Calls are limited by the window, messages by maxUnreadBytes per peer, and reads and
// cancellations by the number of waiting callers. Most other events are flags.
//
// Group.mu guards all fields and must be held to call the methods.
type mailbox struct {
	in     batch  // events since the last drain
	window window // calls in flight and queued calls

	unread  map[*bond.Bond]int // bytes of the messages in the batch, per bond; allocated lazily
	readers int                // number of link readers that are waiting for room
	room    sync.Cond          // signaled when there may be room

	// account counts messages toward the node's limit for all groups, until the loop has processed them. queuedBytes of them are
	// in the mailbox, and drainedBytes are in the loop's batch.
	account                   *memory.Account
	queuedBytes, drainedBytes int

	looping bool // whether a loop is running or about to start
	closed  bool // whether the mailbox rejects all events
}

// init prepares the mailbox for use.
func (m *mailbox) init(mu sync.Locker, maxCalls, maxBytes int) {
	m.room.L = mu
	m.window = window{maxCalls: maxCalls, maxBytes: maxBytes}
}

// claim reports whether the caller must run a loop. It returns false if a loop is already running or the mailbox is
// closed.
func (m *mailbox) claim() bool {
	if m.looping || m.closed {
		return false
	}
	m.looping = true
	return true
}

// drain swaps the pending events with the empty batch b and unblocks the readers. If there are no events, it returns
// false and the caller stops being the loop.
func (m *mailbox) drain(b *batch) bool {
	m.account.Add(-m.drainedBytes)
	m.drainedBytes, m.queuedBytes = m.queuedBytes, 0
	if m.readers > 0 {
		m.room.Broadcast()
	}
	if m.closed || m.in.empty() {
		m.looping = false
		return false
	}
	m.in, *b = *b, m.in
	if len(m.unread) > 0 {
		clear(m.unread)
	}
	return true
}

// submit adds a call to the batch. If the window does not admit the call yet, it queues the call and returns false.
func (m *mailbox) submit(c *Call) bool {
	if !m.window.admit(c) {
		return false
	}
	m.in.calls = append(m.in.calls, c)
	return true
}

// admitQueued moves queued calls to the batch as far as the window allows. It reports whether it moved any.
func (m *mailbox) admitQueued() bool {
	before := len(m.in.calls)
	m.in.calls = m.window.admitQueued(m.in.calls)
	return len(m.in.calls) > before
}

// receive adds messages with a total size in bytes that arrived on a bond. It blocks while that bond exceeds
// maxUnreadBytes or the account is full, and returns false if the mailbox is closed. If the loop is blocked, it drops the
// excess instead, because other groups share the link.
func (m *mailbox) receive(b *bond.Bond, msgs []wire.Message, size int) bool {
	for (m.unread[b] >= maxUnreadBytes || m.account.Full()) && !m.closed {
		if m.window.loopBlocked {
			return false
		}
		m.readers++
		m.room.Wait()
		m.readers--
	}
	if m.closed {
		return false
	}
	if m.unread == nil {
		m.unread = make(map[*bond.Bond]int)
	}
	m.unread[b] += size
	m.queuedBytes += size
	m.account.Add(size)
	for _, x := range msgs {
		m.in.peers = append(m.in.peers, peerEvent{kind: peerMessage, bond: b, msg: x})
	}
	return true
}

// setLoopBlocked records whether the loop is blocked, and wakes the readers.
func (m *mailbox) setLoopBlocked(blocked bool) {
	m.window.loopBlocked = blocked
	m.room.Broadcast()
}

// close rejects further events and unblocks the readers. Calls remain until closeAndDrain.
func (m *mailbox) close() {
	m.closed = true
	m.account.Close()
	m.room.Broadcast()
}

// closeAndDrain closes the mailbox and returns its calls: the calls that were not passed to the engine, all calls in
// the window, and the queued calls. The second list may include the first.
func (m *mailbox) closeAndDrain() (unsent, inFlight, queued []*Call) {
	m.close()
	unsent, m.in.calls = m.in.calls, nil
	inFlight, queued = m.window.drain()
	return unsent, inFlight, queued
}

// batch holds the events for one iteration of the loop.
type batch struct {
	peers      []peerEvent // in the order in which they occurred
	heartbeats []peerEvent // latest deferred heartbeat of each bond; they do not start a loop
	calls      []*Call
	cancels    []*Call
	reads      []*Read
	snapshots  []transfer.Event
	requests   []*core.Request
	listed     []id.PeerID
	persisted  uint64     // sequence number of the last durable log batch; zero if unchanged
	persistErr error      // reason why later log batches will not become durable
	disk       *core.Disk // nil if unchanged
	relist     bool       // whether listed is set
	purge      bool
	tick       bool
	wake       bool      // flush the engine, because of its deadline or the applier's progress
	departure  departure // requested departure; zero if none
	work       core.Work // zero if unchanged
	fence      bool
	stop       bool

	deferredTicks int // ticks of a leader on an overloaded node; they do not start a loop
}

// peerEvent is an event on a bond, or the exit of a peer's process.
type peerEvent struct {
	kind    peerEventKind
	closed  bool // for peerDown
	bond    *bond.Bond
	msg     wire.Message  // for peerMessage
	process incarnationID // for peerExited, which has no bond
}

type peerEventKind uint8

const (
	peerMessage peerEventKind = iota
	peerUp
	peerDown
	peerExited
)

func (b *batch) empty() bool {
	return len(b.peers)+len(b.calls)+len(b.cancels)+len(b.reads)+len(b.snapshots)+len(b.requests) == 0 &&
		b.persisted == 0 && b.persistErr == nil && b.disk == nil && !b.purge &&
		!b.relist && !b.tick && !b.wake && b.departure == 0 && b.work == 0 && !b.fence && !b.stop
}

// deferHeartbeat stores a heartbeat for the engine and replaces the previous heartbeat from the same bond.
func (b *batch) deferHeartbeat(ev peerEvent) {
	for i := range b.heartbeats {
		if b.heartbeats[i].bond == ev.bond {
			b.heartbeats[i] = ev
			return
		}
	}
	b.heartbeats = append(b.heartbeats, ev)
}

// reset empties the batch. It keeps the slices for reuse unless a burst has made them large.
func (b *batch) reset() {
	b.peers = recycle(b.peers)
	b.heartbeats = recycle(b.heartbeats)
	b.calls = recycle(b.calls)
	b.cancels = recycle(b.cancels)
	b.reads = recycle(b.reads)
	b.snapshots = recycle(b.snapshots)
	b.requests = recycle(b.requests)
	b.listed, b.relist, b.deferredTicks = nil, false, 0
	b.persisted, b.persistErr, b.disk, b.purge = 0, nil, nil, false
	b.tick, b.wake, b.departure, b.work, b.fence, b.stop = false, false, 0, 0, false, false
}

// maxRecycledCap is the largest capacity of a slice that is kept for reuse.
const maxRecycledCap = 4096

func recycle[T any](s []T) []T {
	if cap(s) > maxRecycledCap {
		return nil
	}
	clear(s)
	return s[:0]
}
