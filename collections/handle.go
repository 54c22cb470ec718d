package collections

import (
	"context"
	"io"
	"sync"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections/internal/coding"
	"github.com/mosaik-go/mosaik/collections/internal/engine"
	"github.com/mosaik-go/mosaik/collections/internal/ephemeral"
	"github.com/mosaik-go/mosaik/collections/internal/jobqueue"
	"github.com/mosaik-go/mosaik/collections/internal/member"
	"github.com/mosaik-go/mosaik/collections/internal/traced"
	"github.com/mosaik-go/mosaik/groups"
)

// handle provides the methods that are common to all kinds of collections. The compiler generates wrappers of them for each
// instantiation of a handle. It is embedded as a pointer and its methods are not inlined, so that each wrapper is only a jump.
type handle struct {
	baseHandle
	core engine.Handle
	// local is the same value as core, with its local reads. The handle through which a client writes has none.
	local member.Handle
	// jobs is set for the writers of a queue.
	jobs jobqueue.Queue
	// ephemeral is set for the writers of a map.
	ephemeral ephemeral.Handle
	// buffers pools *coding.EntryBufferOf[K, V] values, so that reads by key do not allocate.
	buffers sync.Pool
}

func replicaHandle(c member.Handle, jobs jobqueue.Queue) *handle {
	return &handle{baseHandle: baseHandle{c, c}, core: c, local: c, jobs: jobs}
}

// tracedHandle is replicaHandle for an open replica, whose calls have spans, unlike those within a transaction.
func tracedHandle(m member.Opened) *handle {
	core := traced.Collection(m.Base(), m)
	return &handle{baseHandle: baseHandle{m, core}, core: core, local: traced.Member(m.Base(), m)}
}

// openHandle opens a collection and wraps it in a handle.
func openHandle(net *mosaik.Network, k engine.Kind, name string, reader bool, pair, priorityPair coding.Pair, opts []Option) (*handle, error) {
	m, o, err := openReplica(net, k, name, reader, pair, priorityPair, opts)
	if err != nil {
		return nil, err
	}
	h := tracedHandle(m)
	if k == engine.KindMap && !reader {
		h.ephemeral = traced.Ephemeral(m.Base(), ephemeral.New(m.Base(), o.Lease))
	}
	if k.Prioritized && !reader {
		h.jobs = traced.Queue(m.Base(), m.NewClaimer(o))
	}
	return h, nil
}

// openReplica parses the options and opens a member.
func openReplica(net *mosaik.Network, k engine.Kind, name string, reader bool, pair, priorityPair coding.Pair, opts []Option) (member.Opened, *engine.Config, error) {
	o, err := parseOptions(name, opts)
	if err != nil {
		return nil, nil, err
	}
	if err := o.checkScopes(k, replicaRole(reader)); err != nil {
		return nil, nil, err
	}
	m, err := member.Open(net, k, &o.Config, reader, pair, priorityPair)
	return m, &o.Config, err
}

// Len returns the number of elements in the local replica.
//
//go:noinline
func (h *handle) Len() (n int) { return h.local.Length() }

// Version returns the version of the local replica.
//
//go:noinline
func (h *handle) Version() Version { return h.local.Version() }

// Resume returns the position from which Watch delivers the changes that reads do not yet reflect; see [Change.Resume].
// Unlike a version, the position identifies the collection's history, so Watch delivers a [Reset] if the collection has
// since been bootstrapped again.
//
//go:noinline
func (h *handle) Resume() Version { return h.local.Resume() }

// Strong waits until this node has applied every write that was committed before the call, which makes the following
// reads linearizable. It returns the errors of a strong query on a group, and fails with [ErrTypeMismatch] if the handle's
// types are incompatible with the collection.
//
//go:noinline
func (h *handle) Strong(ctx context.Context) error {
	if err := h.local.Strong(ctx); err != nil {
		return err
	}
	return h.local.CheckSchema()
}

// When returns methods that wait for conditions of the collection.
//
//go:noinline
func (h *handle) When() *When { return &When{h.local.Admin().When(), h.local} }

// Status returns the state of the collection on this node.
//
//go:noinline
func (h *handle) Status() Status { return publicStatus(h.local.Status()) }

