package jsoncollection

import (
	"context"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/bridge"
	"github.com/mosaik-go/mosaik/internal/bridge/clientopt"
)

// Backend has the operations of a JSON client that package collections does not export.
type Backend interface {
	// WithProgressTimeout returns a context that is canceled after d, or later if the client's quorum is too distant
	// for d. The time during which the collection's data advances on a slow link does not count.
	WithProgressTimeout(ctx context.Context, d time.Duration) (context.Context, context.CancelFunc)

	// QuorumSilence returns the result of bridge.Groups.QuorumSilence for the replica that the client uses. known is
	// false if that replica is on another node.
	QuorumSilence() (_ time.Duration, known bool)

	// Skip uses up the idempotency key of ctx for a write that has no effect. If an earlier write with that key was
	// applied, Skip returns its outcome instead.
	Skip(ctx context.Context) (clientopt.Outcome, error)

	// WatchKeys calls yield with the selected changes of a map that has types. Whenever the client has caught up, it
	// also yields a change of kind zero with the version and the position that it has reached.
	WatchKeys(ctx context.Context, w clientopt.KeyWatch, yield func(collections.Change[text, text]) bool) error

	// AttemptOf returns the attempt of a delivery from a queue or a log. It fails with [collections.ErrLost] if the
	// token is invalid.
	AttemptOf(context.Context, clientopt.Delivery) (clientopt.Attempt, error)

	// ReadyJobs returns the number of a queue's ready jobs after the latest call of TakeLease, up to a limit.
	ReadyJobs() int

	// RunJobBatch executes a batch on a queue.
	RunJobBatch(context.Context, clientopt.JobBatch) (clientopt.JobBatchResult[collections.LeasedJob[text, text, text]], error)

	// RunItemBatch executes a batch on a worker group, which must belong to this client of a log.
	RunItemBatch(context.Context, *collections.Workers[text], clientopt.JobBatch) (clientopt.JobBatchResult[collections.LeasedItem[text]], error)
}

// BackendOf returns the backend of a client of package collections. For a [Conn], pass its field Client.
func BackendOf(c Client) Backend { return bridge.Collections.ClientBackend(c).(Backend) }
