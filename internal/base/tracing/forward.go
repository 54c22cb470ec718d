package tracing

import "context"

// forwardedKey is the context key of the *Parent that Forward has stored.
type forwardedKey struct{}

// Forward returns a context whose calls carry p as their trace context. It lets a node pass on the trace context
// of a client without recording spans, even if tracing is disabled.
func Forward(ctx context.Context, p *Parent) context.Context {
	return context.WithValue(ctx, forwardedKey{}, p)
}

// Forwarded returns the argument of [Forward], or nil if ctx has none.
func Forwarded(ctx context.Context) *Parent {
	p, _ := ctx.Value(forwardedKey{}).(*Parent)
	return p
}
