package host

import (
	"sync"

	"github.com/mosaik-go/mosaik/groups/internal/bond"
	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/internal/transfer"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/id"
)

// unreadMax is how many bytes of one peer's messages wait in a mailbox before the reader of its link does.
const unreadMax = 4 << 20

// mailbox is what waits for the engine. The loop takes all of it at once and hands it to the engine before it asks what
// follows, so whatever came in together is answered together.
//
// It is bounded: calls by the window, messages by a budget of bytes per peer at which the peer's reader waits, reads and
// cancellations by the number of callers that wait, the rest is a flag each.
//
// Group.mu guards all of it, and is held while a method is called.
type mailbox struct {
	in     batch  // what came in since the loop last took something
	window window // calls that are under way, and those that wait to be let in

	unread  map[*bond.Bond]int // bytes of the messages in the batch, by the bond that they came over
	readers int                // readers of links that wait for room
	room    sync.Cond          // signalled when they may look again

	looping bool // a goroutine is the loop, or has been asked to be
	closed  bool // the engine is not called any more: nothing is taken in
}

// init makes the mailbox ready for use.
func (m *mailbox) init(mu sync.Locker, maxCalls, maxBytes int) {
	m.room.L = mu
	m.unread = make(map[*bond.Bond]int)
	m.window = window{maxCalls: maxCalls, maxBytes: maxBytes}
}

// claim makes the caller's side responsible for a loop. It returns false if there is one already, and if the engine is
// not called any more.
func (m *mailbox) claim() bool {
	if m.looping || m.closed {
		return false
	}
	m.looping = true
	return true
}

// take exchanges what waits for the empty batch, and lets readers go on. If nothing waits it returns false, and the
// caller is the loop no more.
func (m *mailbox) take(b *batch) bool {
	if m.closed || m.in.empty() {
		m.looping = false
		return false
	}
	m.in, *b = *b, m.in
	if len(m.unread) > 0 {
		clear(m.unread)
	}
	if m.readers > 0 {
		m.room.Broadcast()
	}
	return true
}

// submit takes in a call, or puts it in line and returns false.
func (m *mailbox) submit(c *Call) bool {
	if !m.window.admit(c) {
		return false
	}
	m.in.calls = append(m.in.calls, c)
	return true
}

// letIn takes in calls from the line, as far as the window allows. It returns false if there are none.
func (m *mailbox) letIn() bool {
	before := len(m.in.calls)
	m.in.calls = m.window.advance(m.in.calls)
	return len(m.in.calls) > before
}

// receive takes in messages of size bytes that came over a bond. While too much from there is unread it waits. It returns
// false if nothing is taken in any more.
func (m *mailbox) receive(b *bond.Bond, msgs []wire.Message, size int) bool {
	for m.unread[b] >= unreadMax && !m.closed {
		m.readers++
		m.room.Wait()
		m.readers--
	}
	if m.closed {
		return false
	}
	m.unread[b] += size
	for _, x := range msgs {
		m.in.peers = append(m.in.peers, peerEvent{kind: peerMessage, bond: b, msg: x})
	}
	return true
}

// close has nothing taken in any more, and lets readers go on. Calls stay until end.
func (m *mailbox) close() {
	m.closed = true
	m.room.Broadcast()
}

// end closes the mailbox and returns the calls in it: those that the engine has not been given, those in the window,
// which may include the former, and those in line.
func (m *mailbox) end() (unsent, held, line []*Call) {
	m.close()
	unsent, m.in.calls = m.in.calls, nil
	held, line = m.window.drain()
	return unsent, held, line
}

// batch is what the engine is told of in one round of the loop.
type batch struct {
	peers   []peerEvent // in the order in which they happened
	beats   []peerEvent // heartbeats that can wait for anything else, the last of each bond; they wake no loop
	calls   []*Call
	cancels []*Call
	reads   []*Read
	bulk    []transfer.Event
	asks    []*core.Request
	listed  []id.PeerID
	relist  bool   // listed is to be taken over
	stored  uint64 // batches of the log up to here are safe, if it is not zero
	failed  error  // why later ones will not be
	tick    bool
	wake    bool // the engine is to be flushed: it should hear of progress of the applier now, or has asked for it
	part    parting
	fence   bool
	stop    bool
}

// peerEvent is something that a bond reports, or the end of a peer's process.
type peerEvent struct {
	kind   peerEventKind
	closed bool // for peerDown
	bond   *bond.Bond
	msg    wire.Message // for peerMessage
	ended  lifeOf       // for peerEnded, which has no bond
}

type peerEventKind uint8

const (
	peerMessage peerEventKind = iota
	peerUp
	peerDown
	peerEnded
)

func (b *batch) empty() bool {
	return len(b.peers) == 0 && len(b.calls) == 0 && len(b.cancels) == 0 && len(b.reads) == 0 && len(b.bulk) == 0 &&
		len(b.asks) == 0 && b.stored == 0 && b.failed == nil &&
		!b.relist && !b.tick && !b.wake && b.part == 0 && !b.fence && !b.stop
}

// keepBeat keeps a heartbeat for the engine in place of the last one from that bond.
func (b *batch) keepBeat(ev peerEvent) {
	for i := range b.beats {
		if b.beats[i].bond == ev.bond {
			b.beats[i] = ev
			return
		}
	}
	b.beats = append(b.beats, ev)
}

// reset empties the batch and keeps its slices, unless a burst has made them large.
func (b *batch) reset() {
	b.peers = recycle(b.peers)
	b.beats = recycle(b.beats)
	b.calls = recycle(b.calls)
	b.cancels = recycle(b.cancels)
	b.reads = recycle(b.reads)
	b.bulk = recycle(b.bulk)
	b.asks = recycle(b.asks)
	b.listed, b.relist = nil, false
	b.stored, b.failed = 0, nil
	b.tick, b.wake, b.part, b.fence, b.stop = false, false, 0, false, false
}

// keepSlots is the largest slice that is kept to be used again.
const keepSlots = 4096

func recycle[T any](s []T) []T {
	if cap(s) > keepSlots {
		return nil
	}
	clear(s)
	return s[:0]
}
