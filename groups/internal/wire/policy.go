package wire

import (
	"time"

	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
)

// Policy holds the settings that all members of a history share. The bootstrapping member sets the initial policy. Each
// change is a log entry and takes effect at its index.
type Policy struct {
	Expect    int // number of members that a bootstrap expects
	MaxVoters int // maximum number of voters
	Merge     MergePolicy
	Available time.Duration // duration of quorum loss after which the survivors fork; zero means never
	Types     Types         // command types

	Revision uint64 // number of changes so far
	Change   uint64 // identifies the latest change
}

// MergePolicy determines what happens to the commands of a history that merges into another history.
type MergePolicy uint8

const (
	MergeRepropose MergePolicy = iota // each command is proposed exactly once in the winning history
	MergeSurface                      // the commands are passed to the application
	MergeResolve                      // the application chooses the commands to propose instead
)

// Upper limits of settings.
const (
	MaxMembers   = 1 << 20 // limits Expect and MaxVoters
	MaxAvailable = 24 * time.Hour
	MaxHeartbeat = 24 * time.Hour // limits Hello.Heartbeat
)

// Valid reports whether all settings are within their limits.
func (p *Policy) Valid() bool {
	return p.Expect >= 1 && p.Expect <= MaxMembers && p.MaxVoters >= 1 && p.MaxVoters <= MaxMembers && p.Merge <= MergeResolve &&
		p.Available >= 0 && p.Available <= MaxAvailable && p.Types.valid()
}

// SetPolicy asks the leader to append a new policy to the log. The policy takes effect only if its revision directly
// follows the current revision.
type SetPolicy struct {
	HistoryID HistoryID
	Policy    Policy
}

func (*SetPolicy) kind() byte { return kindSetPolicy }

// Fields implements [wirefmt.Message].
func (m *SetPolicy) Fields(c *wirefmt.Coder) {
	c.Array(m.HistoryID[:])
	m.Policy.Fields(c)
}

// withTypes is a flag in the encoded merge policy. It is set if the command types follow the other fields.
const withTypes = 0x80

// Fields implements [wirefmt.Message]. The decoder accepts valid policies and the zero value, which is the policy of an
// empty Ancestry.
func (p *Policy) Fields(c *wirefmt.Coder) {
	merge := byte(p.Merge)
	if p.Types != "" {
		merge |= withTypes
	}
	memberCount(c, &p.Expect)
	memberCount(c, &p.MaxVoters)
	wirefmt.Byte(c, &merge)
	duration(c, &p.Available, MaxAvailable)
	wirefmt.Uint(c, &p.Revision)
	wirefmt.Uint(c, &p.Change)
	if merge&withTypes != 0 {
		types(c, &p.Types)
		if p.Types == "" {
			c.Fail("policy has the types flag but no types")
		}
	}
	if c.Writes() {
		return
	}
	p.Merge = MergePolicy(merge &^ withTypes)
	if *p != (Policy{}) && !p.Valid() {
		c.Fail("invalid policy")
	}
}
