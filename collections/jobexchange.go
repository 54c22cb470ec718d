package collections

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/wirefmt"
)

// This file has the reads of a queue that only members with replica.Format6 serve.

// ignoreEarlierMember returns nil if err reports a member of an earlier release. The queue of such a member cannot have what
// replica.Format6 adds.
func ignoreEarlierMember(err error) error {
	if errors.Is(err, errEarlierMember) {
		return nil
	}
	return err
}

// readQueue calls read with the local replica, which must be a queue.
func (c *member) readQueue(ctx context.Context, stale bool, read func(*replica.Replica)) error {
	if c.kind != kindQueue {
		return errNotAQueue
	}
	return c.runQuery(ctx, queryFunc(func(m *stateMachine) { read(m.data) }), consistencyOf(stale))
}

// encodedStatus is a JobStatus with an encoded key. The embedded fields also describe jobs that are not completed.
type encodedStatus struct {
	replica.CompletedJob
	state JobState
	until int64
}

func (s *encodedStatus) fields(c *wirefmt.Coder) {
	for _, text := range []*string{&s.Key, &s.Result, &s.LastError} {
		c.Text(text, maxWireText)
	}
	wirefmt.Byte(c, &s.state)
	wirefmt.Uint(c, &s.Attempts)
	timeField(c, &s.At)
	timeField(c, &s.until)
}

// statusOf returns the status of the job with a key at a time.
func statusOf(q *replica.Queue, key string, now int64) encodedStatus {
	if completed, ok := q.Completed(key, now); ok {
		return encodedStatus{CompletedJob: completed, state: JobCompleted}
	}
	s := encodedStatus{CompletedJob: replica.CompletedJob{Key: key}, state: JobUnknown}
	if _, ok := q.Get(key); ok {
		j := visibleJob(replica.JobRow{Job: q.Job(key)}, q, now).Job
		s.state, s.Attempts, s.LastError, s.until = JobState(j.State), j.Attempts, j.LastError, j.Until
		if s.state == JobFailed {
			s.At = j.Since
		}
	}
	return s
}

// jobStatusExchange reads the status of a job. With wait, it waits until the job is completed, has failed or is unknown.
type jobStatusExchange struct {
	key  string
	wait bool

	status encodedStatus
}

func (*jobStatusExchange) method() method { return methodJobStatus }

func (x *jobStatusExchange) request(c *wirefmt.Coder) {
	c.Text(&x.key, maxWireText)
	c.Bool(&x.wait)
}

func (x *jobStatusExchange) response(c *wirefmt.Coder) { x.status.fields(c) }

// serve starts with a linearizable read, because the replica may still have the result of an earlier job with the key.
func (x *jobStatusExchange) serve(ctx context.Context, m *member, _ func() error) error {
	for stale := false; ; stale = true {
		finished, err := x.poll(ctx, m, stale)
		if finished || err != nil {
			return err
		}
	}
}

// poll reads the status. Unless that ends the exchange, it waits until the status should be read again.
func (x *jobStatusExchange) poll(ctx context.Context, m *member, stale bool) (finished bool, err error) {
	untilEvent, stop := m.instance.finished.untilEvent(ctx, x.key)
	defer stop()
	read := func(r *replica.Replica) { x.status = statusOf(r.Queue(), x.key, m.now()) }
	err = m.readQueue(ctx, stale, read)
	if err == nil && stale && x.status.state == JobUnknown { // the replica may have been reset
		err = m.readQueue(ctx, false, read)
	}
	if err != nil || !x.wait || x.status.state >= JobFailed {
		return true, err
	}
	// A snapshot, a Clear and the expiry of a lease cause no event.
	if !m.sleep(untilEvent, pollInterval) && untilEvent.Err() == nil {
		return true, cmp.Or(m.strong(ctx), notApplied(groups.ErrOffline)) // the group has stopped
	}
	return false, notApplied(context.Cause(ctx))
}

