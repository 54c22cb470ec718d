package groups

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"strings"

	"github.com/mosaik-go/mosaik/codec"
	format "github.com/mosaik-go/mosaik/groups/internal/backup"
	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/internal/host"
	"github.com/mosaik-go/mosaik/groups/internal/transfer"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/panics"
	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
	"github.com/mosaik-go/mosaik/internal/node"
)

// Divergence holds the commands of a history that lost a merge and that were not applied unchanged in the winning
// history. docs/operate/split-brain.md explains histories and merges.
type Divergence[C any] struct {
	From     string // short name of the losing history, as in Status
	Into     string // short name of the winning history; empty until it is decided
	First    Index  // index of the first command in From; the indices are consecutive
	Commands []C

	// Snapshot writes the final state of From, in the format of the state machine's [View]. It is nil unless this
	// member's log was compacted. In that case Commands holds only the most recent commands, and the snapshot is the
	// only record of the earlier ones. WriteTo waits until the state machine has applied all of From. For a
	// [PartKeeper], it writes a backup in the format of [Group.Backup] instead, which includes the parts.
	//
	// The two most recent snapshots are kept until the group is closed on this node, and only in memory, even on a
	// durable member. WriteTo fails once the snapshot has been released.
	Snapshot io.WriterTo
}

// ErrStateGone indicates that the snapshot of a [Divergence] has been released.
var ErrStateGone = transfer.ErrStateGone

// MergeRepropose lets two histories of a group merge by themselves, although both have writes. The commands of the losing
// history are proposed again in the winning history, in order and exactly once, so they are applied to a state that their
// callers did not see. Pass the option to [Join] on every member, because the log does not record it. Without a merge policy
// or [AvailabilityFirst], such histories wait for [Group.Merge].
//
// A history cannot be proposed again if compaction has removed commands that the other history lacks. If only one
// history is in that condition, it wins, unless a recovery has replaced it or [ExpectMembers] protects the other one. A loser in that
// condition is handled as with [MergeSurface], regardless of the policy: its members emit a [Diverged] event and keep a [Divergence]
// with its final state.
// With this policy and without [AvailabilityFirst], such a loser on disk merges only on request.
func MergeRepropose() Option {
	return func(o *options) error {
		o.merge, o.resolve, o.shared = core.MergeRepropose, nil, o.shared|core.PartMerge
		return nil
	}
}

// MergeSurface selects the merge policy that discards the commands of the losing history. Each member of that history
// emits a [Diverged] event and keeps the commands for [Group.Divergences]. Commands from the common past of both
// histories are kept. The status reports the discarded commands as dropped writes, even if the program executes them
// again. The merge policy is shared by all members; see [Policy].
func MergeSurface() Option {
	return func(o *options) error {
		o.merge, o.resolve, o.shared = core.MergeSurface, nil, o.shared|core.PartMerge
		return nil
	}
}

// MergeFunc selects the merge policy that proposes the result of resolve in place of the commands of the losing
// history. Commands that resolve omits are discarded, and all commands are reported as with [MergeSurface]. The
// status reports the commands that resolve does not return unchanged as an upper bound of the dropped writes.
//
// One member of the losing history calls resolve. If that member fails, another member calls it again, so the result
// must depend only on the argument. resolve must not block. If it panics, no commands are proposed.
//
// The merge policy is shared by all members (see [Policy]), but the function is not: pass it to [Join] on every member.
func MergeFunc[C any](resolve func(Divergence[C]) []C) Option {
	return func(o *options) error {
		if resolve == nil {
			return errors.New("groups: MergeFunc: the function is nil")
		}
		o.merge, o.resolve, o.shared = core.MergeResolve, resolve, o.shared|core.PartMerge
		return nil
	}
}

// resolver is the function passed to MergeFunc, for encoded commands.
type resolver = func([]core.Item) []core.Resolved

