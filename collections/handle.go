package collections

import (
	"context"
	"io"
	"sync"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/groups"
)

// handle has the methods that the handles of all kinds have in common.
type handle struct {
	core  core
	slots *sync.Pool // *slotOf[K, V] of earlier reads by key
}

func handleOf(c core) handle { return handle{c, new(sync.Pool)} }

// openHandle is join for handles with Go types.
func openHandle(net *mosaik.Network, k kind, name string, reader bool, of, ranks pair, opts []Option) (handle, error) {
	c, err := join(net, k, name, reader, of, ranks, opts)
	if err != nil {
		return handle{}, err
	}
	return handleOf(c), nil
}

// Len returns the number of elements in this node's copy.
func (h handle) Len() (n int) { return h.core.length() }

// Version returns the version that reads show now.
func (h handle) Version() Version { return h.core.version() }

// Resume returns the position from which Watch continues with the changes that reads do not show yet, see
// [Change.Resume]. Unlike a version it names the collection's history, so Watch answers with a [Reset] if the collection
// has begun again since.
func (h handle) Resume() Version { return h.core.resume() }

// Strong waits until this node has applied every write that was committed on any node before the call. Later
// reads show them. It fails as a strong query of a group does.
func (h handle) Strong(ctx context.Context) error { return h.core.strong(ctx) }

// When returns the conditions of the collection.
func (h handle) When() *When { return h.core.when() }

// Status returns the state of the collection on this node.
func (h handle) Status() Status { return h.core.status() }

// Close closes the handle: its writes fail with [ErrClosed], and its reads return nothing. Closing the last
// handle of a node leaves the collection; see Close of [groups.Group] for what it waits for. Close is
// idempotent.
func (h handle) Close() error { return h.core.close() }

// Export writes the elements of this node's copy as JSON, one per line, as of one version; see
// [MapReader.Strong]. A header line describes the collection, and a trailer line has the number of elements,
// so that Import detects truncated files. codec.JSON documents the JSON form of Go values.
func (h handle) Export(ctx context.Context, w io.Writer) error { return h.core.export(ctx, w) }

// Backup writes the whole collection to w while writes continue, and returns the version that it has, see Backup of
// [groups.Group]. A collection that does not exist yet begins with a backup if it is opened with
// WithGroup(groups.StartFrom(...)), or after the command "mosaik store restore". For single elements see Export.
func (h handle) Backup(ctx context.Context, w io.Writer) (Version, error) {
	return h.core.backup(ctx, w)
}

// RecoveryPlan asks all nodes that can be reached what they have, and says what Recover would do. It changes nothing.
func (h handle) RecoveryPlan(ctx context.Context) (groups.Plan, error) {
	return h.core.recoveryPlan(ctx)
}

// Recover has the nodes of a plan continue without those that are missing, when most writers are lost for good. What
// only the missing ones had is lost. See Recover of [groups.Group].
func (h handle) Recover(ctx context.Context, p groups.Plan) error { return h.core.recover(ctx, p) }

// Merge merges the collection with a conflicting history that was bootstrapped separately. history is one of the names
// in Status().Group.Conflicts. See Merge of [groups.Group].
func (h handle) Merge(ctx context.Context, history string) error { return h.core.merge(ctx, history) }

// RemoveMember takes a node out of the collection that will not come back, so that the next failure does not count
// double. See RemoveMember of [groups.Group].
func (h handle) RemoveMember(ctx context.Context, peer mosaik.PeerID) error {
	return h.core.removeMember(ctx, peer)
}
