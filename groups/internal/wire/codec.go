package wire

import (
	"fmt"
	"math"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/clock"
	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
)

// ErrMalformed is returned for bytes that are not a valid message.
var ErrMalformed = wirefmt.ErrMalformed

// Append appends the encoded message to dst.
func Append(dst []byte, m Message) []byte { return wirefmt.Append(append(dst, m.kind()), m) }

// Decode decodes a message. The result does not alias src. All errors wrap [ErrMalformed].
func Decode(src []byte) (Message, error) {
	if len(src) == 0 {
		return nil, fmt.Errorf("%w: empty", ErrMalformed)
	}
	m := newMessage(src[0])
	if m == nil {
		return nil, fmt.Errorf("%w: unknown kind %d", ErrMalformed, src[0])
	}
	if err := wirefmt.Decode(src[1:], m); err != nil {
		return nil, fmt.Errorf("kind %d: %w", src[0], err)
	}
	return m, nil
}

// newMessage returns an empty message of the given kind, or nil if the kind is unknown.
func newMessage(kind byte) Message {
	switch kind {
	case kindHello:
		return new(Hello)
	case kindHelloCondition:
		return &Hello{Condition: ConditionPresent}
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
	case kindReadConfirming:
		return &Read{Term: 1}
	case kindReadIndex:
		return new(ReadIndex)
	case kindReadIndexAnnounced:
		return &ReadIndex{Term: 1}
	case kindStored:
		return new(Stored)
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
	case kindAdvanceTime:
		return new(AdvanceTime)
	case kindCompareRequest:
		return new(CompareRequest)
	case kindHashRequest:
		return new(HashRequest)
	case kindHashResponse:
		return new(HashResponse)
	case kindComparison:
		return new(Comparison)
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
	case kindAudit:
		return new(Audit)
	case kindAudited:
		return new(Audited)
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

// Fields implements [wirefmt.Message]. A hello with a condition has a separate kind, and its condition is never zero.
func (m *Hello) Fields(c *wirefmt.Coder) {
	wirefmt.Uint(c, &m.Seq)
	wirefmt.Uint(c, &m.Heard)
	c.Bool(&m.Ask)
	c.Array(m.HistoryID[:])
	wirefmt.Uint(c, &m.Nonce)
	wirefmt.Uint(c, &m.Member)
	preference(c, &m.Preference)
	memberCount(c, &m.Expect)
	duration(c, &m.Heartbeat, MaxHeartbeat)
	c.Bool(&m.Leaving)
	c.Bool(&m.Joining)
	c.Array(m.Leader[:])
	wirefmt.Uint(c, &m.Commands)
	wirefmt.Uint(c, &m.Forced)
	wirefmt.Uint(c, &m.Cut)
	parents(c, &m.Parents)
	c.Bool(&m.Frozen)
	goneList(c, &m.Gone)
	wirefmt.Uint(c, &m.Committed)
	wirefmt.Uint(c, &m.CommittedTerm)
	groupTime(c, &m.Time)
	types(c, &m.Types)
	if m.Condition != 0 {
		wirefmt.Uint(c, &m.Condition)
		if m.Condition == 0 {
			c.Fail("hello has a zero condition")
		}
	}
	if m.Condition&HasWall != 0 {
		groupTime(c, &m.Wall)
	}
	if m.Condition&HasZone != 0 {
		c.Text(&m.Zone, maxZoneLen)
	}
	if m.Condition&HasBackup != 0 {
		if m.Backup == nil {
			m.Backup = new(Backup)
		}
		c.Array(m.Backup.ID[:])
		groupTime(c, &m.Backup.Taken)
	}
	if m.Condition&HasUptime != 0 {
		m.Uptime.Fields(c)
	}
	if m.Condition&CountsDrops != 0 {
		for i := range m.Gone {
			m.Gone[i].Dropped.Fields(c)
		}
	}
	if m.Condition&HasProgress != 0 {
		wirefmt.Uint(c, &m.Progress.Held)
		wirefmt.Uint(c, &m.Progress.Last)
		wirefmt.Uint(c, &m.Progress.Member)
		wirefmt.Uint(c, &m.Progress.Seen)
	}
	if m.Condition&HasFlags != 0 {
		wirefmt.Uint(c, &m.Flags)
	}
}

// Fields implements [wirefmt.Message].
func (m *Join) Fields(c *wirefmt.Coder) {
	c.Array(m.HistoryID[:])
	wirefmt.Uint(c, &m.Member)
	wirefmt.Uint(c, &m.Nonce)
	preference(c, &m.Preference)
	c.Bool(&m.Durable)
}

// Fields implements [wirefmt.Message].
func (m *Admitted) Fields(c *wirefmt.Coder) {
	m.Ancestry.Fields(c)
	wirefmt.Uint(c, &m.Member)
}

// Fields implements [wirefmt.Message].
func (m *Removed) Fields(c *wirefmt.Coder) {
	c.Array(m.HistoryID[:])
	wirefmt.Uint(c, &m.Member)
}

// Fields implements [wirefmt.Message].
func (m *Leave) Fields(c *wirefmt.Coder) { (*Removed)(m).Fields(c) }

// Fields implements [wirefmt.Message].
func (m *Left) Fields(c *wirefmt.Coder) { (*Removed)(m).Fields(c) }

// Fields implements [wirefmt.Message].
func (m *Forward) Fields(c *wirefmt.Coder) {
	c.CloneInput()
	c.Array(m.HistoryID[:])
	wirefmt.Uint(c, &m.Member)
	wirefmt.Uint(c, &m.Session)
	wirefmt.Uint(c, &m.First)
	wirefmt.Uint(c, &m.Attempt)
	c.Bool(&m.Ack)
	wirefmt.List(c, &m.Items, math.MaxInt, 2, (*Item).Fields)
	if m.Traced {
		m.traces(c)
	}
}

// Fields implements [wirefmt.Message].
func (it *Item) Fields(c *wirefmt.Coder) {
	wirefmt.Uint(c, &it.Count)
	if it.Count == 0 {
		c.Fail("call has no commands")
	}
	c.Part(&it.Payload)
}

// Fields implements [wirefmt.Message].
func (m *Ack) Fields(c *wirefmt.Coder) {
	c.Array(m.HistoryID[:])
	wirefmt.Uint(c, &m.First)
	wirefmt.Uint(c, &m.Calls)
	wirefmt.Uint(c, &m.Index)
}

// Fields implements [wirefmt.Message].
func (m *Expect) Fields(c *wirefmt.Coder) {
	c.Array(m.HistoryID[:])
	wirefmt.Uint(c, &m.Next)
	wirefmt.Uint(c, &m.Attempt)
}

// Fields implements [wirefmt.Message].
func (m *Read) Fields(c *wirefmt.Coder) {
	c.Array(m.HistoryID[:])
	wirefmt.Uint(c, &m.ID)
	if m.Term == 0 {
		return
	}
	wirefmt.Uint(c, &m.Member)
	wirefmt.Uint(c, &m.Term)
	if m.Term == 0 {
		c.Fail("the term is zero")
	}
}

// Fields implements [wirefmt.Message].
func (m *ReadIndex) Fields(c *wirefmt.Coder) {
	c.Array(m.HistoryID[:])
	wirefmt.Uint(c, &m.ID)
	wirefmt.Uint(c, &m.Index)
	if m.Term == 0 {
		return
	}
	wirefmt.Uint(c, &m.Term)
	if m.Term == 0 {
		c.Fail("the term is zero")
	}
}

// Fields implements [wirefmt.Message].
func (m *Member) Fields(c *wirefmt.Coder) {
	wirefmt.Uint(c, &m.ID)
	c.Array(m.Peer[:])
	wirefmt.Uint(c, &m.Nonce)
	preference(c, &m.Preference)
	c.Bool(&m.Durable)
}

func preference(c *wirefmt.Coder, v *uint8) {
	wirefmt.Byte(c, v)
	if *v > MaxPreference {
		c.Fail("invalid preference %d", *v)
	}
}

// memberCount encodes or decodes a number of members.
func memberCount(c *wirefmt.Coder, v *int) { wirefmt.Int(c, v, MaxMembers) }

func duration(c *wirefmt.Coder, v *time.Duration, limit time.Duration) { wirefmt.Int(c, v, limit) }

// groupTime encodes or decodes a group time.
func groupTime(c *wirefmt.Coder, v *clock.Time) { wirefmt.Int(c, v, clock.MaxTime) }

func uints(c *wirefmt.Coder, list *[]uint64) {
	wirefmt.List(c, list, math.MaxInt, 1, func(v *uint64, c *wirefmt.Coder) { wirefmt.Uint(c, v) })
}
