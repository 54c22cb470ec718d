package wire

import (
	"fmt"
	"math"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/clock"
	"github.com/mosaik-go/mosaik/internal/fields"
)

// ErrMalformed reports bytes that are no message.
var ErrMalformed = fields.ErrMalformed

// Append appends the encoded message to dst.
func Append(dst []byte, m Message) []byte { return fields.Append(append(dst, m.kind()), m) }

// Decode reads a message. It keeps nothing of src. The error wraps [ErrMalformed].
func Decode(src []byte) (Message, error) {
	if len(src) == 0 {
		return nil, fmt.Errorf("%w: empty", ErrMalformed)
	}
	m := fresh(src[0])
	if m == nil {
		return nil, fmt.Errorf("%w: unknown kind %d", ErrMalformed, src[0])
	}
	if err := fields.Decode(src[1:], m); err != nil {
		return nil, fmt.Errorf("kind %d: %w", src[0], err)
	}
	return m, nil
}

// fresh returns an empty message, nil if there is no such kind.
func fresh(kind byte) Message {
	switch kind {
	case kindHello:
		return new(Hello)
	case kindHelloCondition:
		return &Hello{Condition: Told}
	case kindJoin:
		return new(Join)
	case kindAdmitted:
		return new(Admitted)
	case kindRemoved:
		return new(Removed)
	case kindLeave:
		return new(Leave)
	case kindLeft:
		return new(Left)
	case kindForward:
		return new(Forward)
	case kindForwardTraced:
		return &Forward{Traced: true}
	case kindAck:
		return new(Ack)
	case kindExpect:
		return new(Expect)
	case kindRead:
		return new(Read)
	case kindReadIndex:
		return new(ReadIndex)
	case kindRaft:
		return new(Raft)
	case kindFetching:
		return new(Fetching)
	case kindSnapshotError:
		return new(SnapshotError)
	case kindNoMajority:
		return new(NoMajority)
	case kindMergeOrder:
		return new(MergeOrder)
	case kindFence:
		return new(Fence)
	case kindPulse:
		return new(Pulse)
	case kindPulsed:
		return new(Pulsed)
	case kindLease:
		return new(Lease)
	case kindLeased:
		return new(Leased)
	case kindPrepare:
		return new(Prepare)
	case kindPromise:
		return new(Promise)
	case kindAccept:
		return new(Accept)
	case kindAccepted:
		return new(Accepted)
	case kindFounded:
		return new(Founded)
	case kindAbsorb:
		return new(Absorb)
	case kindVerdict:
		return new(Verdict)
	case kindRepropose:
		return new(Repropose)
	case kindReproposed:
		return new(Reproposed)
	case kindRecoveryRound:
		return new(RecoveryRound)
	case kindRecoveryAbort:
		return new(RecoveryAbort)
	case kindLogReport:
		return new(LogReport)
	case kindFork:
		return new(Fork)
	case kindFarewell:
		return new(Farewell)
	case kindExpel:
		return new(Expel)
	case kindSetPolicy:
		return new(SetPolicy)
	case kindTransfer:
		return new(Transfer)
	}
	return nil
}

// Fields implements [fields.Message]. A hello with a condition is of a kind of its own, and never has an empty one.
func (m *Hello) Fields(c *fields.Cursor) {
	fields.Uint(c, &m.Seq)
	fields.Uint(c, &m.Heard)
	c.Bool(&m.Ask)
	c.Array(m.HistoryID[:])
	fields.Uint(c, &m.Nonce)
	fields.Uint(c, &m.Member)
	preference(c, &m.Preference)
	members(c, &m.Expect)
	duration(c, &m.Heartbeat, HeartbeatMost)
	c.Bool(&m.Leaving)
	c.Bool(&m.Joining)
	c.Array(m.Leader[:])
	fields.Uint(c, &m.Commands)
	fields.Uint(c, &m.Forced)
	fields.Uint(c, &m.Cut)
	parents(c, &m.Parents)
	c.Bool(&m.Frozen)
	gone(c, &m.Gone)
	fields.Uint(c, &m.Committed)
	fields.Uint(c, &m.CommittedTerm)
	moment(c, &m.Time)
	types(c, &m.Types)
	if m.Condition != 0 {
		if fields.Uint(c, &m.Condition); m.Condition == 0 {
			c.Fail("a hello without its condition")
		}
	}
}

