package collections

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/replica"
)

// JobPolicy describes how a [PriorityQueue] retries jobs, and how long it keeps dead letters and results. It is stored in the
// queue, so it applies to all workers. A zero field selects its default.
type JobPolicy struct {
	// MaxAttempts is the number of attempts after which a job becomes a dead letter. By default, the [MaxAttempts] option
	// of the worker's handle applies, and without that option there is no limit.
	MaxAttempts int

	// Backoff is the delay after the first failed attempt. The default is 1 s, and the minimum is 1 ms.
	Backoff time.Duration
	// MaxBackoff limits the delay before jitter is applied. The default is 5 min or Backoff, whichever is longer. The
	// maximum is 365 days.
	MaxBackoff time.Duration
	// Multiplier is the factor by which the delay grows with each attempt, from 1 to 100. The default is 2.
	Multiplier float64
	// Jitter is the fraction by which a delay deviates at random in either direction, up to 1. The default is 0.25. A
	// negative value disables jitter. Multiplier and Jitter are rounded to two decimal places.
	Jitter float64

	// FailedTTL is how long a dead letter is kept after its last attempt. By default there is no limit.
	FailedTTL time.Duration
	// MaxFailed is the number of dead letters that are kept; the oldest are removed first, and counted in
	// [JobStats].Dropped. The default is the capacity of a [Bounded] queue, and no limit otherwise.
	MaxFailed int

	// ResultTTL is how long the queue keeps the status and the result of a completed job; see [PriorityQueue.Wait]. By default
	// it keeps neither. A change applies to the jobs that are completed later.
	ResultTTL time.Duration
	// MaxResultBytes limits the total size of the kept jobs. Each counts its key, its result, its last error and 128 bytes. The
	// jobs that would expire first are removed, and counted in [JobStats].ResultsDropped. The default is 64 MiB, and the minimum
	// is 1 MiB. Without a ResultTTL it is ignored.
	MaxResultBytes int64
}

const (
	defaultResultBytes = 64 << 20
	minResultBytes     = 1 << 20
)

// Validate returns the error with which SetPolicy would reject the policy, or nil.
func (p JobPolicy) Validate() error {
	_, err := p.resolve()
	return err
}

// resolve validates the policy and fills in its defaults.
func (p JobPolicy) resolve() (replica.Policy, error) {
	defaults := jobPolicyOf(replica.DefaultPolicy)
	p.Backoff = cmp.Or(p.Backoff, defaults.Backoff)
	p.MaxBackoff = cmp.Or(p.MaxBackoff, max(defaults.MaxBackoff, p.Backoff))
	p.Multiplier = cmp.Or(p.Multiplier, defaults.Multiplier)
	p.Jitter = max(cmp.Or(p.Jitter, defaults.Jitter), 0)
	p.MaxResultBytes = cmp.Or(p.MaxResultBytes, defaultResultBytes)

	var err error
	switch {
	case p.MaxAttempts < 0:
		err = fmt.Errorf("invalid JobPolicy.MaxAttempts: %d is negative", p.MaxAttempts)
	case p.Backoff < replica.MinBackoff || p.Backoff > replica.MaxBackoff:
		err = fmt.Errorf("invalid JobPolicy.Backoff: %v is not between 1ms and 365 days", p.Backoff)
	case p.MaxBackoff < p.Backoff || p.MaxBackoff > replica.MaxBackoff:
		err = fmt.Errorf("invalid JobPolicy.MaxBackoff: %v is not between Backoff (%v) and 365 days", p.MaxBackoff, p.Backoff)
	case !(p.Multiplier >= 1 && p.Multiplier*100 <= replica.MaxFactorPercent):
		err = fmt.Errorf("invalid JobPolicy.Multiplier: %v is not between 1 and 100", p.Multiplier)
	case !(p.Jitter <= 1):
		err = fmt.Errorf("invalid JobPolicy.Jitter: %v is not at most 1", p.Jitter)
	case p.FailedTTL < 0:
		err = fmt.Errorf("invalid JobPolicy.FailedTTL: %v is negative", p.FailedTTL)
	case p.MaxFailed < 0:
		err = fmt.Errorf("invalid JobPolicy.MaxFailed: %d is negative", p.MaxFailed)
	case p.ResultTTL < 0:
		err = fmt.Errorf("invalid JobPolicy.ResultTTL: %v is negative", p.ResultTTL)
	case p.MaxResultBytes < minResultBytes:
		err = fmt.Errorf("invalid JobPolicy.MaxResultBytes: %d is less than 1 MiB", p.MaxResultBytes)
	}
	if err != nil {
		return replica.Policy{}, err
	}
	var results replica.ResultPolicy
	if p.ResultTTL > 0 {
		results = replica.ResultPolicy{TTL: p.ResultTTL, MaxBytes: p.MaxResultBytes}
	}
	return replica.Policy{
		MaxAttempts: uint64(p.MaxAttempts), InitialBackoff: p.Backoff, MaxBackoff: p.MaxBackoff,
		FactorPercent: int(math.Round(p.Multiplier * 100)), JitterPercent: int(math.Round(p.Jitter * 100)),
		FailedTTL: p.FailedTTL, MaxFailed: uint64(p.MaxFailed), Results: results,
	}, nil
}

func jobPolicyOf(p replica.Policy) JobPolicy {
	return JobPolicy{
		MaxAttempts: int(min(p.MaxAttempts, math.MaxInt)), Backoff: p.InitialBackoff, MaxBackoff: p.MaxBackoff,
		Multiplier: float64(p.FactorPercent) / 100, Jitter: cmp.Or(float64(p.JitterPercent)/100, -1),
		FailedTTL: p.FailedTTL, MaxFailed: int(min(p.MaxFailed, math.MaxInt)), ResultTTL: p.Results.TTL, MaxResultBytes: p.Results.MaxBytes,
	}
}

// Policy returns the queue's policy in the local replica, with the defaults for the backoff filled in.
func (r *PriorityQueueReader[P, K, V]) Policy() JobPolicy { return r.local.policy() }

// SetPolicy replaces the queue's policy and makes the queue managed; see [PriorityQueue]. The new attempt limit and
// backoff apply from each job's next claim or failure on. Dead letters beyond the new limits are removed immediately.
func (q *PriorityQueue[P, K, V]) SetPolicy(ctx context.Context, p JobPolicy) (Version, error) {
	return q.jobs.setPolicy(ctx, p)
}

// policy implements replicaCore.
func (c *replicaView) policy() JobPolicy {
	p := replica.DefaultPolicy
	c.backend.inspect(func(m *stateMachine) { p = m.data.Queue().Policy() })
	return jobPolicyOf(p)
}

// policy implements clientCore.
func (cl *client) policy(ctx context.Context) (JobPolicy, error) {
	x := &policyExchange{stale: isStale(ctx)}
	err := cl.perform(ctx, x, modeOf(x.stale))
	if errors.Is(err, errEarlierMember) {
		var s *summary
		s, err = cl.describe(ctx, false)
		x.policy = s.policy
	}
	if err != nil {
		return JobPolicy{}, err
	}
	return jobPolicyOf(x.policy), nil
}

// setPolicy implements jobCore.
func (w jobWriter) setPolicy(ctx context.Context, p JobPolicy) (Version, error) {
	resolved, err := p.resolve()
	if err != nil {
		return 0, w.coll.reject(err)
	}
	_, version, err := w.coll.applyIdentified(ctx, replica.NewCommand(0, replica.SetPolicyOp(resolved)))
	return version, err
}
