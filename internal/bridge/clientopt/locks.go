package clientopt

import "context"

// Place is the position of a caller among the waiters of a lock. It lets several calls of AcquireLease, also at different nodes,
// act as one wait.
type Place struct {
	// Turn is the position that the previous call has left, or zero. A call with Keep sets it if the lock was not granted.
	Turn uint64
	// Keep announces a further call, for which the position stays in the wait queue briefly.
	Keep bool
}

type placeKey struct{}

// WithPlace returns a context whose call of a lock's AcquireLease reads and updates *p.
func WithPlace(ctx context.Context, p *Place) context.Context {
	return context.WithValue(ctx, placeKey{}, p)
}

// PlaceOf returns the variable from [WithPlace], or a zero Place if ctx has none.
func PlaceOf(ctx context.Context) *Place {
	if p, ok := ctx.Value(placeKey{}).(*Place); ok {
		return p
	}
	return new(Place)
}