// newResolver adapts the function passed to MergeFunc to the engine, which handles only encoded commands. It returns
// nil if chosen is nil.
func newResolver[C any](chosen any, c codec.Codec[C], log *slog.Logger) (resolver, error) {
	if chosen == nil {
		return nil, nil
	}
	resolve, ok := chosen.(func(Divergence[C]) []C)
	if !ok {
		return nil, fmt.Errorf("%w: MergeFunc was given a %T, but the command type is %T", ErrTypeMismatch, chosen, *new(C))
	}
	return guardResolver(log, func(items []core.Item) (out []core.Resolved) {
		d := Divergence[C]{First: 1}
		d.fill(c, items)
		// The winning history covers the active type of this one. Only a strict type shows that its members can parse another.
		encoder := c
		if len(items) > 0 && strings.Contains(items[0].Types.Last(), wirefmt.StrictMark) {
			encoder = submittingCodec(c)
		}
		header := portableHeader(encoder)
		for _, cmd := range resolve(d) {
			if payload, err := encoder.Append(slices.Clone(header), &cmd); err == nil && len(payload)-len(header) <= MaxCallBytes {
				out = append(out, core.Resolved{Count: 1, Payload: payload})
			}
		}
		return out
	}), nil
}

// guardResolver returns a resolver that proposes nothing if resolve panics.
func guardResolver(log *slog.Logger, resolve resolver) resolver {
	return func(items []core.Item) (out []core.Resolved) {
		if p := panics.Isolate(func() { out = resolve(items) }); p != nil {
			p.Log(log, "the function of MergeFunc panicked; the commands of the losing history are only in Group.Divergences")
		}
		return out
	}
}

// Omitted implements core.Auditor. It compares commands in their current encoding, because the log may hold older types.
func (a *adapter[C, Q, R]) Omitted(calls, resolved []core.Item) (n int) {
	c, balance := a.payloads.codec, make(map[string]int)
	count := func(items []core.Item, delta int) {
		var d Divergence[C]
		d.fill(c, items)
		for i := range d.Commands {
			encoded, _ := c.Append(nil, &d.Commands[i]) // the resolver drops a command that it cannot encode
			balance[string(encoded)] += delta
		}
	}
	count(calls, 1)
	count(resolved, -1)
	for _, missing := range balance {
		n += max(missing, 0)
	}
	return n
}

// divergedState returns [Divergence.Snapshot].
func (g *handle) divergedState(n *host.DivergenceRecord) io.WriterTo {
	switch {
	case n.State == nil:
		return nil
	case g.table == nil:
		return n.State
	}
	return divergedBackup{n.State, func(index Index) *format.Header {
		h := backupHeader(g.host, g.network, g.schema, index, id.Random())
		h.History = host.HistoryName(n.From)
		return h
	}}
}

// fill decodes items into d. It omits commands that cannot be decoded, because they had no effect on any member.
func (d *Divergence[C]) fill(c codec.Codec[C], items []core.Item) {
	payloads := payloadReader[C]{codec: c}
	for i := range items {
		if i == 0 {
			d.First = Index(items[i].First)
		}
		before := len(d.Commands)
		if err := payloads.appendCommands(&d.Commands, &items[i]); err != nil {
			d.Commands = d.Commands[:before]
		}
	}
}

// Divergences returns the commands that were not applied unchanged in the last 16 merges that this member took part in,
// oldest first. They are kept only in memory, even with a durable log, so read them when the [Diverged] event arrives.
func (g *Group[C, Q, R]) Divergences() []Divergence[C] {
	var out []Divergence[C]
	for _, n := range g.host.Divergences.List() {
		d := Divergence[C]{From: host.HistoryName(n.From), Into: host.HistoryName(n.Into), First: 1}
		d.fill(g.adapter.payloads.codec, n.Items)
		d.Snapshot = g.divergedState(n)
		out = append(out, d)
	}
	return out
}

// divergedBackup writes the final state of a [PartKeeper] as a backup.
type divergedBackup struct {
	state  *transfer.FinalState
	header func(Index) *format.Header
}

