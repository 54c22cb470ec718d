package collections

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/logread"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/humanize"
	"github.com/mosaik-go/mosaik/internal/wirefmt"
)

// LogInfo describes a [Log] and its consumers.
type LogInfo struct {
	// Oldest is the offset of the oldest retained item, and Next is the offset that the next item will get. They are equal if
	// the log is empty.
	Oldest, Next uint64
	// OldestTime is the time of the oldest retained item. It is zero if the log is empty.
	OldestTime time.Time
	// Bytes is the size that KeepBytes limits. It includes expired items whose space has not been freed yet.
	Bytes int64
	// KeepBytes and KeepFor are the limits in effect. Zero means no limit.
	KeepBytes int64
	KeepFor   time.Duration
	// KeepUnread reports whether [KeepUnread] is in effect.
	KeepUnread bool

	// Cursors and Workers are sorted by name.
	Cursors []CursorInfo
	Workers []WorkersInfo
}

// Progress describes how far a cursor or a worker group has processed a [Log].
type Progress struct {
	Name string
	// Offset is the offset of the oldest item that is neither committed, completed nor a dead letter. With [StopAtDeadLetter], it
	// can be a dead letter.
	Offset uint64
	// Lag is the number of such items, and LagTime is the age of the oldest one that is retained.
	Lag     uint64
	LagTime time.Duration
	// RetentionUsed shows how close the consumer is to losing an item, from 0 to 1. It is the larger of two shares: of
	// [KeepBytes] that the items from Offset on take, and of [KeepFor] that LagTime takes. Items can be lost from 0.875 on.
	// With [KeepUnread], it is only the first share and includes dead letters, and appends can be rejected instead.
	RetentionUsed float64
	// Lost is the number of items that were trimmed before they were processed, and of the dead letters that a worker group has
	// dropped. A cursor counts them until it moves past them, and a worker group until the next Seek.
	Lost uint64
	// Estimated reports that Lost is only an upper bound; see [TrimmedError].
	Estimated bool
}

// CursorInfo describes a [Cursor].
type CursorInfo struct {
	Progress
	// Reader is the name of the active reader's node. It is empty if there is no active reader.
	Reader string
}

// WorkersInfo describes a worker group; see [Workers].
type WorkersInfo struct {
	Progress
	// OrderBy is the field of [OrderBy]. It is empty if the group is not ordered.
	OrderBy string
	// StopAtDeadLetter reports whether [StopAtDeadLetter] is in effect.
	StopAtDeadLetter bool
	Policy           JobPolicy
	// Jobs describes the items that the group has made available as jobs. Use Lag for the backlog.
	Jobs JobStats
	// Note describes why the group cannot make full progress, or is about to drop dead letters. It is usually empty.
	Note string
}

// info implements logStore.
func (l *logCore) info(ctx context.Context) (LogInfo, error) {
	x := &logInspect{stale: isStale(ctx)}
	if err := l.call(ctx, x, readMode(ctx)); err != nil {
		return LogInfo{}, err
	}
	return x.info, nil
}

// logInfo describes the local replica of a log. It estimates times that are in unreadable parts, or in any part once ctx is done.
func (c *replicaView) logInfo(ctx context.Context, consistency groups.Consistency) (info LogInfo, err error) {
	var admitted, needed []uint64 // replica.Workers.Next and Needed of each group
	v, err := c.viewLog(ctx, consistency, func(m *stateMachine) {
		now := c.now()
		for name, x := range m.data.Log().Cursors() {
			if !x.Held(now) {
				x.Reader = ""
			}
			info.Cursors = append(info.Cursors, CursorInfo{Progress{Name: name, Offset: x.Next, Estimated: x.Estimated}, x.Reader})
		}
		for w := range m.data.Log().AllWorkers() {
			progress := Progress{Name: w.Name, Offset: w.Unfinished(), Lag: uint64(w.Open()), Lost: w.Lost, Estimated: w.Estimated}
			x := WorkersInfo{Progress: progress, OrderBy: w.OrderBy, StopAtDeadLetter: w.StopsKeys, Policy: jobPolicyOf(w.Queue().Policy()), Jobs: jobStatsOf(w.Queue(), now)}
			x.Lost, x.Note = x.Lost+x.Jobs.Dropped, workersNote(w, &x, m.data.Log().Next())
			info.Workers = append(info.Workers, x)
			admitted, needed = append(admitted, w.Next), append(needed, w.Needed(m.data.Log().Floor()))
		}
	})
	if err != nil {
		return LogInfo{}, err
	}
	v.ReadBestEffort(ctx)
	info.Oldest, _ = v.Oldest(v.Read, v.Now)
	info.Next, info.Bytes, info.KeepBytes, info.KeepFor, info.KeepUnread = v.Next(), v.Bytes(), v.KeepBytes, v.KeepFor, v.KeepUnread
	if info.Oldest < info.Next {
		t, _ := v.TimeOf(v.Read, info.Oldest)
		info.OldestTime = timeOrZero(t)
	}
	for i := range info.Cursors {
		p := &info.Cursors[i].Progress
		measureProgress(v, p, p.Offset, info.Oldest)
		p.RetentionUsed = retentionUsed(v, p, p.Offset, info.Oldest)
	}
	for i := range info.Workers {
		p := &info.Workers[i].Progress
		measureProgress(v, p, admitted[i], info.Oldest)
		p.RetentionUsed = retentionUsed(v, p, needed[i], info.Oldest)
	}
	return info, nil
}

