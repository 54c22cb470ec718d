package calls

import (
	"cmp"
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/id"
)

// Session is the calls of this node, in order, numbered from one. The calls before next have been sent to the
// present leader. Whatever happens to leaders, links, memberships and histories, the log takes each number once and in
// order.
//
// A link keeps the order of messages, so a call is sent once on each path to a leader. It can still be lost: the link
// refuses a message while it is full, and a leader drops calls that it has no room for. Then the next message does not
// Follow on what the leader has, and the leader says with an Expect from which call on it needs them again. If there is
// no next message, an empty one asks.
type Session struct {
	*Env
	ID       uint64 // names it in the log
	calls    []ownCall
	room     []ownCall // that calls are part of
	base     uint64    // number of calls[0]
	next     int
	bytes    int  // of calls
	flying   int  // bytes of the calls before next
	detached Load // see Detached
	path     Path // on which the calls before next were sent
	attempt  uint64
	flight   flight
	moved    time.Duration // last progress, or question for it
	types    wire.Types    // that calls are written for; empty: not known yet, if the program has types
}

// ownCall is one call of the session.
type ownCall struct {
	call  *Call // nil once the driver has its outcome
	item  wire.Item
	feed  bool
	sent  bool // at some time, to some leader
	apart bool // and to a history that may have taken it without this member
	since time.Duration
}

// NewSession returns the session of a member, which names it in the log.
func NewSession(of *Env, id uint64) Session { return Session{Env: of, ID: id, base: 1} }

// Detached returns what the session holds of calls whose outcome the driver has.
func (s *Session) Detached() Load { return s.detached }

// Path is what messages to the leader depend on: those that were sent on another path may be lost.
type Path struct{ Member, Leader, Term, Bond uint64 }

const (
	forwardMost  = 256 << 10              // bounds one message of forwarded calls
	progressMost = 500 * time.Millisecond // without progress, after which the leader is asked whether it has the calls
)

// Submit takes a call in, if there is room for it.
func (s *Session) Submit(c *Call) {
	payload := c.Payload
	if c.Types != s.types && s.types != "" {
		if payload = s.rewrite(c, payload); payload == nil {
			s.outdated(c)
			return
		}
	}
	switch {
	case len(payload) > s.MaxEntryBytes:
		s.Refuse(c, FailedTooLarge)
		return
	case len(s.calls) >= s.MaxPendingCalls || s.bytes > 0 && s.bytes+len(payload) > s.MaxPendingBytes:
		s.Refuse(c, FailedOverloaded)
		return
	}
	if len(s.calls) == 0 {
		s.moved = s.Of.Now()
	}
	if len(s.calls) == cap(s.calls) {
		s.makeRoom()
	}
	s.calls = append(s.calls, ownCall{
		call: c, item: wire.Item{Count: uint32(c.Count), Payload: payload, Trace: c.Trace}, feed: c.Feed, since: cmp.Or(c.Since, s.Of.Now()),
	})
	s.bytes += len(payload)
}

// roomKept is the number of calls for which an idle session keeps memory.
const roomKept = 64

// makeRoom lets one more call be appended. Calls leave at the front, so there may be room before them.
func (s *Session) makeRoom() {
	if n := len(s.calls); 2*n > cap(s.room) || n == 0 {
		s.room = make([]ownCall, max(4*n, 4))
	}
	s.calls = s.room[:copy(s.room, s.calls)]
	clear(s.room[len(s.calls):])
}

// Cancel takes back a call that was not sent yet; the caller no longer hears of one that was, and it stays in the
// session.
func (s *Session) Cancel(c *Call) {
	i := slices.IndexFunc(s.calls, func(o ownCall) bool { return o.call == c })
	switch {
	case i < 0:
	case s.calls[i].sent:
		s.fail(&s.calls[i], FailedUnknown)
	default:
		s.drop(i)
		s.Refuse(c, FailedCancelled)
	}
}

// Refuse tells the driver that a call has ended without an effect that is known here.
func (s *Session) Refuse(c *Call, why Failure) {
	out := s.Of.Out()
	out.Failed = append(out.Failed, Failed{Call: c, Reason: why})
}

// fail does the same with a call that stays in the session, if the driver does not have its outcome.
func (s *Session) fail(c *ownCall, why Failure) {
	if c.call != nil {
		s.Refuse(c.call, why)
		s.detach(c)
	}
}

// detach notes that the driver has the outcome of a call. The call stays in the session until the log has it, since the
// calls after it follow on its number.
func (s *Session) detach(c *ownCall) {
	c.call = nil
	s.detached.Calls++
	s.detached.Bytes += len(c.item.Payload)
}

