package collections

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/replica"
)

// job is a [Job] without Go types.
type job struct {
	of      core
	row     *row // as it was when it was taken
	attempt int
	token   uint64
	lease   time.Duration // for which Work renews it

	extending chan struct{} // semaphore: the responses to concurrent extensions would not show their order

	mu        sync.Mutex
	until     time.Duration // reading of the taker's clock until which no other worker can get the job
	shortened chan struct{} // closed and replaced when until decreases
	ended     *settled      // the command that ends the job, if it was sent
	act       replica.Action
}

const (
	minLease = 100 * time.Millisecond
	maxLease = 100 * 365 * 24 * time.Hour // longer leases are reduced to this, so that their end does not overflow
)

var errTaking = errors.New("a job cannot be taken within a transaction")

// take implements core.
func (c *collection) take(ctx context.Context, lease time.Duration) (*job, error) {
	if c.txn != nil || c.within(ctx) != nil {
		return nil, c.refuse(errTaking)
	}
	if err := checkLease(lease); err != nil {
		return nil, err
	}
	lease = min(lease, maxLease)
	for {
		a, err := c.taker.take(ctx, replica.Op{Act: replica.Take, To: replica.Text(c.taker.worker), At: c.attempts, TTL: int64(lease)})
		if err != nil {
			return nil, err
		}
		j := &job{
			of: c, row: c.answered(&a.wrote), attempt: a.Count, token: a.Token, lease: lease,
			extending: make(chan struct{}, 1), until: leaseEnd(a.asked, lease), shortened: make(chan struct{}),
		}
		if j.confirm(ctx) == nil {
			return j, nil
		}
		c.taker.giveBack(a.Token, a.Key, 0)
	}
}

// confirm renews the lease if the response to the Take was so late that less than half of the lease is left. If a renewal
// is also that slow, confirm doubles the lease.
func (j *job) confirm(ctx context.Context) error {
	for renewed := false; ; renewed = true {
		if left, _ := j.left(); left >= j.lease/2 {
			return nil
		}
		if renewed {
			j.lease *= 2
		}
		if err := j.Extend(ctx, j.lease); err != nil {
			return err
		}
	}
}

// undecodableDelay is how long a job is delayed after a worker's decoder has rejected it.
const undecodableDelay = 10 * time.Second

// skip gives back a job that this program cannot decode. The attempt does not count.
func (j *job) skip() {
	t := j.taker()
	t.warnUnreadable()
	t.giveBack(j.token, j.row.key, undecodableDelay)
}

func (j *job) taker() *taker { return j.of.(*collection).taker }

// left returns how long no other worker can get the job, and a channel that is closed if an extension shortens that time.
func (j *job) left() (time.Duration, <-chan struct{}) {
	j.mu.Lock()
	defer j.mu.Unlock()
	now, _ := j.taker().clock.Read()
	return max(j.until-now, 0), j.shortened
}

func checkLease(lease time.Duration) error {
	if lease < minLease {
		return refused(fmt.Errorf("a lease of %v is shorter than %v", lease, minLease))
	}
	return nil
}

// Attempt returns how often the job was taken, this time included: 1 for a new one.
func (j *job) Attempt() int { return j.attempt }

// Done removes the job from the queue. If the error wraps [ErrLost], the lease had ended and another worker has the job
// or has done it, or the entry was replaced or removed; otherwise a job may be done even after its lease.
//
// If ctx ends first, the error wraps [ErrOutcomeUnknown], and the node keeps trying for some seconds; another call
// waits for the result of the first. Within a transaction on the queue, with the context that its function gets, Done
// is a part of the transaction: the job ends if and only if the other writes take effect.
func (j *job) Done(ctx context.Context) error {
	return j.end(ctx, replica.Op{Act: replica.Finish})
}

// Return gives the job back: it is ready again after the pause, or at once if that is zero, and keeps its place among
// those of its priority. A job that has reached [MaxAttempts] is set aside. The errors are those of Done.
func (j *job) Return(ctx context.Context, after time.Duration) error {
	return j.end(ctx, replica.Op{Act: replica.Return, TTL: int64(max(after, 0))})
}

// giveBack returns a job that was not tried: the attempt does not count.
func (j *job) giveBack(ctx context.Context) error {
	return j.end(ctx, replica.Op{Act: replica.Return, At: 1})
}

// Extend sets the lease: it ends after this time from now, unless it is extended again. If the error wraps [ErrLost],
// another worker has the job or has done it: stop.
func (j *job) Extend(ctx context.Context, lease time.Duration) error {
	if err := checkLease(lease); err != nil {
		return err
	}
	select {
	case j.extending <- struct{}{}:
		defer func() { <-j.extending }()
	case <-ctx.Done():
		return refused(context.Cause(ctx))
	}
	lease = min(lease, maxLease)
	asked, _ := j.taker().clock.Read()
	until := leaseEnd(asked, lease)
	j.mu.Lock()
	if until < j.until { // the command can be applied although its response is lost
		close(j.shortened)
		j.until, j.shortened = until, make(chan struct{})
	}
	j.mu.Unlock()
	if err := j.taker().send(ctx, j.op(replica.Op{Act: replica.Extend, TTL: int64(lease)})); err != nil {
		return err
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	j.until = until
	return nil
}

// op completes an operation on the job.
func (j *job) op(op replica.Op) replica.Op {
	op.Key, op.With = replica.Text(j.row.key), j.token
	return op
}

// end sends the command that ends the job, once, and waits for its result.
func (j *job) end(ctx context.Context, op replica.Op) error {
	op = j.op(op)
	c := j.of.(*collection)
	if t := c.within(ctx); t != nil {
		return c.endWithin(t, j, op)
	}
	j.mu.Lock()
	if j.ended == nil {
		j.ended, j.act = c.taker.end(op), op.Act
	}
	ended, same := j.ended, j.act == op.Act
	j.mu.Unlock()
	if !same {
		return refused(errors.New("the job was ended before in another way"))
	}
	select {
	case <-ended.done:
	default:
		select {
		case <-ended.done:
		case <-ctx.Done():
			return fmt.Errorf("collections: %w: %w", ErrOutcomeUnknown, context.Cause(ctx))
		}
	}
	if ended.err != nil && !errors.Is(ended.err, ErrLost) { // it may be tried again
		j.mu.Lock()
		if j.ended == ended {
			j.ended = nil
		}
		j.mu.Unlock()
	}
	return ended.err
}

// endWithin makes the end of a job a part of a transaction.
func (c *collection) endWithin(t *txn, j *job, op replica.Op) error {
	cmd := c.command(op)
	a, err := t.apply(&cmd, c.now())
	if err == nil && !a.OK {
		t.fail(ErrLost)
		err = refused(ErrLost)
	}
	t.ended = append(t.ended, func() {
		s := &settled{done: make(chan struct{})}
		close(s.done)
		j.mu.Lock()
		j.ended, j.act = s, op.Act
		j.mu.Unlock()
		c.taker.drop(j.token)
	})
	return err
}

// isEnded reports whether Done or Return were called.
func (j *job) isEnded() bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.ended != nil
}

// ending reports whether a Done or Return is in flight, and whether one has succeeded.
func (j *job) ending() (inFlight, succeeded bool) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.ended == nil {
		return false, false
	}
	select {
	case <-j.ended.done:
		return false, j.ended.err == nil
	default:
		return true, false
	}
}