// workersNote returns the Note of a worker group in a log whose next offset is end.
func workersNote(w *replica.Workers, x *WorkersInfo, end uint64) string {
	switch {
	case w.Room() == 0 && w.Next < end:
		return fmt.Sprintf("worker group %q has reached its limit of %d open items, so %d later items of all keys wait; the oldest open item has offset %d",
			w.Name, replica.MaxOpen, end-w.Next, x.Offset)
	case w.Stopped() > 0:
		return fmt.Sprintf("worker group %q has stopped %s at a dead letter, the oldest at offset %d; later items with such a key wait until its dead letter is retried or purged",
			w.Name, humanize.Count(w.Stopped(), "key"), w.OldestFailed())
	case !w.StopsKeys && x.Jobs.Failed*4 >= x.Policy.MaxFailed*3:
		return fmt.Sprintf("worker group %q has %d dead letters, and drops the oldest beyond %d; retry or purge them, or raise MaxFailed",
			w.Name, x.Jobs.Failed, x.Policy.MaxFailed)
	case w.HasWaiting(logread.MissingKey):
		return fmt.Sprintf("worker group %q has items without the field %q, which share one key and wait for each other", w.Name, w.OrderBy)
	default:
		return ""
	}
}

// measureProgress completes the lag and the loss of a consumer that has not started any item from the offset next on.
func measureProgress(v *logread.View, p *Progress, next, oldest uint64) {
	p.Lost += max(oldest, next) - next
	p.Lag += v.Next() - max(oldest, next)
	if first := max(p.Offset, oldest); first < v.Next() {
		t, _ := v.TimeOf(v.Read, first)
		p.LagTime = time.Duration(max(v.Now-t, 0))
	}
}

// retentionUsed returns the RetentionUsed of a measured consumer, which protects the items from the offset needed on if the log
// keeps unread items.
func retentionUsed(v *logread.View, p *Progress, needed, oldest uint64) float64 {
	share := func(part, limit int64) float64 {
		if limit == 0 {
			return 0
		}
		return min(float64(part)/float64(limit), 1)
	}
	switch {
	case v.KeepUnread:
		return share(v.BytesFrom(needed), v.KeepBytes)
	case p.Offset < oldest:
		return 1
	default:
		return max(share(v.BytesFrom(p.Offset), v.KeepBytes), share(int64(p.LagTime), int64(v.KeepFor)))
	}
}

// logInspect reads a [LogInfo].
type logInspect struct {
	stale bool
	info  LogInfo
}

func (*logInspect) method() method             { return methodLogInspect }
func (x *logInspect) request(c *wirefmt.Coder) { c.Bool(&x.stale) }

// response sends the result as JSON, so that later releases can add fields.
func (x *logInspect) response(c *wirefmt.Coder) {
	var text []byte
	if c.Writes() {
		text, _ = json.Marshal(&x.info) // a failure leaves text that the client rejects
	}
	c.Part(&text)
	if !c.Writes() && json.Unmarshal(text, &x.info) != nil {
		c.Fail("invalid description of a log")
	}
}

func (x *logInspect) serve(ctx context.Context, m *member, _ func() error) (err error) {
	x.info, err = m.logInfo(ctx, consistencyOf(x.stale))
	return err
}
