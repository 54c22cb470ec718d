package calls

import (
	"github.com/mosaik-go/mosaik/groups/internal/clock"
	"github.com/mosaik-go/mosaik/groups/internal/member"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/id"
)

// Limits on what a leader buffers for other members.
const (
	queueBytesMost = 64 << 20 // further calls are dropped, and requested again when there is room
	earlyMost      = 256      // forwards that arrive before the leader has scanned its log
)

// Queue holds, in order, the calls that a leader has accepted but not yet appended to its log. It tracks the tail of
// the log, so that each call is accepted only once.
type Queue struct {
	*Env
	Fresh bool // whether Tail is still unknown; cleared by Reset
	End

	runs  []Waiting         // oldest first
	bytes int               // total size of runs
	lasts map[uint64]uint64 // sequence number of each session's last call in runs
	early []Early
}

// Tail describes the end of the log: the last call of each session, and the index and time of the last command.
type End struct {
	Calls *member.Sessions
	Last  Index
	Time  clock.Time
}

// QueuedRun is a run that is waiting to be appended to the log.
type Waiting struct {
	Run
	From id.PeerID // member that made the calls
	Ack  bool      // whether that member needs an acknowledgment with their user index
}

// DeferredForward is a message that arrived before the tail of the log was known.
type Early struct {
	From    id.PeerID
	Message *wire.Forward
}

// size returns the number of bytes that the run counts for in the queue.
func (x *Run) size() (n int) {
	for i := range x.Items {
		n += len(x.Items[i].Payload) + RunOverhead
	}
	return n
}

// Reset empties the queue and sets the tail of the log. It returns the messages that arrived before the tail was known.
func (q *Queue) Reset(end End) []Early {
	early := q.early
	*q = Queue{Env: q.Env, End: end, lasts: make(map[uint64]uint64)}
	return early
}

// LastOf returns the sequence number of a session's last call, in the log or in the queue.
func (q *Queue) LastOf(session uint64) uint64 {
	if n, ok := q.lasts[session]; ok {
		return n
	}
	if q.Calls == nil {
		return 0
	}
	return q.Calls.Calls(session)
}

// Accept queues the forwarded calls that continue their session. It skips duplicates, and asks the sender to resend
// after a gap.
func (q *Queue) Take(from id.PeerID, m *wire.Forward) {
	if q.Fresh {
		if len(q.early) < earlyMost {
			q.early = append(q.early, Early{from, m})
		}
		return
	}
	have := q.LastOf(m.Session)
	if (q.TakeAgain || q.TakeGaps && m.First > have) && len(m.Items) > 0 {
		have = m.First - 1
	}
	if m.First > have+1 {
		if q.bytes <= queueBytesMost/2 { // otherwise there may be no room yet; the sender keeps probing
			q.Of.Send(from, &wire.Expect{HistoryID: q.Of.HistoryID(), Next: have + 1, Attempt: m.Attempt})
		}
		return
	}
	if skip := have + 1 - m.First; skip < uint64(len(m.Items)) {
		q.Add(Waiting{Run{m.Session, have + 1, m.Items[skip:]}, from, m.Ack})
	}
}

// Add queues a run, whose sequence numbers must continue the log and the queue. It returns false if the queue is full.
func (q *Queue) Add(x Waiting) bool {
	size := x.size()
	if q.bytes+size > queueBytesMost {
		return false
	}
	q.bytes += size
	q.lasts[x.Session] = x.Last()
	q.runs = append(q.runs, x)
	return true
}

// NextEntry encodes the next log entry with the given time. It returns the number of complete runs in the entry, and
// the number of calls that it includes from the following run.
func (q *Queue) Entry(at clock.Time) (data []byte, runs, calls int) {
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
func (q *Queue) Logged(at clock.Time, runs, calls int, tell func(*Waiting, Index)) {
	q.Time = max(q.Time, at-at%clock.Resolution)
	for i := range q.runs[:runs] {
		q.book(&q.runs[i], tell)
	}
	if calls > 0 {
		rest := &q.runs[runs]
		part := *rest
		part.Items = part.Items[:calls]
		q.book(&part, tell)
		rest.Items = rest.Items[calls:]
		rest.First += uint64(calls)
	}
	n := copy(q.runs, q.runs[runs:])
	clear(q.runs[n:])
	q.runs = q.runs[:n]
}

// advanceTail accounts for a run that was appended to the log.
func (q *Queue) book(x *Waiting, tell func(*Waiting, Index)) {
	at := q.Last + 1
	for i := range x.Items {
		if n := x.First + uint64(i); !q.Calls.Accept(x.Session, n) {
			TakeAnyway(q.Calls, x.Session, n) // only with an injected bug
		}
		if t := x.Items[i].Trace; t != nil {
			t.Index = q.Last + 1
		}
		q.Last += Index(x.Items[i].Count)
		q.bytes -= len(x.Items[i].Payload) + RunOverhead
	}
	if q.lasts[x.Session] <= x.Last() {
		delete(q.lasts, x.Session)
	}
	tell(x, at)
}

// Idle reports whether the queue has no pending work.
func (q *Queue) Idle() bool { return !q.Fresh && len(q.runs) == 0 && len(q.early) == 0 }

// Empty reports whether no calls are waiting to be appended.
func (q *Queue) Empty() bool { return len(q.runs) == 0 }

// ForceAccept records a call in the session table even if earlier calls are missing. It ignores duplicates.
func TakeAnyway(s *member.Sessions, session, number uint64) {
	for n := s.Calls(session) + 1; n <= number; n++ {
		s.Accept(session, n)
	}
}
