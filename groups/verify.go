package groups

import (
	"context"
	"errors"
	"fmt"

	"github.com/mosaik-go/mosaik/groups/internal/host"
)

// ErrStateDiverged indicates that members have different states after the same commands, or that a member encodes one
// state in different ways; see [Group.Verify].
var ErrStateDiverged = host.ErrStateDiverged

// Verify compares the states of the members at one index, which is at least the index that this member has applied. Each
// member hashes the output of its [Snapshotter] while the group continues to accept commands. Members also do this by
// themselves; see [WithoutStateComparison].
//
// Verify returns nil only if every member that is not lost was compared and all hashes are equal. If they differ, the error wraps
// [ErrStateDiverged], and names the members that differ from the majority and the last index at which all agreed.
// A member with [Member.Lost] is skipped, and a warning in the log names it.
//
// Any other error means that the result is unknown. It wraps [ErrNotSnapshotter] if the state machine has no snapshots, and
// [ErrOffline] if there was no leader for [Consensus.Patience]. Otherwise it names the members that could not be compared,
// for example because they are down or lag.
func (g *handle) Verify(ctx context.Context) error {
	const op = "groups: verify"
	if err := g.checkUsable(ctx); err != nil {
		return fmt.Errorf("%s: %w", op, err)
	}
	offline, err := g.host.Verify(ctx, g.done)
	switch {
	case err == nil, errors.Is(err, ErrStateDiverged), errors.Is(err, ErrNotSnapshotter):
		return err
	case offline:
		return &callError{op: op, outcome: ErrOffline, cause: err}
	default:
		return fmt.Errorf("%s: %w", op, err)
	}
}

// WithoutStateComparison turns off the automatic comparison of states on this member. The member does not hash its state,
// and starts no comparisons while it is the leader, so pass the option on all members or on none. [Group.Verify] still works.
//
// By default, the members of a [Snapshotter] compare their states within a minute of a change, or as often as 1% of a core
// per node allows. A member that differs from the majority emits [StateDiverged].
func WithoutStateComparison() Option {
	return func(o *options) error {
		o.noComparison, o.local = true, append(o.local, "WithoutStateComparison")
		return nil
	}
}