// Close closes the handle. Afterwards, writes fail with [ErrClosed] and reads return nothing. When a node closes its
// last handle, it leaves the collection's group; see [groups.Group.Close] for what that waits for. Close is idempotent.
//
//go:noinline
func (h *handle) Close() error { return h.core.Close() }

// Export writes a consistent snapshot of the local replica as JSON, one element per line. Call Strong first to include
// all committed writes. A header line describes the collection, and a trailer line holds the number of elements so that
// Import can detect truncation. codec.JSON documents the JSON form of Go values.
//
//go:noinline
func (h *handle) Export(ctx context.Context, w io.Writer) error { return h.core.Export(ctx, w) }

// Backup writes the whole collection to w without blocking writes, and returns the version of the backup; see
// [groups.Group.Backup]. To restore the backup, run "mosaik restore", or open a new collection with
// WithGroup(groups.StartFrom(groups.BackupIn(path, name))). Both revoke the leases in the backup. Use Export to process
// individual elements.
//
//go:noinline
func (h *handle) Backup(ctx context.Context, w io.Writer) (Version, error) {
	return h.local.Admin().Backup(ctx, w)
}

// RecoveryPlan queries the state of all reachable nodes and returns what Recover would do. It changes nothing.
//
//go:noinline
func (h *handle) RecoveryPlan(ctx context.Context) (groups.Plan, error) {
	return h.local.Admin().RecoveryPlan(ctx)
}

// Recover resumes the collection on the nodes of a plan after a permanent quorum loss. Writes that only the missing
// nodes had are lost. See [groups.Group.Recover].
//
//go:noinline
func (h *handle) Recover(ctx context.Context, p groups.Plan) error {
	return h.local.Admin().Recover(ctx, p)
}

// Merge merges the collection with a conflicting history, which must be one of the names in Status().Group.Conflicts.
// Merge of [groups.Group] describes when histories are in conflict, and when a merge needs an option.
//
//go:noinline
func (h *handle) Merge(ctx context.Context, history string, opts ...groups.MergeOption) error {
	return h.local.Admin().Merge(ctx, history, opts...)
}

// RemoveMember removes a node that will not return, so that the collection can tolerate another failure. See
// [groups.Group.RemoveMember].
//
//go:noinline
func (h *handle) RemoveMember(ctx context.Context, peer mosaik.PeerID) error {
	return h.local.Admin().RemoveMember(ctx, peer)
}

// Failed waits until the collection has failed on this node, for example because its store is not writable. Status
// reports the reason. Afterwards, reads return nothing and writes fail, so a process that depends on the collection
// should exit and be restarted.
func (w *When) Failed(ctx context.Context) (err error) {
	defer w.local.Base().Spans().StartCall(&ctx, "wait failed").End(&err)
	return w.group.Failed(ctx)
}

// When waits for conditions of a collection on this node. Each method returns immediately if its condition holds, and
// fails if ctx is done or the handle is closed.
type When struct {
	group *groups.When
	local member.Handle
}

// Online waits until the collection accepts writes and the local replica has caught up. It fails with [ErrTypeMismatch]
// if the handle's types are incompatible with the collection.
func (w *When) Online(ctx context.Context) (err error) {
	defer w.local.Base().Spans().StartCall(&ctx, "wait online").End(&err)
	if err := w.group.Online(ctx); err != nil {
		return err
	}
	return w.local.CheckSchema()
}

// Offline waits until the collection does not accept writes from this node.
func (w *When) Offline(ctx context.Context) (err error) {
	defer w.local.Base().Spans().StartCall(&ctx, "wait offline").End(&err)
	return w.group.Offline(ctx)
}

// Reaches waits until reads on this node reflect a version.
func (w *When) Reaches(ctx context.Context, v Version) (err error) {
	defer w.local.Base().Spans().StartCall(&ctx, "wait version").End(&err)
	return w.group.Committed().Reaches(ctx, v)
}

// Updated waits for the next change and returns its version. Writes that change nothing do not count. Changes between
// two calls can be missed; use [MapReader.Watch] to receive all changes.
func (w *When) Updated(ctx context.Context) (_ Version, err error) {
	defer w.local.Base().Spans().StartCall(&ctx, "wait updated").End(&err)
	before := w.local.Changed()
	for {
		committed := w.group.Committed()
		if now := w.local.Changed(); now != before {
			return now, nil
		}
		if _, err := committed.Changed(ctx); err != nil {
			return 0, err
		}
	}
}
