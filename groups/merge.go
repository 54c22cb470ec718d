package groups

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/mosaik-go/mosaik/codec"
	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/internal/host"
	"github.com/mosaik-go/mosaik/groups/internal/transfer"
	"github.com/mosaik-go/mosaik/id"
)

// Divergence is commands that a history of the group held when it merged into another one, and that were not taken over
// as they are. Histories and merging are explained in docs/groups.md.
type Divergence[C any] struct {
	From     string // the history that is over, by the name that Status has
	Into     string // the one that took its place; empty while it is not decided
	First    Index  // of the first command in From; the others follow without gaps
	Commands []C

	// Snapshot writes the state that the machine had at the end of From, as its [View] does. It is nil unless this
	// member's log was cut: then Commands are only the last ones, and the state is all that is left of those before. It
	// waits for the machine to come to the end of From. The latest two states are kept, in memory also by a durable
	// member, until the group is closed on this node; after that WriteTo fails.
	Snapshot io.WriterTo
}

// ErrStateGone reports that the state of a [Divergence] is not kept any more.
var ErrStateGone = transfer.ErrStateGone

// MergeRepropose is the default of what happens when two histories of a group that were founded or continued apart
// from each other meet: all commands of the losing one are proposed again in the winning one, in their order, each
// exactly once. Nothing that was acknowledged is lost, but commands take effect after commands that they did not see.
//
// A history whose log was cut so that it lacks commands that the other one does not have either cannot be proposed
// again. If that is so of one of the two, the other one loses. If it is so of both, the loser is handled as by
// [MergeSurface], whatever the policy: its members have a [Diverged] event and a [Divergence] with the state that it
// had.
func MergeRepropose() Option {
	return func(o *options) error {
		o.merge, o.resolve, o.common = core.MergeRepropose, nil, o.common|core.PartMerge
		return nil
	}
}

// MergeSurface has merges drop the commands of the losing history: each member of it reports them by a [Diverged]
// event and keeps them for [Group.Divergences]. Commands that both histories have from a common past stay.
// How a group merges is a setting that all members have in common, see [Policy].
func MergeSurface() Option {
	return func(o *options) error {
		o.merge, o.resolve, o.common = core.MergeSurface, nil, o.common|core.PartMerge
		return nil
	}
}

// MergeFunc has resolve say which commands are proposed in place of those of the losing history. It is called by one
// member of that history, or by several after each other if the first fails, so its answer must depend on its argument
// alone; it must not block. Commands that it leaves out are dropped; all are reported as by [MergeSurface]. Should it
// panic, nothing is proposed. That it is a function is a setting that all members have in common, see [Policy]; the
// function itself must be given to every member.
func MergeFunc[C any](resolve func(Divergence[C]) []C) Option {
	return func(o *options) error {
		if resolve == nil {
			return errors.New("groups: MergeFunc: the function is nil")
		}
		o.merge, o.resolve, o.common = core.MergeResolve, resolve, o.common|core.PartMerge
		return nil
	}
}

// resolver makes the application's function usable for the engine, which knows bytes only.
func resolver[C any](chosen any, c codec.Codec[C]) (func([]core.Item) []core.Resolved, error) {
	if chosen == nil {
		return nil, nil
	}
	resolve, ok := chosen.(func(Divergence[C]) []C)
	if !ok {
		return nil, fmt.Errorf("%w: MergeFunc has a %T, commands are %T", ErrTypeMismatch, chosen, *new(C))
	}
	head := newPayloadWriter("", schemaOf(c, id.ID{})).head
	return func(items []core.Item) (out []core.Resolved) {
		defer func() {
			if recover() != nil {
				out = nil
			}
		}()
		d := Divergence[C]{First: 1}
		d.fill(c, items)
		for _, cmd := range resolve(d) {
			if payload, err := c.Append(slices.Clone(head), &cmd); err == nil && len(payload)-len(head) <= MaxCallBytes {
				out = append(out, core.Resolved{Count: 1, Payload: payload})
			}
		}
		return out
	}, nil
}

// fill decodes commands. What the codec cannot read had no effect on any member and is left out.
func (d *Divergence[C]) fill(c codec.Codec[C], items []core.Item) {
	a := adapter[C, struct{}, struct{}]{payloads: payloadReader[C]{codec: c}}
	for i := range items {
		if i == 0 {
			d.First = Index(items[i].First)
		}
		before := len(a.commands)
		if err := a.decode(&items[i]); err != nil {
			a.commands = a.commands[:before]
		}
	}
	d.Commands = a.commands
}

// Divergences returns the commands that merges did not take over as they are, of the latest 16 merges that this member
// took part in, oldest first. They are kept in memory only, also with a durable log: read them when the [Diverged]
// event comes.
func (g *Group[C, Q, R]) Divergences() []Divergence[C] {
	var out []Divergence[C]
	for _, n := range g.host.Diverged() {
		d := Divergence[C]{From: host.HistoryName(n.From), Into: host.HistoryName(n.Into), First: 1}
		d.fill(g.codec, n.Items)
		if n.State != nil {
			d.Snapshot = n.State
		}
		out = append(out, d)
	}
	return out
}

// Merge merges this member's history with a conflicting one. history is one of the names in [Status].Conflicts.
//
// Two histories are in conflict if both are on disk and were bootstrapped separately with an [ExpectMembers] of 2 or
// more. They usually belong to different installations, so they merge only on request. One call on any member of either
// history is enough. The merge then follows the group's merge policy: by default, the commands of the losing history are
// applied after those of the winning one. If both logs were compacted, the loser's state is discarded, see
// [Group.Divergences]. A merge cannot be undone, so back up both histories first.
//
// Merge returns when the histories have merged. Members of the losing history go online again shortly afterwards. It fails
// if the merge has not started within the Patience of [Consensus], but at least 4 s: both histories need a leader, and
// their members must know each other's commands. An error wraps [ErrNotApplied] if nothing has changed, or
// [ErrOutcomeUnknown] if the merge may have begun. It is safe to call Merge again: no command is applied twice.
func (g *Group[C, Q, R]) Merge(ctx context.Context, history string) error {
	const op = "groups: merge"
	if err := g.usable(ctx); err != nil {
		return notApplied(op, err)
	}
	if outcome, err := g.host.Merge(ctx, g.done, history); err != nil {
		return failure(op, outcome, err)
	}
	return nil
}
