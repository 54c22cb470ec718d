package calls

import (
	"cmp"

	"github.com/mosaik-go/mosaik/groups/internal/clock"
	"github.com/mosaik-go/mosaik/groups/internal/member"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/id"
)

// Limits on what a leader buffers for other members.
const (
	maxQueueBytes       = 64 << 20 // further calls are dropped, and requested again when there is room
	maxDeferredForwards = 256      // forwards that arrive before the leader has scanned its log
)

// Queue holds, in order, the calls that a leader has accepted but not yet appended to its log. It tracks the tail of
// the log, so that each call is accepted only once.
type Queue struct {
	*Env
	TailUnknown bool // whether Tail is still unknown; cleared by Reset
	Tail

	runs     []QueuedRun       // oldest first
	bytes    int               // total size of runs
	lastSeq  map[uint64]uint64 // sequence number of each session's last call in runs
	deferred []DeferredForward
}

// Tail describes the end of the log: the last call of each session, and the index and time of the last command.
type Tail struct {
	Calls *member.Sessions
	Last  Index
	Time  clock.Time
}

// QueuedRun is a run that is waiting to be appended to the log.
type QueuedRun struct {
	Run
	From id.PeerID // member that made the calls
	Ack  bool      // whether that member needs an acknowledgment with their user index
}

// DeferredForward is a message that arrived before the tail of the log was known.
type DeferredForward struct {
	From    id.PeerID
	Message *wire.Forward
}

// size returns the number of bytes that the run counts for in the queue.
func (r *Run) size() (n int) {
	for i := range r.Items {
		n += len(r.Items[i].Payload) + RunOverhead
	}
	return n
}

// capacity returns the size in bytes at which the queue is full.
func (q *Queue) capacity() int { return cmp.Or(q.MaxQueueBytes, maxQueueBytes) }

// Reset empties the queue and sets the tail of the log. It returns the messages that arrived before the tail was known.
func (q *Queue) Reset(tail Tail) []DeferredForward {
	deferred := q.deferred
	*q = Queue{Env: q.Env, Tail: tail, lastSeq: make(map[uint64]uint64)}
	return deferred
}

// LastOf returns the sequence number of a session's last call, in the log or in the queue.
func (q *Queue) LastOf(session uint64) uint64 {
	if n, ok := q.lastSeq[session]; ok {
		return n
	}
	if q.Calls == nil {
		return 0
	}
	return q.Calls.Calls(session)
}

// Accept queues the forwarded calls that continue their session. It skips duplicates, and asks the sender to resend
// after a gap.
func (q *Queue) Accept(from id.PeerID, m *wire.Forward) {
	if q.TailUnknown {
		if len(q.deferred) < maxDeferredForwards {
			q.deferred = append(q.deferred, DeferredForward{from, m})
		}
		return
	}
	have := q.LastOf(m.Session)
	if (q.AcceptDuplicates || (q.AcceptGaps && m.First > have)) && len(m.Items) > 0 {
		have = m.First - 1
	}
	if m.First > have+1 {
		if q.bytes <= q.capacity()/2 { // otherwise there may be no room yet; the sender keeps probing
			q.Engine.Send(from, &wire.Expect{HistoryID: q.Engine.HistoryID(), Next: have + 1, Attempt: m.Attempt})
		}
		return
	}
	if skip := have + 1 - m.First; skip < uint64(len(m.Items)) {
		q.Add(QueuedRun{Run{m.Session, have + 1, m.Items[skip:]}, from, m.Ack})
	}
}

// Add queues a run, whose sequence numbers must continue the log and the queue. It returns false if the queue is full.
func (q *Queue) Add(x QueuedRun) bool {
	size := x.size()
	if q.bytes+size > q.capacity() {
		return false
	}
	q.bytes += size
	q.lastSeq[x.Session] = x.Last()
	q.runs = append(q.runs, x)
	return true
}

// NextEntry encodes the next log entry with the given time. It returns the number of complete runs in the entry, and
// the number of calls that it includes from the following run.
func (q *Queue) NextEntry(at clock.Time) (data []byte, runs, calls int) {
	size := 0
	for ; runs < len(q.runs); runs++ {
		size += RunOverhead
		items := q.runs[runs].Items
		for calls = 0; calls < len(items); calls++ {
			n := len(items[calls].Payload) + RunOverhead/2
			if size+n > q.MaxEntryBytes+2*RunOverhead && size > RunOverhead {
				break
			}
			size += n
		}
		if calls < len(items) {
			break
		}
		calls = 0
	}
	data = make([]byte, 0, size+stampSize)
	if at >= q.Time+clock.Resolution {
		data = AppendStamp(data, at)
	}
	for i := range q.runs[:runs] {
		data = AppendRun(data, &q.runs[i].Run)
	}
	if calls > 0 {
		part := q.runs[runs].Run
		part.Items = part.Items[:calls]
		data = AppendRun(data, &part)
	}
	return data, runs, calls
}

// Appended removes the calls that NextEntry returned, once they are in the log. It calls notify with each run and the
// user index of the run's first command.
func (q *Queue) Appended(at clock.Time, runs, calls int, notify func(*QueuedRun, Index)) {
	q.Time = max(q.Time, at-at%clock.Resolution)
	for i := range q.runs[:runs] {
		q.advanceTail(&q.runs[i], notify)
	}
	if calls > 0 {
		rest := &q.runs[runs]
		part := *rest
		part.Items = part.Items[:calls]
		q.advanceTail(&part, notify)
		rest.Items = rest.Items[calls:]
		rest.First += uint64(calls)
	}
	n := copy(q.runs, q.runs[runs:])
	clear(q.runs[n:])
	q.runs = q.runs[:n]
}

// advanceTail accounts for a run that was appended to the log.
func (q *Queue) advanceTail(x *QueuedRun, notify func(*QueuedRun, Index)) {
	at := q.Last + 1
	for i := range x.Items {
		if n := x.First + uint64(i); !q.Calls.Accept(x.Session, n) {
			ForceAccept(q.Calls, x.Session, n) // only with an injected bug
		}
		if t := x.Items[i].Trace; t != nil {
			t.Index = q.Last + 1
		}
		q.Last += Index(x.Items[i].Count)
		q.bytes -= len(x.Items[i].Payload) + RunOverhead
	}
	if q.lastSeq[x.Session] <= x.Last() {
		delete(q.lastSeq, x.Session)
	}
	notify(x, at)
}

// Runs returns the queued calls, oldest first. The caller must not modify them.
func (q *Queue) Runs() []QueuedRun { return q.runs }

// Idle reports whether the queue has no pending work.
func (q *Queue) Idle() bool { return !q.TailUnknown && len(q.runs) == 0 && len(q.deferred) == 0 }

// Empty reports whether no calls are waiting to be appended.
func (q *Queue) Empty() bool { return len(q.runs) == 0 }

// ForceAccept records a call in the session table even if earlier calls are missing. It ignores duplicates.
func ForceAccept(s *member.Sessions, session, number uint64) {
	for n := s.Calls(session) + 1; n <= number; n++ {
		s.Accept(session, n)
	}
}