func (b divergedBackup) WriteTo(w io.Writer) (int64, error) {
	out := &countingWriter{to: w}
	err := b.state.Use(func(v transfer.View) error {
		view := v.(*transfer.PartView)
		set := view.Parts.Clone()
		defer set.Release()
		return writeState(context.Background(), b.header(Index(view.Index)), view, set, out)
	})
	return out.written, err
}

// savedCommand is a line in the copy of a state machine without snapshots.
type savedCommand struct {
	Index   Index           `json:"index"`
	Command json.RawMessage `json:"command,omitempty"` // for people; missing if encoding/json cannot represent the command
	Encoded []byte          `json:"encoded"`           // by the group's codec
}

// commandWriter returns [host.GroupConfig.WriteCommands].
func commandWriter[C any](c codec.Codec[C]) func([]core.Item, io.Writer) error {
	return func(items []core.Item, w io.Writer) error {
		out := json.NewEncoder(w)
		for i := range items {
			var d Divergence[C]
			d.fill(c, items[i:i+1])
			for j := range d.Commands {
				encoded, err := c.Append(nil, &d.Commands[j])
				if err != nil {
					return err
				}
				text, _ := json.Marshal(&d.Commands[j])
				if err := out.Encode(savedCommand{d.First + Index(j), text, encoded}); err != nil {
					return err
				}
			}
		}
		return nil
	}
}

// countingWriter counts the bytes that are written to another writer.
type countingWriter struct {
	to      io.Writer
	written int64
}

func (w *countingWriter) Write(p []byte) (int, error) {
	n, err := w.to.Write(p)
	w.written += int64(n)
	return n, err
}

// MergeOption is an option of [Group.Merge].
type MergeOption func(*mergeOptions)

type mergeOptions node.MergeOrder

// KeepHistory makes a merge keep the given history, which must be this member's or the conflicting one.
func KeepHistory(history string) MergeOption { return func(o *mergeOptions) { o.Keep = history } }

// DropWrites lets a merge drop the writes of a history that saves no copy, such as a history in memory.
func DropWrites() MergeOption { return func(o *mergeOptions) { o.DropWrites = true } }

// Merge ends a conflict between this member's history and another, which must be one of the names in [Status.Conflicts].
// Two histories are in conflict if each has writes that the other lacks; see docs/operate/split-brain.md. One call on any
// member of either history is enough. It keeps the history that the conflict's note recommends, unless [KeepHistory] chooses.
// The note recommends neither of two unrelated histories on disk that both have writes, so Merge fails without that option.
//
// The merge changes nothing that the kept history has written. A collection also gets those writes of the other history
// that do not touch the same data. Any other state machine gets none of its commands. With a merge policy or [AvailabilityFirst],
// such a state machine gets what the policy says instead.
// Members on disk save a copy of what is dropped, which their [Status] names, and all members report it in
// [Group.Divergences]. If the other history has writes and saves no copy, Merge fails without [DropWrites]. A merge cannot be undone.
//
// Merge returns when the histories have merged. Members of the losing history go online again shortly afterwards. Merge
// fails if the merge has not started within [Consensus.Patience] or 4 s, whichever is longer. The kept history needs a
// leader, and the members of both must support each other's commands. The error wraps [ErrNotApplied] if nothing has changed,
// or [ErrOutcomeUnknown] if the merge may have started. It is safe to call Merge again: no command is applied twice.
func (g *handle) Merge(ctx context.Context, history string, opts ...MergeOption) error {
	const op = "groups: merge"
	if err := g.checkUsable(ctx); err != nil {
		return notApplied(op, err)
	}
	order := mergeOptions{History: history}
	for _, opt := range opts {
		if opt == nil {
			return notApplied(op, errors.New("an option is nil"))
		}
		opt(&order)
	}
	if outcome, err := g.host.Merge(ctx, g.done, node.MergeOrder(order)); err != nil {
		return callFailure(op, outcome, err)
	}
	return nil
}
