package collections

import (
	"context"
	"io"
	"sync"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/groups"
)

// handle provides the methods that are common to all kinds of collections.
type handle struct {
	baseHandle
	core core
	// local is core with its local reads. The handle through which a client writes has none.
	local replicaCore
	// jobs is set for the writers of a queue.
	jobs jobCore
	// buffers pools *entryBufferOf[K, V] values, so that reads by key do not allocate.
	buffers *sync.Pool
}

func replicaHandle(c replicaCore, jobs jobCore) handle {
	return handle{baseHandleOf(c), c, c, jobs, new(sync.Pool)}
}

// openHandle opens a collection and wraps it in a handle.
func openHandle(net *mosaik.Network, k kind, name string, reader bool, pair, priorityPair typePair, opts []Option) (handle, error) {
	o, err := parseOptions(name, opts)
	if err != nil {
		return handle{}, err
	}
	c, err := openMember(net, k, &o, reader, pair, priorityPair)
	if err != nil {
		return handle{}, err
	}
	h := replicaHandle(c, nil)
	if k.prioritized && !reader {
		h.jobs = newMemberClaimer(c, &o)
	}
	return h, nil
}

// Len returns the number of elements in the local replica.
func (h handle) Len() (n int) { return h.local.length() }

// Version returns the version of the local replica.
func (h handle) Version() Version { return h.local.version() }

// Resume returns the position from which Watch delivers the changes that reads do not yet reflect; see [Change.Resume].
// Unlike a version, the position identifies the collection's history, so Watch delivers a [Reset] if the collection has
// since been bootstrapped again.
func (h handle) Resume() Version { return h.local.resume() }

// Strong waits until this node has applied every write that was committed before the call, which makes the following
// reads linearizable. It returns the errors of a strong query on a group.
func (h handle) Strong(ctx context.Context) error { return h.local.strong(ctx) }

// When returns methods that wait for conditions of the collection.
func (h handle) When() *When { return h.local.when() }

// Status returns the state of the collection on this node.
func (h handle) Status() Status { return h.local.status() }

// Close closes the handle. Afterwards, writes fail with [ErrClosed] and reads return nothing. When a node closes its
// last handle, it leaves the collection's group; see [groups.Group.Close] for what that waits for. Close is idempotent.
func (h handle) Close() error { return h.core.close() }

// Export writes a consistent snapshot of the local replica as JSON, one element per line. Call Strong first to include
// all committed writes. A header line describes the collection, and a trailer line holds the number of elements so that
// Import can detect truncation. codec.JSON documents the JSON form of Go values.
func (h handle) Export(ctx context.Context, w io.Writer) error { return h.core.export(ctx, w) }

// Backup writes the whole collection to w without blocking writes, and returns the version of the backup; see
// [groups.Group.Backup]. To bootstrap a new collection from a backup, open it with WithGroup(groups.StartFrom(...)) or
// run "mosaik store restore". Use Export to process individual elements.
func (h handle) Backup(ctx context.Context, w io.Writer) (Version, error) {
	return h.local.backup(ctx, w)
}

// RecoveryPlan queries the state of all reachable nodes and returns what Recover would do. It changes nothing.
func (h handle) RecoveryPlan(ctx context.Context) (groups.Plan, error) {
	return h.local.recoveryPlan(ctx)
}

// Recover resumes the collection on the nodes of a plan after a permanent quorum loss. Writes that only the missing
// nodes had are lost. See [groups.Group.Recover].
func (h handle) Recover(ctx context.Context, p groups.Plan) error { return h.local.recover(ctx, p) }

// Merge merges the collection with a conflicting history that was bootstrapped separately. history is one of the names
// in Status().Group.Conflicts. See Merge of [groups.Group].
func (h handle) Merge(ctx context.Context, history string) error { return h.local.merge(ctx, history) }

// RemoveMember removes a node that will not return, so that the collection can tolerate another failure. See
// [groups.Group.RemoveMember].
func (h handle) RemoveMember(ctx context.Context, peer mosaik.PeerID) error {
	return h.local.removeMember(ctx, peer)
}
