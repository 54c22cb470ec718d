package calls

import (
	"cmp"
	"encoding/binary"
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/id"
)

// A strong read needs a commit index that is at least as recent as the start of the read, from a member that was still
// the leader at that time. The leader confirms its leadership with a round of heartbeats to a quorum (ReadIndex;
// Ongaro, Consensus: Bridging Theory and Practice, §6.4). It first waits until an entry of the current term is committed,
// because until then it does not know what earlier leaders committed. One round serves all waiting reads, and rounds
// are never reused.

// Reads tracks this member's strong reads and, on the leader, the read requests of all members.
type Reads struct {
	*Env

	waiting     []*Read       // reads for which no index was requested yet
	requested   []*readBatch  // requests in flight, oldest first
	requestedAt time.Duration // time at which the last request was sent
	path        Path          // path on which it was sent
	lastID      uint64        // ID of the last request

	// The following fields are used on the leader.
	queue   []readWaiter // requests waiting for the next round
	round   []readWaiter // requests of the round in flight
	context uint64       // identifies that round
	Rounds  uint64       // rounds started since this member became the leader
}

// NewReads returns the Reads of a member. Request IDs up to last belong to an earlier run of the member and are not
// reused.
func NewReads(env *Env, last uint64) Reads { return Reads{Env: env, lastID: last} }

// readBatch holds reads that share one request.
type readBatch struct {
	id    uint64 // request ID
	reads []*Read
	since time.Duration // start time of the oldest read
}

type readWaiter struct {
	from id.PeerID
	id   uint64
}

// maxReadWaiters limits the requests queued on a leader. Further requests are dropped, and members retry them.
const maxReadWaiters = 1 << 16

// RequeueConfirmed restarts the confirmed reads whose results the driver has not received yet.
func (q *Reads) RequeueConfirmed() {
	out := q.Engine.Out()
	out.Reads = slices.DeleteFunc(out.Reads, func(x ReadReady) bool {
		if x.OK {
			q.waiting = append(q.waiting, x.Read)
		}
		return x.OK
	})
}

// LeaveHistory makes all reads wait for the next history.
func (q *Reads) LeaveHistory() {
	for _, g := range q.requested {
		q.waiting = append(q.waiting, g.reads...)
	}
	*q = Reads{Env: q.Env, waiting: q.waiting, lastID: q.lastID}
}

// Idle reports whether no reads are pending.
func (q *Reads) Idle() bool {
	return len(q.waiting) == 0 && len(q.requested) == 0 && len(q.queue) == 0 && len(q.round) == 0
}

// DropRound drops the requests that this member received as the leader. Their senders retry with the next leader.
func (q *Reads) DropRound() { q.queue, q.round = nil, nil }

// Flush sends one request to the leader for all reads that were added since the last call. If the path has changed, it
// resends the last request.
func (q *Reads) Flush(leader id.PeerID, at Path) {
	if len(q.waiting) > 0 {
		q.lastID++
		q.requested = append(q.requested, &readBatch{id: q.lastID, reads: q.waiting, since: q.waiting[0].since})
		q.waiting = nil
		q.request(leader, at)
	} else if len(q.requested) > 0 && q.path != at {
		q.request(leader, at)
	}
}

// request sends the request for the last batch. Its response also serves all earlier batches, so their requests are
// never resent.
func (q *Reads) request(leader id.PeerID, at Path) {
	q.requestedAt, q.path = q.Engine.Now(), at
	last := q.requested[len(q.requested)-1].id
	if leader == q.Self {
		q.queue = append(q.queue, readWaiter{leader, last})
		return
	}
	q.Engine.Send(leader, &wire.Read{HistoryID: q.Engine.HistoryID(), ID: last})
}

// Enqueue queues another member's request on the leader.
func (q *Reads) Enqueue(from id.PeerID, id uint64) {
	if len(q.queue) < maxReadWaiters {
		q.queue = append(q.queue, readWaiter{from, id})
	}
}

