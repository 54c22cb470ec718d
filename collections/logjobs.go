package collections

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/logread"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/wirefmt"
)

// This file holds the reads of worker groups. They run on a member, for its own handles and for clients.

// logAwaitJobs waits until a claim would make progress, and prepares that claim.
type logAwaitJobs struct {
	name string
	// orderBy is the field by which the group must be ordered, or empty if any group will do.
	orderBy string
	// demand is the number of jobs that the caller wants.
	demand int
	wait   time.Duration
	// strong makes the first check linearizable.
	strong bool
	// identity identifies the caller's claim, or is nil. A claim that is a repetition is always ready.
	identity *replica.Identity

	ready bool
	// missing reports that there is no such group.
	missing bool
	ahead   replica.Lookahead
}

func (*logAwaitJobs) method() method { return methodLogAwaitJobs }

func (x *logAwaitJobs) request(c *wirefmt.Coder) {
	c.Text(&x.name, replica.MaxNameSize)
	c.Text(&x.orderBy, replica.MaxNameSize)
	wirefmt.Int(c, &x.demand, replica.MaxClaims)
	wirefmt.Int(c, &x.wait, logPollTimeout)
	c.Bool(&x.strong)
	if optionalField(c, &x.identity) {
		x.identity.Fields(c)
	}
}

func (x *logAwaitJobs) response(c *wirefmt.Coder) {
	c.Bool(&x.ready)
	c.Bool(&x.missing)
	if !c.Writes() {
		x.ahead = replica.Lookahead{}
	}
	x.ahead.Fields(c)
}

func (x *logAwaitJobs) serve(ctx context.Context, m *member, _ func() error) error {
	if x.strong {
		if err := m.strong(ctx); err != nil {
			return err
		}
	}
	return m.pollLog(ctx, x.wait, func() (bool, int64, error) {
		again, err := x.check(ctx, m, groups.Weak)
		if err == nil && x.missing { // this member may not have applied the group's creation yet
			again, err = x.check(ctx, m, groups.Strong)
		}
		return x.ready || x.missing, again, err
	})
}

// check sets the response. It returns the group's time at which a job becomes ready, or zero.
func (x *logAwaitJobs) check(ctx context.Context, m *member, consistency groups.Consistency) (again int64, err error) {
	var claimable, room int
	var unfinished, next uint64
	inspect := func(sm *stateMachine) {
		w := sm.data.Log().Workers(x.name)
		x.ready, x.missing = false, w == nil || x.orderBy != "" && x.orderBy != w.OrderBy
		if x.missing {
			return
		}
		claimable, again = w.Claimable(m.now())
		room, unfinished, next = w.Room(), w.Unfinished(), w.Next
		x.ahead = replica.Lookahead{History: sm.data.History().Number(), OrderBy: w.OrderBy}
		x.ready = claimable > 0 || w.Unreported > 0
		if !x.ready && x.identity != nil {
			_, x.ready = sm.data.Recorded(x.identity)
		}
	}
	err = m.readLog(ctx, consistency, inspect, func(v *logread.View) error {
		if x.missing {
			return nil
		}
		retained, err := v.Retained(v.Read, unfinished, v.Now)
		if retained > unfinished {
			x.ahead.Floor = retained
		}
		x.ahead.From = max(next, retained)
		admissible := min(v.Next()-x.ahead.From, uint64(room))
		x.ready = x.ready || retained > next
		if err != nil || x.ahead.OrderBy == "" || admissible == 0 || claimable >= x.demand {
			x.ready = x.ready || admissible > 0
			return err
		}
		keys, inexact, err := v.Keys(x.ahead.OrderBy, x.ahead.From, x.ahead.From+min(admissible, logread.LookaheadItems))
		if len(inexact) > 0 {
			keys, err = admissibleKeys(ctx, m, x.name, keys, inexact)
		}
		x.ahead.Keys, x.ready = keys, x.ready || len(keys) > 0
		return err
	})
	return again, err
}

// jobItem is an item with the state of its job.
type jobItem struct {
	// item.decode is nil if the item is trimmed.
	item rawItem
	// job has only the fields Attempts, Worker, LastError and Since.
	job replica.Job
	// record holds only the item. It is empty if the item is trimmed.
	record replica.Records
	// identity is set only by takeLease.
	identity ItemIdentity
}

// logFetch reads the items of jobs. The response has the first of them, up to about logread.MaxBatch bytes.
type logFetch struct {
	name string
	// offsets selects the jobs of a claim that has a version. If it is empty, the dead letters after the offset after are selected.
	offsets []uint64
	version Version
	after   uint64
	stale   bool

	items []jobItem
	types []string
}

func (*logFetch) method() method { return methodLogFetch }

func (x *logFetch) request(c *wirefmt.Coder) {
	c.Text(&x.name, replica.MaxNameSize)
	wirefmt.List(c, &x.offsets, replica.MaxClaims, 1, func(offset *uint64, c *wirefmt.Coder) { wirefmt.Uint(c, offset) })
	wirefmt.Uint(c, &x.version)
	wirefmt.Uint(c, &x.after)
	c.Bool(&x.stale)
}

