package host

import (
	"slices"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/mosaik-go/mosaik/groups/internal/bond"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/internal/policy/memory"
)

// newTestMailbox returns a mailbox with a window of maxCalls calls, and the mutex that guards it.
func newTestMailbox(maxCalls int) (*mailbox, *sync.Mutex) {
	m, mu := new(mailbox), new(sync.Mutex)
	m.init(mu, maxCalls, 1<<20)
	return m, mu
}

// A single loop drains all events in order until the mailbox is empty.
func TestMailboxDrainsAllEvents(t *testing.T) {
	t.Parallel()
	m, _ := newTestMailbox(8)
	if !m.claim() || m.claim() {
		t.Fatal("claim must succeed exactly once")
	}
	calls := []*Call{newTestCall("a"), newTestCall("b"), newTestCall("c")}
	for _, c := range calls {
		if !m.submit(c) {
			t.Fatal("a call was queued although the window has room")
		}
	}
	var b batch
	if !m.drain(&b) || !slices.Equal(b.calls, calls) {
		t.Errorf("drained %d calls, want 3 in order", len(b.calls))
	}
	m.in.tick = true // while the loop processes the batch
	if m.claim() {
		t.Error("a second loop was started")
	}
	b.reset()
	if !m.drain(&b) || !b.tick || len(b.calls) != 0 {
		t.Errorf("the second batch has %d calls, tick %v", len(b.calls), b.tick)
	}
	b.reset()
	m.in.deferHeartbeat(peerEvent{bond: new(bond.Bond)}) // does not keep the loop running
	if m.drain(&b) || !m.claim() {
		t.Error("the loop did not exit after the last batch")
	}
}

// Calls beyond the window are queued, and are admitted in order as earlier calls are released.
func TestMailboxQueuesCallsBeyondWindow(t *testing.T) {
	t.Parallel()
	m, _ := newTestMailbox(2)
	calls := []*Call{newTestCall("a"), newTestCall("b"), newTestCall("c"), newTestCall("d")}
	for i, c := range calls {
		if in := m.submit(c); in != (i < 2) {
			t.Errorf("call %d: admitted %v", i, in)
		}
	}
	if m.admitQueued() {
		t.Error("a call was admitted to a full window")
	}
	for _, c := range calls[:2] {
		m.window.release(c)
		if !m.admitQueued() {
			t.Error("no call was admitted")
		}
	}
	if !slices.Equal(m.in.calls, calls) {
		t.Errorf("%d calls, want all four in order", len(m.in.calls))
	}
}

// The reader of a link blocks while too many of its messages are unread, until the loop drains them.
func TestMailboxBlocksReaders(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m, mu := newTestMailbox(1)
		peer, other := new(bond.Bond), new(bond.Bond)
		var wg sync.WaitGroup
		receive := func(from *bond.Bond) {
			wg.Go(func() {
				mu.Lock()
				defer mu.Unlock()
				m.receive(from, []wire.Message{nil}, maxUnreadBytes)
			})
			synctest.Wait()
		}
		for _, from := range []*bond.Bond{peer, peer, other} {
			receive(from)
		}
		var b batch
		mu.Lock()
		m.drain(&b)
		if len(b.peers) != 2 || b.peers[0].bond != peer || b.peers[1].bond != other {
			t.Errorf("drained %d messages, want one from each peer", len(b.peers))
		}
		mu.Unlock()
		wg.Wait()
		if len(m.in.peers) != 1 {
			t.Errorf("%d messages are waiting, want the first peer's second message", len(m.in.peers))
		}
	})
}

// Closing a mailbox returns its calls by category and unblocks the readers. A closed mailbox accepts no events.
func TestMailboxCloses(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m, mu := newTestMailbox(2)
		drained, admitted, waiting := newTestCall("drained"), newTestCall("admitted"), newTestCall("queued")
		m.submit(drained)
		var b batch
		m.drain(&b)
		m.submit(admitted)
		m.submit(waiting)

		peer := new(bond.Bond)
		receive := func() bool {
			mu.Lock()
			defer mu.Unlock()
			return m.receive(peer, []wire.Message{nil}, maxUnreadBytes)
		}
		if !receive() {
			t.Error("the first message was rejected")
		}
		late := make(chan bool, 1)
		go func() { late <- receive() }()
		synctest.Wait()
		if m.readers != 1 {
			t.Fatal("the reader does not wait for room")
		}

		mu.Lock()
		unsent, inFlight, queued := m.closeAndDrain()
		mu.Unlock()
		if <-late {
			t.Error("a message was accepted after close")
		}
		if !slices.Equal(unsent, []*Call{admitted}) || len(inFlight) != 2 || !slices.Contains(inFlight, drained) || !slices.Equal(queued, []*Call{waiting}) {
			t.Errorf("%d calls unsent, %d in the window, %d queued; want 1, 2 and 1", len(unsent), len(inFlight), len(queued))
		}
		if m.claim() || m.drain(&b) {
			t.Error("a closed mailbox has a loop")
		}
	})
}

// A batch releases the memory of a burst, and keeps only the latest heartbeat of each bond.
func TestBatchIsBounded(t *testing.T) {
	t.Parallel()
	var b batch
	one, two := new(bond.Bond), new(bond.Bond)
	for range maxRecycledCap + 1 {
		b.peers = append(b.peers, peerEvent{})
		b.deferHeartbeat(peerEvent{bond: one})
		b.deferHeartbeat(peerEvent{bond: two, closed: len(b.peers) > maxRecycledCap})
	}
	if len(b.heartbeats) != 2 || !b.heartbeats[1].closed {
		t.Errorf("%d heartbeats are kept, the last is the latest: %v", len(b.heartbeats), b.heartbeats[1].closed)
	}
	b.reset()
	if !b.empty() || len(b.heartbeats) != 0 || cap(b.peers) != 0 || cap(b.heartbeats) == 0 {
		t.Errorf("after the reset: empty %v, room for %d messages and %d heartbeats", b.empty(), cap(b.peers), cap(b.heartbeats))
	}
}

// When the mailboxes of a node are full together, a reader waits until its group has processed the earlier messages.
func TestMailboxesShareALimit(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		pool := memory.Limit{Bytes: 128 << 20}.NewPool(1)
		other, _ := newTestMailbox(1)
		m, mu := newTestMailbox(1)
		other.account, m.account = pool.NewAccount(), pool.NewAccount()
		other.receive(nil, []wire.Message{nil}, 5<<20)
		go func() {
			mu.Lock()
			defer mu.Unlock()
			m.receive(nil, []wire.Message{nil}, 1<<20)
			m.receive(nil, []wire.Message{nil}, 1<<20)
		}()
		for i, want := range []int{1, 0, 1} {
			synctest.Wait()
			var b batch
			mu.Lock()
			m.drain(&b)
			mu.Unlock()
			if len(b.peers) != want {
				t.Errorf("batch %d has %d messages, want %d", i, len(b.peers), want)
			}
		}
		other.close()
		if m.account.Full() {
			t.Error("a closed mailbox still counts")
		}
	})
}
