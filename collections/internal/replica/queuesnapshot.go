package replica

import (
	"math"

	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
)

// fields reads or writes the rows in priority order. Restore adds them as ready rows, and jobFields sets their states.
func (q *Queue) fields(c *wirefmt.Coder) {
	all := func(yield func(queueItem) bool) {
		for row := range q.all().ascend("") {
			p := row.queueItem()
			p.Origin = q.originOf(&p)
			if !yield(p) {
				return
			}
		}
	}
	last := ""
	wirefmt.Each(c, q.Len(), all, func(p *queueItem, c *wirefmt.Coder) {
		c.Text(&p.orderKey, maxTextSize)
		c.Text(&p.key, maxTextSize)
		p.Value.fields(c)
		if q.managed != nil {
			timeField(c, &p.EnqueuedAt)
			wirefmt.Int(c, &p.UniqueFor, math.MaxInt64)
			c.Text(&p.Trace, MaxTraceSize)
		}
	}, func(p *queueItem) {
		switch {
		case len(p.orderKey) < sequenceSize || p.orderKey <= last:
			c.Fail("order key %q is invalid or not above %q", p.orderKey, last)
		case q.keys.get(p.key) != "":
			c.Fail("duplicate key %q", p.key)
		case p.EnqueuedAt%millisecond != 0 || (q.managed != nil && p.EnqueuedAt < q.managed.since):
			c.Fail("invalid enqueue time of %q", p.key)
		default:
			item := *p
			last = p.orderKey
			if q.managed == nil {
				item.EnqueuedAt = q.restoredAt
			}
			q.put(&item)
		}
	})
}

// jobFields reads or writes the job states, which follow the rows in a snapshot.
func (q *Queue) jobFields(c *wirefmt.Coder) {
	type entry struct {
		key string
		Job
	}
	all := func(yield func(entry) bool) {
		q.jobs.Scan(func(key string, j *Job) bool { return yield(entry{key, *j}) })
	}
	last := ""
	wirefmt.Each(c, q.jobs.Len(), all, func(e *entry, c *wirefmt.Coder) {
		c.Text(&e.key, maxTextSize)
		wirefmt.Uint(c, &e.State)
		wirefmt.Uint(c, &e.Attempts)
		wirefmt.Uint(c, &e.MaxAttempts)
		timeField(c, &e.Until)
		wirefmt.Uint(c, &e.Token)
		c.Text(&e.Worker, maxTextSize)
		if q.managed != nil {
			timeField(c, &e.Since)
			c.Text(&e.LastError, MaxErrorSize)
			c.Text(&e.Proof, ProofSize)
		}
	}, func(e *entry) {
		p, ok := q.item(e.key)
		timed := e.State == JobDelayed || e.State == JobTaken
		if !ok || (q.jobs.Len() > 0 && e.key <= last) || e.State >= numJobStates || e.Job == (Job{}) || timed != (e.Until > 0) {
			c.Fail("invalid job %q", e.key)
			return
		}
		last = e.key
		q.unlink(&p)
		p.job = new(e.Job)
		q.link(&p)
	})
}

// fields reads or writes the state of a managed queue, which precedes the rows in a snapshot.
func (m *managedState) fields(c *wirefmt.Coder) {
	timeField(c, &m.since)
	if m.since%millisecond != 0 {
		c.Fail("invalid activation time")
	}
	m.policy.Fields(c)
	wirefmt.Uint(c, &m.totals.Completed)
	wirefmt.Uint(c, &m.totals.FailedAttempts)
	c.Text(&m.totals.LastError, MaxErrorSize)
	timeField(c, &m.totals.LastErrorAt)
	m.superseded.fields(c, func(s *supersededClaim, c *wirefmt.Coder) {
		wirefmt.Uint(c, &s.token)
		c.Text(&s.proof, ProofSize)
		timeField(c, &s.replacementDue)
	})
	m.completed.fields(c, func(at *int64, c *wirefmt.Coder) { timeField(c, at) })
	m.ticks.fields(c, func(at *int64, c *wirefmt.Coder) { timeField(c, at) })
}
