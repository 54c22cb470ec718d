package clientopt

import "context"

// Stage describes the values for which a client reserves memory.
type Stage uint8

const (
	Unread  Stage = iota // about to be read from a disk or copied, and reported again as Fetched
	Fetched              // the result of a read
	Written              // the result of a write that has taken effect
)

// Reserver admits size bytes of stored values before a client converts them. It may block. Its error ends the call.
type Reserver interface {
	Reserve(ctx context.Context, size int, stage Stage) error
}

// ReserverKey is the context key of a [Reserver].
type ReserverKey struct{}

// minReserved is the size in bytes below which a result is not reported, so that small calls and renewals cost nothing.
const minReserved = 4 << 10

// Reserve calls the [Reserver] of ctx, if it has one.
func Reserve(ctx context.Context, size int, stage Stage) error {
	if size >= minReserved {
		if r, ok := ctx.Value(ReserverKey{}).(Reserver); ok {
			return r.Reserve(ctx, size, stage)
		}
	}
	return nil
}