// StartRound starts a round and returns its context, or nil if a round is in flight. The raft library repeats the round
// with each heartbeat until a quorum has responded.
func (q *Reads) StartRound(voters int) []byte {
	if len(q.round) > 0 {
		if voters > 1 {
			return nil
		}
		q.queue = append(q.queue, q.round...) // the voters that could have confirmed the round were removed
	}
	q.round, q.queue = q.queue, nil
	if voters > 1 {
		q.Rounds++ // a single voter confirms itself without a round
	}
	q.context++
	return binary.BigEndian.AppendUint64(nil, q.context)
}

// Confirmed finishes the round with the given context and responds to its requests.
func (q *Reads) Confirmed(context []byte, index, offset uint64) {
	if len(context) == 8 && binary.BigEndian.Uint64(context) == q.context {
		round := q.round
		q.round = nil
		q.respond(round, index, offset)
	}
}

func (q *Reads) respond(round []readWaiter, index, offset uint64) {
	for _, w := range round {
		if w.from == q.Self {
			q.OnResponse(w.id, offset+index)
		} else {
			q.Engine.Send(w.from, &wire.ReadIndex{HistoryID: q.Engine.HistoryID(), ID: w.id, Index: index})
		}
	}
}

// OnResponse handles a leader's response: the reads can be served once index is applied locally. Whichever leader sent
// the response did so after this request and all earlier requests, so it serves them all.
func (q *Reads) OnResponse(n, index uint64) {
	i, ok := slices.BinarySearchFunc(q.requested, n, func(g *readBatch, n uint64) int { return cmp.Compare(g.id, n) })
	if !ok {
		return
	}
	for _, g := range q.requested[:i+1] {
		for _, x := range g.reads {
			q.deliver(ReadReady{Read: x, OK: true, RaftIndex: index})
		}
	}
	q.requested = slices.Delete(q.requested, 0, i+1)
}

// Postpone makes the timeout of the waiting reads start no earlier than since.
func (q *Reads) Postpone(since time.Duration) {
	for _, x := range q.waiting {
		x.since = max(x.since, since)
	}
}

// Tick fails the reads that have timed out, and resends the last request in case it or its response was lost.
func (q *Reads) Tick(leader id.PeerID) {
	q.requested = slices.DeleteFunc(q.requested, func(g *readBatch) bool {
		expired := q.Engine.Now()-g.since >= q.Patience
		if expired {
			q.fail(g.reads)
		}
		return expired
	})
	if len(q.requested) > 0 && q.Engine.Now()-q.requestedAt >= 2*q.Heartbeat && !leader.IsZero() && leader != q.Self {
		q.request(leader, q.path)
	}
	q.waiting = slices.DeleteFunc(q.waiting, func(x *Read) bool {
		expired := q.Engine.Now()-x.since >= q.Patience
		if expired {
			q.fail([]*Read{x})
		}
		return expired
	})
}

func (q *Reads) fail(reads []*Read) {
	for _, x := range reads {
		q.deliver(ReadReady{Read: x})
	}
}

// Fail fails all reads.
func (q *Reads) Fail() {
	for _, g := range q.requested {
		q.fail(g.reads)
	}
	q.fail(q.waiting)
	q.requested, q.waiting = nil, nil
}

func (q *Reads) deliver(x ReadReady) {
	out := q.Engine.Out()
	out.Reads = append(out.Reads, x)
}

// Add adds a read.
func (q *Reads) Add(x *Read) {
	x.since = q.Engine.Now()
	q.waiting = append(q.waiting, x)
}

// HasRequests reports whether any requests are queued or in the current round.
func (q *Reads) HasRequests() bool { return len(q.queue)+len(q.round) > 0 }

// RoundInFlight reports whether a round is in flight.
func (q *Reads) RoundInFlight() bool { return len(q.round) > 0 }

// RespondAll responds to all queued requests without a round.
func (q *Reads) RespondAll(index, offset uint64) {
	q.respond(q.queue, index, offset)
	q.queue = nil
}
