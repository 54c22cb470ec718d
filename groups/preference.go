package groups

import (
	"context"
	"fmt"

	"github.com/mosaik-go/mosaik/groups/internal/core"
)

// Preference says how much a member wants to lead.
type Preference uint8

const (
	// Normal members vote and lead. One without a durable log does so only in groups in which no member has one, see
	// [VoteInMemory].
	Normal Preference = iota
	// Reluctant members vote, and lead only when no Normal member can.
	Reluctant
	// Observer members never vote, lead or found a group. They hold the state, may read it, and may send commands.
	Observer
)

// WithPreference says how much this member wants to lead. The default is [Normal]. Members of one group may differ, and
// each may have another one when it is started again. [Group.SetPreference] changes it meanwhile, also for a member that
// was first joined as an [Observer] and then for more.
func WithPreference(p Preference) Option {
	return func(o *options) error {
		if p > Observer {
			return fmt.Errorf("groups: WithPreference: unknown preference %d", p)
		}
		o.preference, o.own = p, append(o.own, "WithPreference")
		return nil
	}
}

// PreferenceOf returns the preference that options give a member: that of the last valid [WithPreference], or [Normal].
// It is for programs that pass options on to [Join], and may call [Group.SetPreference] later.
func PreferenceOf(opts ...Option) Preference {
	var o options
	for _, opt := range opts {
		if opt != nil {
			_ = opt(&o) // Join reports the error
		}
	}
	return o.preference
}

// SetPreference changes how much this member wants to lead, for all handles of this node, until it is closed. It returns
// at once. The leader gives or takes the vote soon after; one that runs v0.2 does not, and goes by what the
// member joined with. A member that waits for others to found the group, since it was an [Observer], may then found it.
//
// It fails with [ErrClosed] if the handle or the group is closed, and if there is no such preference.
func (g *Group[C, Q, R]) SetPreference(p Preference) error {
	const op = "groups: set preference"
	if p > Observer {
		return fmt.Errorf("%s: unknown preference %d", op, p)
	}
	ctx := context.Background() // the answer does not depend on other members
	if err := g.usable(ctx); err != nil {
		return fmt.Errorf("%s: %w", op, err)
	}
	if _, err := g.host.Ask(ctx, g.done, &core.Request{Kind: core.RequestPreference, Preference: core.Preference(p)}); err != nil {
		return fmt.Errorf("%s: %w", op, err)
	}
	return nil
}

// VoteInMemory gives this member a vote although it keeps the group in memory and other members keep it on disk. By
// default only members with a durable log vote where there are any: a process without state on disk comes and goes, and
// when several voters end at once, the group may have no majority.
//
// Use it for a process that runs as steadily as those on disk, such as a third voter beside two. Where no member is on
// disk the option changes nothing. A leader that runs v0.2 gives all members a vote.
func VoteInMemory() Option {
	return func(o *options) error {
		o.votes, o.own = true, append(o.own, "VoteInMemory")
		return nil
	}
}