// Fields implements [fields.Message].
func (m *Join) Fields(c *fields.Cursor) {
	c.Array(m.HistoryID[:])
	fields.Uint(c, &m.Member)
	fields.Uint(c, &m.Nonce)
	preference(c, &m.Preference)
	c.Bool(&m.Durable)
}

// Fields implements [fields.Message].
func (m *Admitted) Fields(c *fields.Cursor) {
	m.Ancestry.Fields(c)
	fields.Uint(c, &m.Member)
}

// Fields implements [fields.Message].
func (m *Removed) Fields(c *fields.Cursor) {
	c.Array(m.HistoryID[:])
	fields.Uint(c, &m.Member)
}

// Fields implements [fields.Message].
func (m *Leave) Fields(c *fields.Cursor) { (*Removed)(m).Fields(c) }

// Fields implements [fields.Message].
func (m *Left) Fields(c *fields.Cursor) { (*Removed)(m).Fields(c) }

// Fields implements [fields.Message].
func (m *Forward) Fields(c *fields.Cursor) {
	c.Own()
	c.Array(m.HistoryID[:])
	fields.Uint(c, &m.Member)
	fields.Uint(c, &m.Session)
	fields.Uint(c, &m.First)
	fields.Uint(c, &m.Attempt)
	c.Bool(&m.Ack)
	fields.List(c, &m.Items, math.MaxInt, 2, (*Item).Fields)
	if m.Traced {
		m.traces(c)
	}
}

// Fields implements [fields.Message].
func (x *Item) Fields(c *fields.Cursor) {
	if fields.Uint(c, &x.Count); x.Count == 0 {
		c.Fail("a call without commands")
	}
	c.Part(&x.Payload)
}

// Fields implements [fields.Message].
func (m *Ack) Fields(c *fields.Cursor) {
	c.Array(m.HistoryID[:])
	fields.Uint(c, &m.First)
	fields.Uint(c, &m.Calls)
	fields.Uint(c, &m.Index)
}

// Fields implements [fields.Message].
func (m *Expect) Fields(c *fields.Cursor) {
	c.Array(m.HistoryID[:])
	fields.Uint(c, &m.Next)
	fields.Uint(c, &m.Attempt)
}

// Fields implements [fields.Message].
func (m *Read) Fields(c *fields.Cursor) {
	c.Array(m.HistoryID[:])
	fields.Uint(c, &m.ID)
}

// Fields implements [fields.Message].
func (m *ReadIndex) Fields(c *fields.Cursor) {
	c.Array(m.HistoryID[:])
	fields.Uint(c, &m.ID)
	fields.Uint(c, &m.Index)
}

// Fields implements [fields.Message].
func (m *Member) Fields(c *fields.Cursor) {
	fields.Uint(c, &m.ID)
	c.Array(m.Peer[:])
	fields.Uint(c, &m.Nonce)
	preference(c, &m.Preference)
	c.Bool(&m.Durable)
}

func preference(c *fields.Cursor, v *uint8) {
	if fields.Byte(c, v); *v > PreferenceMost {
		c.Fail("preference %d", *v)
	}
}

// members is a number of members.
func members(c *fields.Cursor, v *int) { fields.Int(c, v, MembersMost) }

func duration(c *fields.Cursor, v *time.Duration, most time.Duration) { fields.Int(c, v, most) }

// moment is a time of the group.
func moment(c *fields.Cursor, v *clock.Time) { fields.Int(c, v, clock.Most) }

func uints(c *fields.Cursor, list *[]uint64) {
	fields.List(c, list, math.MaxInt, 1, func(v *uint64, c *fields.Cursor) { fields.Uint(c, v) })
}
