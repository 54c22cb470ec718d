package calls

import (
	"github.com/mosaik-go/mosaik/groups/internal/clock"
	"github.com/mosaik-go/mosaik/groups/internal/member"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/id"
)

// Bounds of what a leader holds for others.
const (
	queueBytesMost = 64 << 20 // calls that wait for a place in an entry; more are dropped, and asked for when there is room
	earlyMost      = 256      // forwards that came before the leader knew its own log
)

// Queue is the calls that a leader has and its log does not, in the order in which they go there. It knows the end of
// the log, so that each call is taken once.
type Queue struct {
	*Env
	Fresh bool // the end of the log was not looked at yet
	End

	runs  []Waiting         // oldest first
	bytes int               // of runs
	lasts map[uint64]uint64 // by session: the number of the last call in runs
	early []Early
}

// End is what the log holds: the calls of each session, the index of the last command, and its time.
type End struct {
	Calls *member.Sessions
	Last  Index
	Time  clock.Time
}

// Waiting is calls that wait for a place in the log.
type Waiting struct {
	Run
	From id.PeerID // whose calls they are
	Ack  bool      // it wants to know where they are in the log
}

// Early is a message that came before the end of the log was known.
type Early struct {
	From    id.PeerID
	Message *wire.Forward
}

// size is what the run counts in the queue.
func (x *Run) size() (n int) {
	for i := range x.Items {
		n += len(x.Items[i].Payload) + RunOverhead
	}
	return n
}

// Reset empties the queue, for a log that ends like this. It returns what came before that was known.
func (q *Queue) Reset(end End) []Early {
	early := q.early
	*q = Queue{Env: q.Env, End: end, lasts: make(map[uint64]uint64)}
	return early
}

// LastOf returns the number of the session's last call, counting what waits.
func (q *Queue) LastOf(session uint64) uint64 {
	if n, ok := q.lasts[session]; ok {
		return n
	}
	if q.Calls == nil {
		return 0
	}
	return q.Calls.Calls(session)
}

// Take takes the calls of another member that follow on those that are here.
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
		if q.bytes <= queueBytesMost/2 { // else there may be no room again: the sender asks until there is
			q.Of.Send(from, &wire.Expect{HistoryID: q.Of.HistoryID(), Next: have + 1, Attempt: m.Attempt})
		}
		return
	}
	if skip := have + 1 - m.First; skip < uint64(len(m.Items)) {
		q.Add(Waiting{Run{m.Session, have + 1, m.Items[skip:]}, from, m.Ack})
	}
}

// Add puts calls in line. Their numbers follow on what the line and the log hold. It reports whether they were taken.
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

// Entry returns the next entry for the log, of the given time: as many runs as fit, and then so many calls of the one
// after them.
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

// Logged removes what Entry returned, since the log has it now. tell is called with each run, and the user index of its
// first command.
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

// book counts a run that is in the log now.
func (q *Queue) book(x *Waiting, tell func(*Waiting, Index)) {
	at := q.Last + 1
	for i := range x.Items {
		if n := x.First + uint64(i); !q.Calls.Accept(x.Session, n) {
			TakeAnyway(q.Calls, x.Session, n) // only with a flaw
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

func (q *Queue) Idle() bool { return !q.Fresh && len(q.runs) == 0 && len(q.early) == 0 }

// Empty reports whether nothing waits for a place in the log.
func (q *Queue) Empty() bool { return len(q.runs) == 0 }

// TakeAnyway takes a call in whatever came before it, unless it is there already.
func TakeAnyway(s *member.Sessions, session, number uint64) {
	for n := s.Calls(session) + 1; n <= number; n++ {
		s.Accept(session, n)
	}
}
