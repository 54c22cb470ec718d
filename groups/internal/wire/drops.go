package wire

import "github.com/mosaik-go/mosaik/internal/base/wirefmt"

// Drops is the number of acknowledged writes that a merge has dropped. The zero value means that the number is unknown.
type Drops struct {
	Writes uint64
	Bound  Bound
}

// Bound describes how Drops.Writes relates to the true number.
type Bound uint8

const (
	Uncounted Bound = iota // Writes covers at most a part of the history, so the true number may be higher or lower
	Exact
	AtMost
)

// Plus returns the sum of two numbers, with the weaker of their bounds.
func (d Drops) Plus(o Drops) Drops {
	sum := Drops{d.Writes + o.Writes, max(d.Bound, o.Bound)}
	if d.Bound == Uncounted || o.Bound == Uncounted {
		sum.Bound = Uncounted
	}
	return sum
}

// Fields implements [wirefmt.Message].
func (d *Drops) Fields(c *wirefmt.Coder) {
	wirefmt.Uint(c, &d.Writes)
	wirefmt.Byte(c, &d.Bound)
	if d.Bound > AtMost {
		c.Fail("invalid bound %d", d.Bound)
	}
}

const (
	kindAudit   byte = 90
	kindAudited byte = 91
)

// Limits of an audit. A merge that exceeds one of them reports an upper bound.
const (
	MaxAuditedSessions = 4096
	MaxAuditedCommands = 1 << 18 // 32 KiB in the response
)

// Audit asks the leader of the absorbing history which of the reproposed commands have failed there. It is sent only to peers
// whose condition includes [CountsDrops].
type Audit struct {
	HistoryID HistoryID // the absorbing history
	From      HistoryID // the frozen history
	Attempt   uint64
	Calls     []CallRange // one for each session
}

// CallRange identifies consecutive calls of a session.
type CallRange struct{ Session, First, Last uint64 }

// Audited is the response to an Audit.
type Audited struct {
	HistoryID HistoryID // the frozen history
	Of        HistoryID // the absorbing history
	Attempt   uint64
	// Failed has one bit for each command of the calls, in the order of Audit.Calls and starting with the lowest bit. It is
	// empty if the sender does not know the effects of all these commands.
	Failed []byte
}

func (*Audit) kind() byte   { return kindAudit }
func (*Audited) kind() byte { return kindAudited }

// Fields implements [wirefmt.Message].
func (m *Audit) Fields(c *wirefmt.Coder) {
	const minRangeSize = 3
	c.Array(m.HistoryID[:])
	c.Array(m.From[:])
	wirefmt.Uint(c, &m.Attempt)
	wirefmt.List(c, &m.Calls, MaxAuditedSessions, minRangeSize, func(r *CallRange, c *wirefmt.Coder) {
		wirefmt.Uint(c, &r.Session)
		wirefmt.Uint(c, &r.First)
		wirefmt.Uint(c, &r.Last)
	})
}

// Fields implements [wirefmt.Message].
func (m *Audited) Fields(c *wirefmt.Coder) {
	c.Array(m.HistoryID[:])
	c.Array(m.Of[:])
	wirefmt.Uint(c, &m.Attempt)
	c.Bytes(&m.Failed, MaxAuditedCommands/8)
}
