package groups

import (
	"context"
	"errors"
	"slices"

	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/internal/host"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
)

// WaitForUpgrade makes this member's calls wait if their commands use something, such as a new field, that the program
// of another member does not support. By default such calls fail with [ErrUnsupportedByMember]. A call waits until all
// members support its commands, or until its context is done. It does not block later calls. Calls also wait for
// members that are down, so remove a permanently lost member with [Group.RemoveMember].
func WaitForUpgrade() Option {
	return func(o *options) error {
		o.waitForUpgrade, o.local = true, append(o.local, "WaitForUpgrade")
		return nil
	}
}

// Supports reports whether the group currently accepts cmd. It returns false while the program of some member does not
// support the command; [Group.Execute] would then fail with [ErrUnsupportedByMember], or wait if [WaitForUpgrade] is
// set. Use Supports to fall back to an older form of the command during an upgrade. The result is based on this
// member's latest view of the group, so Execute may still fail.
func (g *Group[C, Q, R]) Supports(cmd C) bool {
	w := g.payloadWriter(g.host.State().Policy.Types)
	if w.lossCheck == nil {
		return w.err == nil
	}
	payload, err := encodeCommands(g.codec, slices.Clone(w.header), []C{cmd})
	if err != nil {
		return true // Execute reports the encoding error
	}
	_, unsupported := w.convert(payload, 1)
	return unsupported == nil
}

// awaitTypeChange waits until the command types of the log differ from types, and returns the new types. unsupported is
// the reason why types cannot represent the commands of the call. Without WaitForUpgrade, it fails as soon as a member
// is known to block the change.
func (g *handle) awaitTypeChange(ctx context.Context, op string, types wire.Types, unsupported error) (wire.Types, error) {
	waitCtx, cancel := ctx, context.CancelFunc(func() {})
	if !g.options.waitForUpgrade {
		waitCtx, cancel = context.WithTimeout(ctx, g.options.consensus.Patience)
	}
	defer cancel()
	changed := func(s *host.State) bool { return s.Policy.Types != "" && s.Policy.Types != types }
	s, err := g.host.WaitState(waitCtx, g.done, func(s *host.State) bool {
		return changed(s) || !g.options.waitForUpgrade && s.Online && g.host.Types.Blockers(s) != ""
	})
	if err == nil && changed(s) {
		return s.Policy.Types, nil
	}
	e := &callError{op: op, outcome: ErrUnsupportedByMember, cause: errors.New(trimCodecError(unsupported)), note: g.host.Types.Blockers(s)}
	switch {
	case err == nil:
	case ctx.Err() != nil:
		e.cause, e.note = context.Cause(ctx), trimCodecError(unsupported)
	case waitCtx.Err() == nil:
		e.outcome, e.cause, e.note = ErrNotApplied, err, ""
	case !s.Online:
		return types, g.annotateError(callFailure(op, core.FailedOffline, nil))
	}
	return types, e
}
