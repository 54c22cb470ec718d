package collections

import (
	"context"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/replica"
)

// backend executes the commands of a collection, and provides the state that they are built from. Each role of a handle has
// one implementation:
//
//   - A [member] proposes commands to the group, and reads the local replica.
//   - A [client] sends commands and reads to a member.
//   - A [proxy] is a member that executes the commands of clients.
//   - A [txn] applies commands to a private copy of the collection.
//
// Jobs, locks and logs are built on a collection, and so work with each backend; see [claimer], [lock] and [logCore].
type backend interface {
	executor
	stateReader
	compatibility
	sourceStore
	close() error
}

// executor is the part of a backend that writes.
type executor interface {
	// prepareWrite must be called before a write encodes anything.
	prepareWrite(context.Context) error
	// declare adds the handle's types to the schema; see [collection.ensureDeclared].
	declare(context.Context) error
	// writeID returns the identity that the caller has given to a write, or nil.
	writeID(context.Context) (*writeID, error)
	// apply executes a command. The result is never nil.
	apply(context.Context, replica.Command) (*result, Version, error)
	// applyMany executes commands in one call of the group, without the preparations of apply.
	applyMany(context.Context, ...replica.Command) ([]*result, error)
	// abort reports that a write has failed before it reached apply.
	abort(error)
	// awaitTurn waits until a command that is in the wait queue should be sent again.
	awaitTurn(context.Context, *replica.Command) error
}

// stateReader is the part of a backend that reads.
type stateReader interface {
	// perform serves an exchange on the local replica, or at a client's member.
	perform(context.Context, exchange, callMode) error
	// inspect calls f with the local state machine, unless the handle is closed or has none. f must not modify it.
	inspect(f func(*stateMachine))
	// readRow returns the row that a check refers to. free is false if other callers are waiting for the row.
	readRow(ctx context.Context, checks []replica.Check) (row result, free bool, err error)
	// schema and version describe the latest state that the handle has seen.
	schema() replica.Schema
	version() Version
	// strong waits until that state includes all committed writes.
	strong(context.Context) error
	// now returns the group's time in Unix nanoseconds.
	now() int64
	// sleep waits for d. It returns false if ctx is done or the handle stops first.
	sleep(ctx context.Context, d time.Duration) bool
}

// compatibility is the part of a backend that makes up for what the replicas of earlier releases cannot do.
type compatibility interface {
	// supports returns false if some member is known not to support a command.
	supports(replica.Command) bool
	// pushAll executes the Push and Schedule operations of pushes as one command, with its checks and its Identity. full reports
	// that nothing was executed because the queue has no ready or delayed row to evict. The result is never nil.
	pushAll(ctx context.Context, pushes replica.Command) (a *result, full bool, version Version, err error)
	// replicasParseJSON reports whether the replicas can add JSON numbers and check JSON values for a write with the context
	// ctx. Earlier releases cannot, and only deduplication keeps them out of the collection.
	replicasParseJSON(ctx context.Context) bool
	// removeJSON is [collection.applyRemoval] for replicas that do not parse JSON.
	removeJSON(context.Context, replica.Op) (*result, Version, error)
}
