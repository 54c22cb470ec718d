package collections

import (
	"context"
	"errors"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/claiming"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
)

// memberClaims is the claimSource of a handle with a replica.
type memberClaims struct {
	*claimer
	member *member
	// early reports that the next claims are sent before their jobs are committed; see expectJobs.
	early bool
}

func newMemberClaimer(m *member, o *options) *claimer {
	c := newClaimer(m.collection, o)
	c.source = &memberClaims{claimer: c, member: m}
	return c
}

// Await implements claiming.Source.
func (c *memberClaims) Await(ctx context.Context, waiting int) (ready int, err error) {
	if ctx.Err() != nil {
		return 0, c.failure(nil)
	}
	committed := c.member.group.When().Committed()
	ready, next := c.available(min(waiting, claiming.MaxBatch))
	c.early = ready == 0
	if c.early {
		ready, err = c.awaitJobs(committed, next)
	}
	if err != nil {
		return 0, c.failure(err)
	}
	return min(ready, claiming.MaxBatch), nil
}

// Claim implements claiming.Source. Early claims that overtake their jobs are repeated without a backoff.
func (c *memberClaims) Claim(_ context.Context, calls []*claiming.Call[claimResponse]) ([]*claiming.Call[claimResponse], bool, error) {
	remaining := c.claimBatch(calls)
	return remaining, len(remaining) == len(calls) && !c.early, nil
}

// available returns how many jobs can be claimed now, up to limit, and the group's time at which the next job becomes ready.
// That time is zero if no job is due.
func (c *memberClaims) available(limit int) (n int, next int64) {
	now, unreadable := c.member.now(), false
	c.member.inspect(func(m *stateMachine) { n, next, unreadable = m.data.Claimable(now, c.member.types.digest(), limit) })
	if unreadable {
		c.warnUnreadable()
	}
	return n, next
}

// awaitJobs waits until the queue changes, the group's time reaches next, or expectJobs is called. In the last case, it
// returns the number of expected jobs.
func (c *memberClaims) awaitJobs(committed groups.Watch, next int64) (expected int, err error) {
	ctx, wake := context.WithCancel(c.claimCtx)
	defer wake()
	if next != 0 {
		defer time.AfterFunc(max(time.Duration(next-c.member.now()), 0)+claiming.ContentionDelay, wake).Stop()
	}
	c.mu.Lock()
	c.wake = wake
	c.mu.Unlock()
	_, err = committed.Changed(ctx)
	if ctx.Err() != nil && c.claimCtx.Err() == nil {
		err = nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	expected, c.expected, c.wake = c.expected, 0, nil
	return expected, err
}

// execute executes n commands that each claim a job, and tracks the claimed jobs. If the outcome is unknown, it
// releases any jobs that were claimed before it returns the error.
//
// The handles of a node execute claims one at a time. Therefore, every job that the node has claimed since these
// commands were sent was claimed by them.
func (c *memberClaims) execute(n int, command func(i int) replica.Command) ([]claimResponse, error) {
	select {
	case c.member.instance.claimSem <- struct{}{}:
		defer func() { <-c.member.instance.claimSem }()
	case <-c.claimCtx.Done():
		return nil, notApplied(ErrClosed)
	}
	cmds := make([]replica.Command, n)
	for {
		if err := c.member.ensureDeclared(c.member.lifetime); err != nil {
			return nil, err
		}
		for i := range cmds {
			cmds[i] = command(i)
		}
		var before replica.LogPosition
		c.member.inspect(func(m *stateMachine) { before = m.data.Applied() })
		sentAt, _ := c.clock.Read()
		res, err := c.member.group.ExecuteMany(c.member.lifetime, cmds...)
		if errors.Is(err, ErrOutcomeUnknown) {
			c.releaseOrphans(before)
		}
		if err != nil {
			return nil, err
		}
		if res.Values[0].Problem == replica.UnknownTypes { // the group switched to a history that lacks the types
			c.member.declared.Store(false)
			continue
		}
		responses := make([]claimResponse, n)
		for i, r := range res.Values {
			responses[i] = (claimResponse{result: *r, sentAt: sentAt})
			if r.OK {
				c.held.Add(responses[i].ref())
			}
		}
		c.member.inspect(func(m *stateMachine) {
			for i := range responses {
				r := &responses[i]
				r.origin, r.lastError = claimedJob(m, r.ref())
			}
		})
		return responses, nil
	}
}

// releaseOrphans releases the jobs that this node claimed after a log position without receiving the response. It waits
// until the group is reachable.
func (c *memberClaims) releaseOrphans(since replica.LogPosition) {
	// The group applies a node's commands in order, so the claims are applied before this command or never.
	if !c.member.retry(c.member.lifetime, func(ctx context.Context) error {
		_, err := c.member.group.Execute(ctx, replica.Command{})
		return err
	}) {
		return
	}
	f := c.member.frozen()
	if f == nil {
		return
	}
	for token, key := range f.Queue().ClaimedSince(c.worker, since) {
		if ref := (replica.JobRef{Key: key, Token: token}); c.held.Add(ref) {
			c.releaseUntried(ref, 0)
		}
	}
}

// watchClaim implements claimSource. It reads the local replica, and so does not depend on the network.
func (c *memberClaims) watchClaim(k *leaseKeeper) func(time.Duration) {
	j := k.job
	return func(limit time.Duration) {
		ctx, cancel := context.WithTimeout(k.ctx, limit) // the state machine may be busy
		defer cancel()
		state := replica.ClaimHeld
		err := c.member.runQuery(ctx, queryFunc(func(m *stateMachine) { state = m.data.QueueOf(j.row.key).ClaimState(j.ref()) }), groups.Weak)
		if err == nil {
			k.observe(state)
		}
	}
}
