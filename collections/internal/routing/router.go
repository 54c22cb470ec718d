// Package routing chooses the member to which the client of a collection sends its requests.
//
// A client uses one member at a time. When that member fails or lags, the router opens sessions to the other members, and
// switches only to a member that is in a better state. So a false positive does not interrupt calls that have nowhere else to go.
// Only the writes that a full member rejects go to other members without a switch; see [Router.Avoid].
//
// Its tests are in package collections and in e2e/scenarios/overloadtest.
package routing

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/remote"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/base/chans"
	"github.com/mosaik-go/mosaik/internal/bridge/groupaccess"
	"github.com/mosaik-go/mosaik/internal/node"
)

// Replica is a replica on the client's own node.
type Replica interface {
	// Health returns its state. The owner of the Router calls Wake when the state changes.
	Health() remote.Health
}

// Config describes the client of a [Router].
type Config struct {
	// Lifetime is done when the client is closed.
	Lifetime context.Context
	Node     *node.Node
	Dialer   *remote.Dialer
	Access   *groupaccess.Access
	// GroupName is the name under which members announce the group.
	GroupName string
	// LocalReplica returns the replica on the client's node, or nil if the node has none that the client may use.
	LocalReplica func() Replica
}

// Router chooses the member of one client. It is safe for concurrent use.
type Router struct {
	Config
	// view is the latest choice. It is never nil.
	view atomic.Pointer[View]
	wake chan struct{}
	// openTime is the time that the latest search allows for opening a session to its most distant member, in nanoseconds.
	openTime atomic.Int64
	// sparesUntil is when the client stops needing spare routes. It is nil before the first call of Avoid.
	sparesUntil atomic.Pointer[time.Time]
}

// New returns a router without a member. The caller must call Run.
func New(config Config) *Router {
	ro := &Router{Config: config, wake: make(chan struct{}, 1)}
	ro.view.Store(&View{Changed: make(chan struct{})})
	return ro
}

// View returns the latest choice of a member.
func (ro *Router) View() *View { return ro.view.Load() }

// Wake makes the router choose again. It does not block.
func (ro *Router) Wake() { chans.Signal(ro.wake) }

// AwaitRoute waits until the client has a member that is online or, if stale is set, has data. If it has to wait and
// *deadline is zero, it sets the deadline. It waits beyond the deadline for the round trips that open a session.
func (ro *Router) AwaitRoute(ctx context.Context, stale bool, deadline *time.Time) (*View, error) {
	var expired <-chan time.Time
	for {
		v := ro.View()
		switch {
		case ro.Lifetime.Err() != nil:
			return nil, groups.ErrClosed
		case ctx.Err() != nil && v.Online():
			return nil, context.Cause(ctx)
		case ctx.Err() != nil:
			return nil, fmt.Errorf("%w (%w)", context.Cause(ctx), ro.Problem(v))
		case v.Online(), stale && v.fitness >= readable:
			return v, nil
		case v.Final:
			return nil, v.problem
		case expired == nil:
			if deadline.IsZero() {
				*deadline = time.Now().Add(ro.Access.Patience)
			}
			expired = time.After(time.Until(*deadline))
		}
		select {
		case <-v.Changed:
		case <-ctx.Done():
		case <-ro.Lifetime.Done():
		case <-expired:
			left := time.Until(deadline.Add(time.Duration(ro.openTime.Load())))
			if left <= 0 {
				return nil, ro.Problem(v)
			}
			expired = time.After(left)
		}
	}
}

// AwaitView waits until the client's view meets a condition.
func (ro *Router) AwaitView(ctx context.Context, ok func(*View) bool) (*View, error) {
	for {
		v := ro.View()
		var cause error
		switch {
		case ro.Lifetime.Err() != nil:
			cause = groups.ErrClosed
		case ok(v):
			return v, nil
		case ctx.Err() != nil && v.Online():
			cause = context.Cause(ctx)
		case ctx.Err() != nil:
			cause = fmt.Errorf("%w (%w)", context.Cause(ctx), ro.Problem(v))
		}
		if cause != nil {
			return nil, cause
		}
		select {
		case <-v.Changed:
		case <-ctx.Done():
		case <-ro.Lifetime.Done():
		}
	}
}
