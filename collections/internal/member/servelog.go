package member

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/exchange"
	"github.com/mosaik-go/mosaik/collections/internal/logread"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/base/backoff"
	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
	"github.com/mosaik-go/mosaik/internal/bridge/clientopt"
)

func serveCursorWait(ctx context.Context, m *member, x *exchange.CursorWait) error {
	return m.pollLog(ctx, exchange.LogPollTimeout, func() (bool, int64, error) {
		var state replica.Cursor
		_, err := m.viewLog(ctx, groups.Weak, func(sm *stateMachine) { state, _ = sm.data.Log().Cursor(x.Name) })
		x.Free = err == nil && !state.Held(m.Now())
		return x.Free, state.Until, err
	})
}

func serveLogLocate(ctx context.Context, m *member, x *exchange.LogLocate) error {
	if x.Position.Kind != logread.KindNext || x.Stale {
		if err := m.readLog(ctx, groups.Weak, nil, x.Resolve); err != nil || x.Stale || x.Settled() {
			x.Diverged = x.Diverged && x.At.Offset <= x.End // a stale replica may just lack the item
			return err
		}
	}
	return m.readLog(ctx, groups.Strong, nil, x.Resolve)
}

// maxReplayPause limits the pause after reading a large batch, which is otherwise as long as the read.
const maxReplayPause = 20 * time.Millisecond

func serveLogRead(ctx context.Context, m *member, x *exchange.LogRead) error {
	return m.pollLog(ctx, exchange.LogPollTimeout, func() (done bool, _ int64, err error) {
		start, version := time.Now(), m.Version()
		err = m.readLog(ctx, groups.Weak, nil, x.Fill)
		if len(x.Records) >= logread.MaxBatch/2 && m.Version() != version { // a replay yields to concurrent appends
			backoff.Sleep(ctx, min(time.Since(start), maxReplayPause))
		}
		if err == nil && x.Diverged { // this member may be behind the one that the reader used before
			err = m.readLog(ctx, groups.Strong, nil, x.Fill)
		}
		return x.Diverged || x.Start > x.From.Offset || len(x.Records) > 0 || x.To <= x.From.Offset, 0, err
	})
}

func serveLogInspect(ctx context.Context, m *member, x *exchange.LogInspect) (err error) {
	x.Info, err = m.logInfo(ctx, consistencyOf(x.Stale))
	return err
}

func serveLogAwaitJobs(ctx context.Context, m *member, x *exchange.LogAwaitJobs) error {
	if x.Strong {
		if err := m.Strong(ctx); err != nil {
			return err
		}
	}
	return m.pollLog(ctx, x.Wait, func() (bool, int64, error) {
		again, err := checkItems(ctx, x, m, groups.Weak)
		if err == nil && x.Missing { // this member may not have applied the group's creation yet
			again, err = checkItems(ctx, x, m, groups.Strong)
		}
		return x.Ready || x.Missing, again, err
	})
}

// checkItems sets the response. It returns the group's time at which a job becomes ready, or zero.
func checkItems(ctx context.Context, x *exchange.LogAwaitJobs, m *member, consistency groups.Consistency) (again int64, err error) {
	var claimable, room int
	var unfinished, next uint64
	var blocked bool
	inspect := func(sm *stateMachine) {
		w := sm.data.Log().Workers(x.Name)
		x.Ready, x.Missing = false, w == nil || (x.OrderBy != "" && x.OrderBy != w.OrderBy)
		if x.Missing {
			return
		}
		claimable, again = w.Claimable(m.Now())
		room = w.Room()
		unfinished = w.Unfinished()
		next = w.Next
		x.Ahead = replica.Lookahead{History: sm.data.History().Number(), OrderBy: w.OrderBy}
		blocked = w.BlockedByDeadLetters()
		x.Ready = !blocked && (claimable > 0 || w.Unreported > 0)
		if !x.Ready && x.Identity != nil {
			_, x.Ready = sm.data.Recorded(x.Identity)
		}
	}
	err = m.readLog(ctx, consistency, inspect, func(v *logread.View) error {
		if x.Missing || blocked {
			return nil
		}
		retained, err := v.Retained(v.Read, unfinished, v.Now)
		if retained > unfinished {
			x.Ahead.Floor = retained
		}
		x.Ahead.From = max(next, retained)
		admissible := min(v.Next()-x.Ahead.From, uint64(room))
		x.Ready = x.Ready || retained > next
		if err != nil || x.Ahead.OrderBy == "" || admissible == 0 || claimable >= x.Demand {
			x.Ready = x.Ready || admissible > 0
			return err
		}
		keys, inexact, err := v.Keys(x.Ahead.OrderBy, x.Ahead.From, x.Ahead.From+min(admissible, logread.LookaheadItems))
		if len(inexact) > 0 {
			keys, err = admissibleKeys(ctx, m, x.Name, keys, inexact)
		}
		x.Ahead.Keys, x.Ready = keys, x.Ready || len(keys) > 0
		return err
	})
	return again, err
}

func serveLogFetch(ctx context.Context, m *member, x *exchange.LogFetch) (err error) {
	x.Items = nil
	switch {
	case len(x.Offsets) > 0:
		reached := func() bool { return m.Version() >= x.Version }
		err = m.pollLog(ctx, exchange.LogPollTimeout, func() (bool, int64, error) { return reached(), 0, nil })
		if !reached() {
			return err
		}
	case !x.Stale:
		err = m.Strong(ctx)
	}
	if err != nil {
		return err
	}
	return m.readLog(ctx, groups.Weak, func(sm *stateMachine) { selectJobs(x, sm, m.Now()) }, func(v *logread.View) error { return readItems(ctx, x, v) })
}

