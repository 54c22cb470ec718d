package groups

import (
	"context"
	"errors"
	"fmt"

	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/internal/base/input"
)

// Preference determines whether a member votes and whether it becomes the leader.
type Preference uint8

const (
	// Normal members vote and can become the leader. A member without a durable log does so only if no member has a
	// durable log; see [VoteInMemory].
	Normal Preference = iota
	// Reluctant members vote, but become the leader only if no Normal member can.
	Reluctant
	// Observer members never vote, lead or bootstrap a group. They replicate the state, and can run queries and submit
	// commands.
	Observer
)

// WithPreference sets this member's preference. The default is [Normal]. The members of a group may have different
// preferences, and a member's preference may change between restarts. [Group.SetPreference] changes it at run time, for
// example to give a vote to a member that joined as an [Observer].
func WithPreference(p Preference) Option {
	return func(o *options) error {
		if p > Observer {
			return fmt.Errorf("groups: WithPreference: unknown preference %d", p)
		}
		o.preference, o.local = p, append(o.local, "WithPreference")
		return nil
	}
}

// PreferLeader makes the group prefer a leader on a node with the given tag, such as the region of most callers. A call
// on the leader takes one round trip to a quorum, and a call on a follower takes another round trip to the leader.
//
// Pass the option on all members. A [Normal] member whose node lacks the tag when it joins reports the preference
// [Reluctant]. It takes part in the bootstrap and in leader elections without delay, so availability is unchanged. If it
// wins, it transfers leadership as soon as a voter with the tag is healthy. See mosaik.WithTags.
// The node's zone counts as a tag; see mosaik.WithZone.
func PreferLeader(tag string) Option {
	return func(o *options) error {
		o.leaderTag = input.Setting(tag)
		if o.leaderTag == "" {
			return errors.New("groups: PreferLeader: the tag is empty")
		}
		o.local = append(o.local, "PreferLeader")
		return nil
	}
}

// applyLeaderTag returns the preference that a member has after [PreferLeader] if it asks for p.
func (o *options) applyLeaderTag(p Preference) Preference {
	if p == Normal && o.lacksLeaderTag {
		return Reluctant
	}
	return p
}

// PreferenceOf returns the preference of the last valid [WithPreference] in opts, or [Normal] if there is none. It is
// for programs that pass options through to [Join] and may call [Group.SetPreference] later.
func PreferenceOf(opts ...Option) Preference {
	var o options
	for _, opt := range opts {
		if opt != nil {
			_ = opt(&o) // Join reports the error
		}
	}
	return o.preference
}

// SetPreference changes this member's preference for all handles of the node, until the group is closed. It returns
// immediately, and the leader promotes or demotes the member soon afterwards. An [Observer] that is waiting for other
// members to bootstrap the group can bootstrap it after the change.
// [PreferLeader] also applies to the new preference.
//
// SetPreference fails with [ErrClosed] if the handle or the group is closed. It also returns an error if p is invalid.
func (g *handle) SetPreference(p Preference) error {
	const op = "groups: set preference"
	if p > Observer {
		return fmt.Errorf("%s: unknown preference %d", op, p)
	}
	ctx := context.Background() // the call does not wait for other members
	if err := g.checkUsable(ctx); err != nil {
		return fmt.Errorf("%s: %w", op, err)
	}
	if _, err := g.request(ctx, &core.Request{Kind: core.RequestPreference, Preference: core.Preference(g.options.applyLeaderTag(p))}); err != nil {
		return fmt.Errorf("%s: %w", op, err)
	}
	return nil
}

// VoteInMemory gives this in-memory member a vote even if other members keep the group on disk. By default, only
// members with a durable log vote if there are any. Processes without state on disk tend to be short-lived, and the
// group can lose its quorum if several voters stop at once.
//
// Use the option for a process that runs as reliably as the members on disk, such as a third voter in addition to two
// on disk. It has no effect if no member is on disk.
func VoteInMemory() Option {
	return func(o *options) error {
		o.voteInMemory, o.local = true, append(o.local, "VoteInMemory")
		return nil
	}
}
