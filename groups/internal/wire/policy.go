package wire

import (
	"time"

	"github.com/mosaik-go/mosaik/internal/wirefmt"
)

// Policy is the settings that all members of a history have in common. They are part of its log: the founder writes them,
// and a change takes effect at one place of the log.
type Policy struct {
	Expect    int // members that a founding counts on
	MaxVoters int
	Merge     MergePolicy
	Available time.Duration // without a majority for so long members continue without it; zero: never
	Types     Types         // of commands

	Revision uint64 // how many changes there were
	Change   uint64 // names the last one
}

// MergePolicy says what happens to the commands of a history that merges into another one.
type MergePolicy uint8

const (
	MergeRepropose MergePolicy = iota // they are proposed there again, each exactly once
	MergeSurface                      // they are handed to the application
	MergeResolve                      // the application says what is proposed in their place
)

// Limits of a policy.
const (
	MaxMembers   = 1 << 20 // of Expect and MaxVoters
	MaxAvailable = 24 * time.Hour
	MaxHeartbeat = 24 * time.Hour // of a Hello
)

// Valid reports whether a history can have the policy.
func (p *Policy) Valid() bool {
	return p.Expect >= 1 && p.Expect <= MaxMembers && p.MaxVoters >= 1 && p.MaxVoters <= MaxMembers && p.Merge <= MergeResolve &&
		p.Available >= 0 && p.Available <= MaxAvailable && p.Types.valid()
}

// SetPolicy asks the leader to put a new policy into the log. It has an effect only if its revision follows on the one in
// force.
type SetPolicy struct {
	HistoryID HistoryID
	Policy    Policy
}

func (*SetPolicy) kind() byte { return kindSetPolicy }

// Fields implements [wirefmt.Message].
func (m *SetPolicy) Fields(c *wirefmt.Cursor) {
	c.Array(m.HistoryID[:])
	m.Policy.Fields(c)
}

// withTypes is added to the merge policy if the types of commands follow at the end.
const withTypes = 0x80

// Fields implements [wirefmt.Message]. A policy is valid, or the zero value, which an ancestry has that is none.
func (p *Policy) Fields(c *wirefmt.Cursor) {
	merge := byte(p.Merge)
	if p.Types != "" {
		merge |= withTypes
	}
	members(c, &p.Expect)
	members(c, &p.MaxVoters)
	wirefmt.Byte(c, &merge)
	duration(c, &p.Available, MaxAvailable)
	wirefmt.Uint(c, &p.Revision)
	wirefmt.Uint(c, &p.Change)
	if merge&withTypes != 0 {
		if types(c, &p.Types); p.Types == "" {
			c.Fail("a policy without the types that it announces")
		}
	}
	if c.Writes() {
		return
	}
	if p.Merge = MergePolicy(merge &^ withTypes); *p != (Policy{}) && !p.Valid() {
		c.Fail("a policy that no history can have")
	}
}