func serveLogFetchByClaim(ctx context.Context, m *member, x *exchange.LogFetchByClaim) error {
	x.Offsets, x.Items = nil, nil
	var result replica.Result
	err := m.pollLog(ctx, exchange.LogPollTimeout, func() (applied bool, _ int64, err error) {
		_, err = m.viewLog(ctx, groups.Weak, func(sm *stateMachine) { result, applied = sm.data.Recorded(&x.Slot) })
		return applied, 0, err
	})
	if err != nil {
		return err
	}
	var claims replica.Claims
	if err := wirefmt.Decode([]byte(result.Key), &claims); err != nil || len(claims.Jobs) == 0 {
		return nil // the response to the claim tells the client why
	}
	for _, c := range claims.Jobs {
		x.Offsets = append(x.Offsets, c.Offset)
	}
	return serveLogFetch(ctx, m, &x.LogFetch)
}

func selectJobs(x *exchange.LogFetch, m *stateMachine, now int64) {
	q := m.data.QueueOf(replica.JobKey(x.Name, 0))
	x.Items = nil
	for _, offset := range x.Offsets {
		x.Items = append(x.Items, exchange.FetchedJob{Offset: offset, Job: q.Job(replica.JobKey(x.Name, offset))})
	}
	if len(x.Offsets) > 0 {
		return
	}
	var failed []uint64
	for j := range q.FailedJobs(now) {
		if _, offset := replica.SplitJobKey(j.Key); offset > x.After {
			failed = append(failed, offset)
		}
	}
	slices.Sort(failed)
	for _, offset := range failed[:min(len(failed), replica.MaxClaims)] {
		x.Items = append(x.Items, exchange.FetchedJob{Offset: offset, Job: q.Job(replica.JobKey(x.Name, offset)).AsOf(now)})
	}
}

// readItems sets the records. Consecutive offsets share one read.
func readItems(ctx context.Context, x *exchange.LogFetch, v *logread.View) error {
	x.Types = v.Types
	if len(x.Items) == 0 {
		return nil
	}
	lowest := slices.MinFunc(x.Items, func(a, b exchange.FetchedJob) int { return cmp.Compare(a.Offset, b.Offset) })
	retained, err := v.Retained(v.Read, lowest.Offset, v.Now)
	if err != nil {
		return err
	}
	size := 0
	read := func(key uint64, position, length int) ([]byte, error) {
		if err := clientopt.Reserve(ctx, size+length, clientopt.Unread); err != nil {
			return nil, err
		}
		return v.Read(key, position, length)
	}
	for i := 0; i < len(x.Items); {
		from := x.Items[i].Offset
		if from < retained || from >= v.Next() {
			i++
			continue
		}
		records, err := v.Records(read, from, from+1, 1)
		if err != nil {
			return err
		}
		for r, item := range records.Items() {
			if item.Offset != x.Items[i].Offset {
				continue
			}
			if err := clientopt.Reserve(ctx, size+len(item.Value), clientopt.Unread); err != nil { // the tail needs no read
				return err
			}
			x.Items[i].Record = r.SingleRecord(item)
			size, i = size+len(x.Items[i].Record), i+1
			if i == len(x.Items) || size >= logread.MaxBatch {
				x.Items = x.Items[:i]
				return nil
			}
		}
		if x.Items[i].Offset == from {
			return replica.ErrMalformedRecord
		}
	}
	return nil
}

// admissibleKeys returns the keys with which a claim may admit items. Before replica.Format5, an item whose field has another case
// got logread.MissingKey, and the items of one key must never be open under two hashes. Such items therefore get their own key only
// once the earlier items with logread.MissingKey have finished.
func admissibleKeys(ctx context.Context, m *member, group string, keys []uint64, inexact []int) ([]uint64, error) {
	if err := m.convert(ctx, true); err != nil { // the conversion marks the earlier items
		return nil, err
	}
	m.inspect(func(sm *stateMachine) {
		if w := sm.data.Log().Workers(group); w != nil && w.HasOpenFromEarlierFormat(logread.MissingKey) {
			keys = keys[:inexact[0]]
		}
	})
	return keys, nil
}

func serveLogItemMark(ctx context.Context, m *member, x *exchange.LogItemMark) error {
	_, err := m.viewLog(ctx, groups.Weak, func(sm *stateMachine) {
		x.History = sm.data.History().Number()
		x.Mark = replica.ItemMark{History: x.History ^ uint64(sm.data.Created())} // distinct even if two bootstraps share a name
		if w := sm.data.Log().Workers(x.Group); w != nil {
			x.Mark.Finished = w.Finished(x.Choice)
		}
	})
	return err
}

func serveLogTrimPoint(ctx context.Context, m *member, x *exchange.LogTrimPoint) error {
	return m.readLog(ctx, groups.Strong, func(sm *stateMachine) { x.History = sm.data.History().Number() }, x.Resolve)
}

func serveLogPlanMove(ctx context.Context, m *member, x *exchange.LogPlanMove) error {
	v, err := m.viewLog(ctx, groups.Strong, nil)
	if err != nil {
		return err
	}
	v.ReadBestEffort() // a move must also get past a damaged part
	oldest, _ := v.Oldest(v.Read, v.Now)
	_, err = m.viewLog(ctx, groups.Weak, func(sm *stateMachine) {
		x.Move, x.Jobs = replica.Move{From: x.To, To: x.To, Restarts: true}, nil
		if w := sm.data.Log().Workers(x.Name); w != nil {
			x.Move, x.Jobs = w.PlanMove(x.To, oldest, m.Now())
		}
	})
	return err
}
