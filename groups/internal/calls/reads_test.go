package calls

import (
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/id"
)

// newReads returns the Reads of a fake member that has bonds to the given peers.
func newReads(peers ...id.PeerID) (*Reads, *fakeMember) {
	env, m := newEnv(peers...)
	q := NewReads(env, 0)
	return &q, m
}

// Reads that wait together share one request, and its response serves all of them.
func TestReadsShareRequest(t *testing.T) {
	t.Parallel()
	leader := id.PeerID{2}
	q, m := newReads(leader)
	q.waiting = []*Read{{}, {}, {}}
	q.Flush(leader, Path{})
	if len(m.sent) != 1 {
		t.Fatalf("%d requests, want 1", len(m.sent))
	}
	q.OnResponse(m.sent[0].Message.(*wire.Read).ID, 7)
	if len(m.out.Reads) != 3 || !m.out.Reads[0].OK || m.out.Reads[0].RaftIndex != 7 {
		t.Fatalf("results %+v, want three at 7", m.out.Reads)
	}
}

// A request that arrives during a round waits for the next round, because the current round may have started before the
// read.
func TestReadDuringARoundWaits(t *testing.T) {
	t.Parallel()
	a, b := id.PeerID{2}, id.PeerID{3}
	q, m := newReads(a, b)
	q.Enqueue(a, 1)
	first := q.StartRound(3)
	q.Enqueue(b, 2)
	if q.StartRound(3) != nil {
		t.Fatal("a second round started during the first")
	}
	q.Confirmed(first, 5, 0)
	if len(m.sent) != 1 || m.sent[0].To != a {
		t.Fatalf("responses %v, want one to the first peer", m.sent)
	}
	q.Confirmed(q.StartRound(3), 6, 0)
	if len(m.sent) != 2 || m.sent[1].To != b {
		t.Fatalf("responses %v, want one more to the second peer", m.sent)
	}
}

// Without a leader, a read fails after Patience and not earlier.
func TestReadTimesOut(t *testing.T) {
	t.Parallel()
	q, m := newReads()
	q.waiting = []*Read{{}}
	for m.now < q.Patience {
		q.Tick(id.PeerID{})
		if len(m.out.Reads) > 0 {
			t.Fatalf("failed after %v", m.now)
		}
		m.now += time.Second
	}
	q.Tick(id.PeerID{})
	if len(m.out.Reads) != 1 || m.out.Reads[0].OK {
		t.Fatalf("results %+v, want one failure", m.out.Reads)
	}
}

// A response also serves all earlier requests, so one request is enough after a path change or a timeout.
func TestLastRequestServesEarlierReads(t *testing.T) {
	t.Parallel()
	leader := id.PeerID{2}
	q, m := newReads(leader)
	for range 100 {
		q.waiting = []*Read{{}}
		q.Flush(leader, Path{Bond: 1})
	}
	requests := func() int {
		n := len(m.sent)
		m.sent = nil
		return n
	}
	if n := requests(); n != 100 {
		t.Fatalf("%d requests, want 100", n)
	}
	q.Flush(leader, Path{Bond: 1})
	if n := requests(); n != 0 {
		t.Errorf("%d more requests on the same path", n)
	}
	q.Flush(leader, Path{Bond: 2})
	if n := requests(); n != 1 {
		t.Errorf("%d requests on a new path, want 1", n)
	}
	m.now += 2 * q.Heartbeat
	q.Tick(leader)
	q.Tick(leader)
	if len(m.sent) != 1 {
		t.Fatalf("%d requests after a timeout, want 1", len(m.sent))
	}
	q.OnResponse(m.sent[0].Message.(*wire.Read).ID, 7)
	if len(m.out.Reads) != 100 || len(q.requested) != 0 {
		t.Errorf("%d reads were served, and %d batches are waiting", len(m.out.Reads), len(q.requested))
	}
}

// The last remaining voter restarts a round that is waiting for removed voters, even if no new read arrives. A late
// response to the old round does not confirm later reads.
func TestReadRoundOutlivesVoters(t *testing.T) {
	t.Parallel()
	a, b := id.PeerID{2}, id.PeerID{3}
	q, m := newReads(a, b)
	q.Enqueue(a, 1)
	first := q.StartRound(2)
	q.Enqueue(b, 2)
	second := q.StartRound(1)
	if second == nil {
		t.Fatal("no new round")
	}
	q.Confirmed(first, 5, 0)
	if len(m.sent) != 0 {
		t.Fatalf("the response to the first round finished the second: %+v", m.sent)
	}
	q.Confirmed(second, 6, 0)
	if len(m.sent) != 2 {
		t.Fatalf("responses %+v, want one to each peer", m.sent)
	}
}
