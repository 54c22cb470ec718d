package routing

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/remote"
)

// Route is the way to one member. Exactly one of Local and Session is set.
type Route struct {
	Local   Replica
	Session *remote.Session
	// Retired is done once the client has given up the route or is closed.
	Retired context.Context
	retire  context.CancelFunc
	// avoidedUntil is set by Router.Avoid.
	avoidedUntil atomic.Pointer[time.Time]
}

// fitness orders members by their state.
type fitness int

const (
	unusable fitness = iota
	connected
	readable // serves only stale reads
	readableLocally
	stalled // claims to reach a quorum, but is lagging or does not finish calls
	healthy
	healthyLocally
)

// Health returns the state of the member.
func (r *Route) Health() remote.Health {
	if r.Local != nil {
		return r.Local.Health()
	}
	return r.Session.Health()
}

func (r *Route) fitness() fitness {
	if r == nil {
		return unusable
	}
	switch h, local := r.Health(), r.Local != nil; {
	case h.Err != nil:
		return unusable
	case h.Silent || !h.HasData:
		return connected
	case !h.Online && local:
		return readableLocally
	case !h.Online:
		return readable
	case h.Stalled || h.Lagging():
		return stalled
	case local:
		return healthyLocally
	default:
		return healthy
	}
}

// View is an immutable snapshot of the router's choice.
type View struct {
	Route   *Route // nil if there is none
	fitness fitness
	// Spares are routes to other members, for the writes that the member of Route rejects; see [Router.Avoid].
	Spares []*Route
	// SparesSettled reports that the router has looked for spares, so waiting for more is pointless.
	SparesSettled bool
	// problem describes why the client is offline. It is nil if the client is online or has not found a member.
	problem error
	// Final reports that calls fail with the problem instead of waiting.
	Final bool
	// Changed is closed when the view is replaced.
	Changed chan struct{}
}

// Online reports whether the member responds and can reach a quorum.
func (v *View) Online() bool { return v.fitness >= stalled }