// completedExchange reads a page of completed jobs.
type completedExchange struct {
	cursor string
	limit  int
	stale  bool

	keyType string
	jobs    []encodedStatus
	more    bool
	next    string // cursor of the following page
	version Version
}

func (*completedExchange) method() method { return methodCompletedJobs }

func (x *completedExchange) request(c *wirefmt.Coder) {
	c.Text(&x.cursor, maxWireText)
	wirefmt.Int(c, &x.limit, maxPageLimit)
	c.Bool(&x.stale)
}

func (x *completedExchange) response(c *wirefmt.Coder) {
	c.Text(&x.keyType, maxWireText)
	wirefmt.List(c, &x.jobs, maxPageLimit, 1, (*encodedStatus).fields)
	c.Bool(&x.more)
	c.Text(&x.next, maxWireText)
	wirefmt.Uint(c, &x.version)
}

func (x *completedExchange) serve(ctx context.Context, m *member, _ func() error) error {
	return m.readQueue(ctx, x.stale, func(r *replica.Replica) {
		x.keyType, x.jobs, x.more, x.next, x.version = r.Schema().Key, nil, false, x.cursor, Version(r.Applied().Version)
		size := 0
		for cursor, j := range r.Queue().CompletedAfter(x.cursor, m.now()) {
			x.more = len(x.jobs) >= x.limit || size >= maxPageBytes
			if x.more {
				break
			}
			x.jobs, x.next = append(x.jobs, encodedStatus{CompletedJob: j, state: JobCompleted}), cursor
			size += len(j.Key) + len(j.Result) + len(j.LastError)
		}
	})
}

// policyExchange reads the whole policy. A describeExchange omits the policy for results.
type policyExchange struct {
	stale  bool
	policy replica.Policy
}

func (*policyExchange) method() method             { return methodPolicy }
func (x *policyExchange) request(c *wirefmt.Coder) { c.Bool(&x.stale) }

func (x *policyExchange) response(c *wirefmt.Coder) {
	x.policy.Fields(c)
	x.policy.Results.Fields(c)
}

func (x *policyExchange) serve(ctx context.Context, m *member, _ func() error) error {
	return m.readQueue(ctx, x.stale, func(r *replica.Replica) { x.policy = r.Queue().Policy() })
}

// schedulesExchange reads the stored schedules.
type schedulesExchange struct {
	stale bool

	schema    replica.Schema
	schedules []listedSchedule
}

// listedSchedule is a stored schedule with what the member has computed for it.
type listedSchedule struct {
	replica.StoredSchedule
	// next is the first tick that is not enqueued, or zero. problem is why the member cannot compute it.
	next    int64
	problem string
}

func (*schedulesExchange) method() method             { return methodSchedules }
func (x *schedulesExchange) request(c *wirefmt.Coder) { c.Bool(&x.stale) }

func (x *schedulesExchange) response(c *wirefmt.Coder) {
	schemaFields(c, &x.schema)
	wirefmt.List(c, &x.schedules, replica.MaxStoredSchedules, 1, func(s *listedSchedule, c *wirefmt.Coder) {
		s.StoredSchedule.Fields(c)
		timeField(c, &s.next)
		c.Text(&s.problem, maxWireText)
	})
}

func (x *schedulesExchange) serve(ctx context.Context, m *member, _ func() error) error {
	var stored []replica.StoredSchedule
	err := m.readQueue(ctx, x.stale, func(r *replica.Replica) { x.schema, stored = *r.Schema(), slices.Collect(r.Queue().Schedules()) })
	x.schedules = make([]listedSchedule, len(stored))
	for i, s := range stored {
		listed := &x.schedules[i]
		listed.StoredSchedule = s
		switch ticks, err := scheduleOf(s.Timing); {
		case err != nil:
			listed.problem = err.Error()
		case !s.Paused:
			listed.next = nextTick(ticks, s.After)
		}
	}
	return err
}
