// Package streamkey tells code that forwards a stream which items may replace each other under the policy KeepLatest,
// so that its own buffers do not hold outdated items.
package streamkey

import (
	"context"

	"github.com/mosaik-go/mosaik/id"
)

// Info describes a received item. Key and Done are zero unless the item's producer has the policy KeepLatest.
type Info struct {
	Key  string          // equal for the items of one producer that replace each other
	Done <-chan struct{} // closed when the subscription that delivered the item has ended

	// OnForget may be set by the receiver. RecvFrom calls it for each key that a producer has forgotten, after an earlier
	// RecvFrom has returned the key's last item. It must not use the consumer.
	OnForget func(producer id.PeerID, key string)
}

// Replaceable reports whether the item's producer has the policy KeepLatest.
func (i Info) Replaceable() bool { return i.Done != nil }

type contextKey struct{}

// WithInfo returns a context that makes a consumer's RecvFrom describe a replaceable item in info. Other items leave
// info unchanged. Only one goroutine may receive from the consumer.
func WithInfo(ctx context.Context, info *Info) context.Context {
	return context.WithValue(ctx, contextKey{}, info)
}

// From returns the pointer that was passed to [WithInfo], or nil.
func From(ctx context.Context) *Info {
	info, _ := ctx.Value(contextKey{}).(*Info)
	return info
}
