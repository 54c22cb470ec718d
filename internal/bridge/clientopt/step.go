package clientopt

import (
	"context"
	"time"
)

// Delivery describes the job, item or batch that the bearer of a lease token is processing.
type Delivery struct {
	Token string
	// First and Last are the offsets of a cursor's batch. They are zero for a job and for the item of a worker group.
	First, Last uint64
	// FirstTime and LastTime are the times of those items. The item of a worker group has only LastTime.
	FirstTime, LastTime time.Time
}

// Attempt identifies the steps of a [Delivery]. Its methods fail with collections.ErrLost if the bearer has lost its lease.
type Attempt interface {
	// ID implements collections.Job.ID.
	ID(context.Context) (string, error)
	// BindStep is like collections.Step, but all writes with the context count as one call, so the bearer must detect the reuse
	// of a step. key is the default key of a job that the step enqueues.
	BindStep(ctx context.Context, name string) (_ context.Context, key string, err error)
}

// Batch is an inclusive range of offsets.
type Batch struct {
	First uint64 `json:"first"`
	Last  uint64 `json:"last"`
}

type pinnedKey struct{}

// CollectPinned returns a context with which Cursor.AcquireLease appends the batches that the reader must deliver whole.
func CollectPinned(ctx context.Context, batches *[]Batch) context.Context {
	return context.WithValue(ctx, pinnedKey{}, batches)
}

// NotePinned passes a batch to the caller of [CollectPinned], if there is one. It ignores the zero batch.
func NotePinned(ctx context.Context, b Batch) {
	if batches, ok := ctx.Value(pinnedKey{}).(*[]Batch); ok && b != (Batch{}) {
		*batches = append(*batches, b)
	}
}
