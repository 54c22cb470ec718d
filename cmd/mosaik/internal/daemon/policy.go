package daemon

import (
	"context"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/base/backoff"
)

// policyRetryInterval is the time between two attempts to store the policy of a queue.
const policyRetryInterval = 5 * time.Second

// jobQueue is implemented by the replicas of queues.
type jobQueue interface {
	Strong(context.Context) error
	Policy() collections.JobPolicy
	SetPolicy(context.Context, collections.JobPolicy) (collections.Version, error)
}

// storeMaxAttempts stores Config.MaxAttempts in the policy of a queue. It retries until it succeeds or ctx is done.
func (d *daemon) storeMaxAttempts(ctx context.Context, r replica, q jobQueue) {
	for warned := false; r.When().Online(ctx) == nil; warned = true {
		err := q.Strong(ctx)
		if p := q.Policy(); err == nil && p.MaxAttempts != *d.cfg.MaxAttempts {
			p.MaxAttempts = *d.cfg.MaxAttempts
			_, err = q.SetPolicy(ctx, p)
		}
		if err == nil || ctx.Err() != nil {
			return
		}
		if !warned {
			d.cfg.Log.Warn("--max-attempts does not apply yet", "collection", r.label(), "err", err)
		}
		backoff.Sleep(ctx, policyRetryInterval)
	}
}