// drop takes a call out that was never sent.
func (s *Session) drop(i int) {
	s.setNext(min(s.next, i))
	s.bytes -= len(s.calls[i].item.Payload)
	s.calls = slices.Delete(s.calls, i, i+1)
}

// rewrite returns the payload of a call that was never sent as it is written for the types of the log, nil if they have
// no place for its commands.
func (s *Session) rewrite(c *Call, payload []byte) []byte {
	if s.Rewrite == nil {
		return nil
	}
	if payload = s.Rewrite(payload, c.Count, c.Types, s.types); payload != nil {
		c.Types = s.types
	}
	return payload
}

// outdated hands a call back whose commands have no place in the types of the log.
func (s *Session) outdated(c *Call) {
	c.Types = s.types
	s.Refuse(c, FailedOutdated)
}

// Follow has calls written for the types in the log. They keep their order. Those that were sent stay as they are: the
// types in force have a place for them.
func (s *Session) Follow(types wire.Types) {
	if types == "" || s.types == types {
		return
	}
	s.types = types
	for i := len(s.calls) - 1; i >= 0; i-- {
		c, item := s.calls[i].call, &s.calls[i].item
		if c == nil || s.calls[i].sent || c.Types == types {
			continue
		}
		if payload := s.rewrite(c, item.Payload); payload != nil {
			s.bytes += len(payload) - len(item.Payload)
			item.Payload = payload
			continue
		}
		s.drop(i)
		s.outdated(c)
	}
}

// SpellOut has all calls name their types in full, for a log with other ones, which are not known yet.
func (s *Session) SpellOut() {
	s.goBack(0)
	for i := range s.calls {
		item := &s.calls[i].item
		whole := s.types.SelfDescribing(item.Payload)
		more := len(whole) - len(item.Payload)
		if item.Payload = whole; s.calls[i].call == nil {
			s.detached.Bytes += more
		}
		s.bytes += more
	}
	s.types = ""
}

// waits reports whether calls cannot be sent, since the log does not say yet which types they are to be written for.
func (s *Session) waits() bool { return s.types == "" && s.Typed }

// setNext moves next.
func (s *Session) setNext(to int) {
	for ; s.next < to; s.next++ {
		s.flying += len(s.calls[s.next].item.Payload)
	}
	for ; s.next > to; s.next-- {
		s.flying -= len(s.calls[s.next-1].item.Payload)
	}
}

// goBack has calls sent again.
func (s *Session) goBack(to int) {
	s.setNext(min(s.next, to))
	s.attempt++
	s.flight.forget()
}

// Settle ends the call of the given number, which is the oldest: the log holds it, and it is about to be applied here.
// It returns what the driver waits for, nil if it does not.
func (s *Session) Settle(number uint64) *Call {
	s.moved = s.Of.Now()
	if len(s.calls) == 0 || number != s.base {
		return nil
	}
	s.flight.committed(s.Of.Now(), number)
	c := s.calls[0]
	size := len(c.item.Payload)
	if s.next > 0 {
		s.next--
		s.flying -= size
	}
	if c.call == nil {
		s.detached.Calls--
		s.detached.Bytes -= size
	}
	s.calls[0] = ownCall{}
	s.calls = s.calls[1:]
	s.base++
	s.bytes -= size
	if len(s.calls) == 0 {
		if len(s.room) > roomKept {
			s.room = nil
		}
		s.calls = s.room[:0]
	}
	return c.call
}

// Skip ends the calls up to the given number: a state that was installed contains them, and their answers are not known.
func (s *Session) Skip(number uint64) {
	for len(s.calls) > 0 && s.base <= number {
		if c := s.Settle(s.base); c != nil {
			s.Refuse(c, FailedUnknown)
		}
	}
	s.base = max(s.base, number+1)
}

// Lost reports whether the log, which has calls up to a number, does not know the session any more: the group has
// forgotten it, or the history that it was part of was not taken over.
func (s *Session) Lost(number uint64) bool { return s.base > 1 && number+1 < s.base }

// Renew begins a new session, for the calls that were never sent. What became of the others cannot be told.
func (s *Session) Renew(id uint64) {
	for i := range s.calls {
		if s.calls[i].sent {
			s.fail(&s.calls[i], FailedUnknown)
		}
	}
	s.goBack(0)
	s.calls = slices.DeleteFunc(s.calls, func(c ownCall) bool { return c.sent })
	s.ID, s.base, s.bytes, s.detached = id, 1, 0, Load{}
	for i := range s.calls {
		s.bytes += len(s.calls[i].item.Payload)
	}
}

// Part notes that this member leaves a history before its end: that may take the calls that were sent to it.
func (s *Session) Part() {
	for i := range s.calls {
		s.calls[i].apart = s.calls[i].sent
	}
}

