package calls

import (
	"cmp"
	"encoding/binary"
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/id"
)

// A strong read needs an index that was committed when the read began, or later, from a leader that was still the leader
// then. The leader makes sure by hearing from a majority (ReadIndex; Ongaro, Consensus: Bridging Theory and Practice,
// §6.4), and only once an entry of its own term is committed, since before that it does not know what its predecessors
// committed. One round serves all reads that wait; rounds are never reused.

// Reads are this member's own strong reads and, on a leader, those of all members that wait here.
type Reads struct {
	*Env

	waiting []*Read       // not asked for yet
	asked   []*readGroup  // oldest first
	askedAt time.Duration // when the last of them was asked for
	path    Path          // on which
	lastID  uint64

	// On a leader.
	queue   []readWaiter
	round   []readWaiter // whose round is under way
	context uint64       // of that round
	Rounds  uint64       // started since this member leads
}

// NewReads returns the reads of a member. Answers to questions with an id up to the given one are for an earlier life of it.
func NewReads(of *Env, last uint64) Reads { return Reads{Env: of, lastID: last} }

// readGroup is reads that share one answer.
type readGroup struct {
	id    uint64 // that the leader is asked with
	reads []*Read
	since time.Duration // of the oldest
}

type readWaiter struct {
	from id.PeerID
	id   uint64
}

// readsMost bounds the waiters on a leader. More are not queued; members ask again.
const readsMost = 1 << 16

// TakeBack has reads asked again whose answers the driver has not heard yet.
func (q *Reads) TakeBack() {
	out := q.Of.Out()
	out.Reads = slices.DeleteFunc(out.Reads, func(x ReadReady) bool {
		if x.OK {
			q.waiting = append(q.waiting, x.Read)
		}
		return x.OK
	})
}

// Leave makes all reads wait for the next history.
func (q *Reads) Leave() {
	for _, g := range q.asked {
		q.waiting = append(q.waiting, g.reads...)
	}
	*q = Reads{Env: q.Env, waiting: q.waiting, lastID: q.lastID}
}

func (q *Reads) Idle() bool {
	return len(q.waiting) == 0 && len(q.asked) == 0 && len(q.queue) == 0 && len(q.round) == 0
}

// DropRound forgets what others asked of this member as leader; they will ask the next one.
func (q *Reads) DropRound() { q.queue, q.round = nil, nil }

// Flush asks the leader for an index, once for all reads that came since the last time. Without a leader they wait.
func (q *Reads) Flush(leader id.PeerID, at Path) {
	if len(q.waiting) > 0 {
		q.lastID++
		q.asked = append(q.asked, &readGroup{id: q.lastID, reads: q.waiting, since: q.waiting[0].since})
		q.waiting = nil
		q.ask(leader, at)
	} else if len(q.asked) > 0 && q.path != at {
		q.ask(leader, at)
	}
}

// ask asks for the last group. The answer serves those before it too, so none of them is asked for twice.
func (q *Reads) ask(leader id.PeerID, at Path) {
	q.askedAt, q.path = q.Of.Now(), at
	last := q.asked[len(q.asked)-1].id
	if leader == q.Self {
		q.queue = append(q.queue, readWaiter{leader, last})
		return
	}
	q.Of.Send(leader, &wire.Read{HistoryID: q.Of.HistoryID(), ID: last})
}

// Enqueue takes the question of another member, on the leader.
func (q *Reads) Enqueue(from id.PeerID, id uint64) {
	if len(q.queue) < readsMost {
		q.queue = append(q.queue, readWaiter{from, id})
	}
}

// Begin starts a round and returns its context, nil while another one is under way. The library repeats it with each
// heartbeat until a majority has answered.
func (q *Reads) Begin(voters int) []byte {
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

// Confirmed ends a round.
func (q *Reads) Confirmed(context []byte, index, offset uint64) {
	if len(context) == 8 && binary.BigEndian.Uint64(context) == q.context {
		round := q.round
		q.round = nil
		q.answer(round, index, offset)
	}
}

func (q *Reads) answer(round []readWaiter, index, offset uint64) {
	for _, w := range round {
		if w.from == q.Self {
			q.Answered(w.id, offset+index)
		} else {
			q.Of.Send(w.from, &wire.ReadIndex{HistoryID: q.Of.HistoryID(), ID: w.id, Index: index})
		}
	}
}

// Answered takes a leader's answer: the reads are served once index is applied here. Whichever leader gives it, it was
// given after the question, and after those before, so it serves them all.
func (q *Reads) Answered(n, index uint64) {
	i, is := slices.BinarySearchFunc(q.asked, n, func(g *readGroup, n uint64) int { return cmp.Compare(g.id, n) })
	if !is {
		return
	}
	for _, g := range q.asked[:i+1] {
		for _, x := range g.reads {
			q.answerWith(ReadReady{Read: x, OK: true, RaftIndex: index})
		}
	}
	q.asked = slices.Delete(q.asked, 0, i+1)
}

// Postpone makes the timeout of the waiting reads start no earlier than since.
func (q *Reads) Postpone(since time.Duration) {
	for _, x := range q.waiting {
		x.since = max(x.since, since)
	}
}

// Tick asks again, in case that the last question or its answer was lost, and gives up.
func (q *Reads) Tick(leader id.PeerID) {
	q.asked = slices.DeleteFunc(q.asked, func(g *readGroup) bool {
		late := q.Of.Now()-g.since >= q.Patience
		if late {
			q.refuse(g.reads)
		}
		return late
	})
	if len(q.asked) > 0 && q.Of.Now()-q.askedAt >= 2*q.Heartbeat && !leader.IsZero() && leader != q.Self {
		q.ask(leader, q.path)
	}
	q.waiting = slices.DeleteFunc(q.waiting, func(x *Read) bool {
		late := q.Of.Now()-x.since >= q.Patience
		if late {
			q.refuse([]*Read{x})
		}
		return late
	})
}

func (q *Reads) refuse(reads []*Read) {
	for _, x := range reads {
		q.answerWith(ReadReady{Read: x})
	}
}

// Fail ends all reads.
func (q *Reads) Fail() {
	for _, g := range q.asked {
		q.refuse(g.reads)
	}
	q.refuse(q.waiting)
	q.asked, q.waiting = nil, nil
}

func (q *Reads) answerWith(x ReadReady) {
	out := q.Of.Out()
	out.Reads = append(out.Reads, x)
}

// Add takes a read in.
func (q *Reads) Add(x *Read) {
	x.since = q.Of.Now()
	q.waiting = append(q.waiting, x)
}

// Asked reports whether reads wait for the next round.
func (q *Reads) Asked() bool { return len(q.queue)+len(q.round) > 0 }

// Running reports whether a round is under way.
func (q *Reads) Running() bool { return len(q.round) > 0 }

// AnswerAll answers what waits for the next round without one.
func (q *Reads) AnswerAll(index, offset uint64) {
	q.answer(q.queue, index, offset)
	q.queue = nil
}