func (x *logFetch) response(c *wirefmt.Coder) {
	wirefmt.List(c, &x.items, replica.MaxClaims, 1, func(j *jobItem, c *wirefmt.Coder) {
		wirefmt.Uint(c, &j.item.offset)
		wirefmt.Uint(c, &j.job.Attempts)
		c.Text(&j.job.Worker, groups.MaxCallBytes)
		c.Text(&j.job.LastError, replica.MaxErrorSize)
		timeField(c, &j.job.Since)
		c.Bytes((*[]byte)(&j.record), logread.MaxResponse)
	})
	logread.TypeListFields(c, &x.types)
}

func (x *logFetch) serve(ctx context.Context, m *member, _ func() error) (err error) {
	x.items = nil
	switch {
	case len(x.offsets) > 0:
		reached := func() bool { return m.version() >= x.version }
		err = m.pollLog(ctx, logPollTimeout, func() (bool, int64, error) { return reached(), 0, nil })
		if !reached() {
			return err
		}
	case !x.stale:
		err = m.strong(ctx)
	}
	if err != nil {
		return err
	}
	return m.readLog(ctx, groups.Weak, func(sm *stateMachine) { x.selectJobs(sm, m.now()) }, x.readItems)
}

func (x *logFetch) selectJobs(m *stateMachine, now int64) {
	q := m.data.QueueOf(replica.JobKey(x.name, 0))
	x.items = nil
	for _, offset := range x.offsets {
		x.items = append(x.items, jobItem{item: rawItem{offset: offset}, job: q.Job(replica.JobKey(x.name, offset))})
	}
	if len(x.offsets) > 0 {
		return
	}
	var failed []uint64
	for j := range q.FailedJobs(now) {
		if _, offset := replica.SplitJobKey(j.Key); offset > x.after {
			failed = append(failed, offset)
		}
	}
	slices.Sort(failed)
	for _, offset := range failed[:min(len(failed), replica.MaxClaims)] {
		x.items = append(x.items, jobItem{item: rawItem{offset: offset}, job: q.Job(replica.JobKey(x.name, offset)).AsOf(now)})
	}
}

// readItems sets the records. Consecutive offsets share one read.
func (x *logFetch) readItems(v *logread.View) error {
	x.types = v.Types
	if len(x.items) == 0 {
		return nil
	}
	lowest := slices.MinFunc(x.items, func(a, b jobItem) int { return cmp.Compare(a.item.offset, b.item.offset) })
	retained, err := v.Retained(v.Read, lowest.item.offset, v.Now)
	if err != nil {
		return err
	}
	for i, size := 0, 0; i < len(x.items); {
		from := x.items[i].item.offset
		if from < retained || from >= v.Next() {
			i++
			continue
		}
		records, err := v.Records(v.Read, from, from+1, 1)
		if err != nil {
			return err
		}
		for r, item := range records.Items() {
			if item.Offset != x.items[i].item.offset {
				continue
			}
			x.items[i].record = r.SingleRecord(item)
			size, i = size+len(x.items[i].record), i+1
			if i == len(x.items) || size >= logread.MaxBatch {
				x.items = x.items[:i]
				return nil
			}
		}
		if x.items[i].item.offset == from {
			return replica.ErrMalformedRecord
		}
	}
	return nil
}

// fetchJobs executes x and prepares its items for decoding.
func (l *logCore) fetchJobs(ctx context.Context, x *logFetch, mode callMode) error {
	if err := l.call(ctx, x, mode); err != nil || len(x.items) == 0 {
		return err
	}
	if err := l.role.prepare(ctx); err != nil {
		return err
	}
	for i := range x.items {
		j := &x.items[i]
		for r, item := range j.record.Items() {
			l.describeRecord(&j.item, r, x.types)
			j.item.value = item.Value
		}
	}
	return nil
}

// fetchClaimed returns the items of the claims of a version. It returns fewer items with an error, or if the member is behind.
func (w *workers) fetchClaimed(ctx context.Context, claims []replica.ItemClaim, version Version) (items []jobItem, err error) {
	for len(items) < len(claims) {
		x := &logFetch{name: w.name, version: version}
		for _, c := range claims[len(items):] {
			x.offsets = append(x.offsets, c.Offset)
		}
		if err := w.store.(*logCore).fetchJobs(ctx, x, callPoll); err != nil || len(x.items) == 0 {
			return items, err
		}
		items = append(items, x.items...)
	}
	return items, nil
}

// failedJobs calls yield with the dead letters until it returns false.
func (w *workers) failedJobs(ctx context.Context, yield func(*jobItem) bool) error {
	for after := uint64(0); w.invalid == nil; {
		x := &logFetch{name: w.name, after: after, stale: isStale(ctx)}
		if err := w.store.(*logCore).fetchJobs(ctx, x, readMode(ctx)); err != nil || len(x.items) == 0 {
			return err
		}
		for i := range x.items {
			after = x.items[i].item.offset
			if !yield(&x.items[i]) {
				return nil
			}
		}
	}
	return w.invalid
}