// Unsend has calls count as never sent, since the present history has ended without them. Those that an earlier one may
// have taken still count as sent.
func (s *Session) Unsend() {
	for i := range s.calls {
		s.calls[i].sent = s.calls[i].apart
	}
}

// End ends all calls: those that were sent to a leader, and those that were not.
func (s *Session) End(sent, unsent Failure) {
	for i := range s.calls {
		why := unsent
		if s.calls[i].sent {
			why = sent
		}
		s.fail(&s.calls[i], why)
	}
	s.goBack(0)
	s.calls, s.bytes, s.detached = nil, 0, Load{}
}

func (s *Session) Idle() bool { return len(s.calls) == 0 }

// Flush sends calls that another leader does not have yet.
func (s *Session) Flush(leader id.PeerID, at Path) {
	if len(s.calls) == 0 || leader == s.Self || s.waits() {
		return
	}
	if at != s.path {
		s.goBack(0)
		s.path, s.flight = at, flight{}
	}
	for s.next < len(s.calls) && s.flight.open(s.flying) {
		m, most, size := s.forward(), s.flight.piece(), 0
		begin, end := s.next, s.next
		for ; end < len(s.calls) && (end == begin || size+len(s.calls[end].item.Payload) <= most); end++ {
			c := &s.calls[end]
			c.sent = true
			m.Ack = m.Ack || c.feed && c.call != nil
			m.Items = append(m.Items, c.item)
			m.Traced = m.Traced || c.item.Trace != nil
			size += len(c.item.Payload) + RunOverhead
		}
		s.setNext(end)
		s.flight.sent(s.Of.Now(), s.base+uint64(end)-1)
		s.Of.Send(leader, m)
	}
}

// forward returns a message for the calls from next on. Without any it asks whether those before have arrived.
func (s *Session) forward() *wire.Forward {
	return &wire.Forward{HistoryID: s.Of.HistoryID(), Member: s.Of.Member(), Session: s.ID, First: s.base + uint64(s.next), Attempt: s.attempt}
}

// Enqueue puts the calls in line where this member leads. have is the number of the last one that the log and the line
// hold.
func (s *Session) Enqueue(q *Queue, have uint64) {
	s.setNext(int(min(have+1-s.base, uint64(len(s.calls)))))
	if s.next >= len(s.calls) {
		return
	}
	x := Waiting{Run: Run{Session: s.ID, First: have + 1, Items: make([]wire.Item, 0, len(s.calls)-s.next)}, From: s.Self}
	for i := s.next; i < len(s.calls); i++ {
		x.Items = append(x.Items, s.calls[i].item)
		x.Ack = x.Ack || s.calls[i].feed && s.calls[i].call != nil
	}
	if q.Add(x) {
		for i := s.next; i < len(s.calls); i++ {
			s.calls[i].sent = true
		}
		s.setNext(len(s.calls))
	}
}

// Acked ends the feeds among the calls from number first on, which the leader's log has; the first of them has the
// given user index.
func (s *Session) Acked(first, calls uint64, at Index) {
	s.moved = s.Of.Now()
	for n := first; n < first+calls && n < s.base+uint64(len(s.calls)); n++ {
		if n < s.base {
			return // applied meanwhile, so the counts before are gone; applying has ended the calls
		}
		c := &s.calls[n-s.base]
		if c.feed && c.call != nil {
			out := s.Of.Out()
			out.Acked = append(out.Acked, Ack{Call: c.call, First: at})
			s.detach(c)
		}
		at += Index(c.item.Count)
	}
}

// Missed sends calls again from a number on, since the leader lacks them. It reports that for every message that came
// after the loss; the first time counts.
func (s *Session) Missed(m *wire.Expect) {
	if m.Attempt == s.attempt && m.Next >= s.base && m.Next-s.base < uint64(s.next) {
		s.goBack(int(m.Next - s.base))
	}
}

// Tick asks the leader for calls that made no progress. If none takes calls, since the given time, it ends those that
// have waited too long.
func (s *Session) Tick(leader id.PeerID, takes bool, since time.Duration) {
	if takes {
		if leader != s.Self && s.next > 0 && s.Of.Now()-s.moved >= progressMost {
			s.moved = s.Of.Now()
			s.Of.Send(leader, s.forward())
		}
		return
	}
	for i := len(s.calls) - 1; i >= 0; i-- {
		c := &s.calls[i]
		if c.call == nil || s.Of.Now()-max(since, c.since) < s.Patience {
			continue
		}
		if c.sent {
			s.fail(c, FailedUnknown)
			continue
		}
		s.Refuse(c.call, FailedOffline)
		s.drop(i)
	}
}
