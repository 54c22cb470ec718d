package groups

import (
	"context"
	"errors"
	"fmt"

	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/internal/base/sizelimit"
	"github.com/mosaik-go/mosaik/internal/bridge/groupformat"
)

// admitLargeCall returns an error unless all members can handle the encoded commands of a call. Before the first large value of a
// collection, it makes the group exclude v0.14; see largecalls.go in package core.
func (g *handle) admitLargeCall(ctx context.Context, op string, commands []byte, count int) error {
	if len(commands) > MaxCallBytes {
		return &callError{op: op, outcome: ErrTooLarge, note: fmt.Sprintf("they have %d bytes, and the limit is %d", len(commands), MaxCallBytes)}
	}
	s := g.host.State()
	if s.Policy.Types.AllowsLargeValues() {
		return nil
	}
	needsFormat := g.hasLargeValue(commands, count)
	if !needsFormat && len(commands) <= sizelimit.Previous {
		return nil
	}
	if blockers := g.host.Types.PreviousRelease(s); blockers != "" {
		return &callError{op: op, outcome: ErrTooLarge,
			note: "the limit is 1 MiB, and 256 KiB for a job's result, because " + blockers + "; upgrade all members"}
	}
	if !needsFormat {
		return nil
	}
	return g.allowLargeValues(ctx, op)
}

// hasLargeValue reports whether one of the encoded commands has groupformat.LargeValues.
func (g *handle) hasLargeValue(commands []byte, count int) (found bool) {
	if g.formats == nil {
		return false
	}
	_ = eachCommand(commands, count, func(raw []byte) error { // this member has just encoded them
		found = found || g.formats.OfCommand(raw, groupformat.LargeValues-1) >= groupformat.LargeValues
		return nil
	})
	return found
}

// allowLargeValues asks the leader to exclude v0.14, and waits for that for up to Patience.
func (g *handle) allowLargeValues(ctx context.Context, op string) error {
	waitCtx, cancel := context.WithTimeout(ctx, g.options.consensus.Patience)
	defer cancel()
	failure, err := g.host.AllowLargeValues(waitCtx, g.done)
	s := g.host.State()
	switch {
	case err == nil:
		return nil
	case ctx.Err() != nil:
		return notApplied(op, context.Cause(ctx))
	case failure == core.FailedFenced:
		return callFailure(op, failure, nil)
	case failure != core.FailedOffline && !errors.Is(err, context.DeadlineExceeded):
		return notApplied(op, err)
	}
	if blockers := g.host.Types.Disconnected(s); s.Online && blockers != "" {
		return &callError{op: op, outcome: unknownReleaseError{}, note: blockers + " and may run v0.14; start or remove the missing members"}
	}
	return g.annotateError(callFailure(op, core.FailedOffline, nil))
}

// unknownReleaseError is an ErrOffline for a large value that must wait for a disconnected member. Unlike ErrTooLarge, it lets
// callers retry instead of discarding the value.
type unknownReleaseError struct{}

func (unknownReleaseError) Error() string {
	return ErrNotApplied.Error() + ": the first large value needs all members"
}

func (unknownReleaseError) Unwrap() error { return ErrOffline }
