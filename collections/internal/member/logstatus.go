package member

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/mosaik-go/mosaik/collections/internal/engine"
	"github.com/mosaik-go/mosaik/collections/internal/exchange"
	"github.com/mosaik-go/mosaik/collections/internal/jobqueue"
	"github.com/mosaik-go/mosaik/collections/internal/logread"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/base/humanize"
	"github.com/mosaik-go/mosaik/internal/base/metric"
	"github.com/mosaik-go/mosaik/status"
)

// logLength returns the number of retained items of a log.
func (c *replicaView) logLength() int {
	v, err := c.viewLog(c.Lifetime.Context, groups.Weak, nil)
	if err != nil {
		return 0
	}
	v.ReadBestEffort()
	oldest, _ := v.Oldest(v.Read, v.Now)
	return int(min(v.Next()-oldest, math.MaxInt))
}

// describeLog adds the state of a log to a status.
func (c *replicaView) describeLog(s *exchange.Status) {
	s.Log, _ = c.logInfo(c.Lifetime.Context, groups.Weak) // a closed handle has no state
	s.AddNote(status.LogSummary{Bytes: s.Log.Bytes, MaxBytes: s.Log.MaxBytes}.Warning())
	for _, consumer := range consumersOf(&s.Log) {
		if warning := consumer.Warning(); warning != "" {
			s.AddNote(warning)
			return
		}
	}
}

// consumersOf  returns the cursors and worker groups, starting with those that have a warning or are closest to losing items.
func consumersOf(i *exchange.LogInfo) []status.LogConsumer {
	all := make([]status.LogConsumer, 0, len(i.Cursors)+len(i.Workers))
	add := func(kind string, p exchange.Progress) *status.LogConsumer {
		all = append(all, status.LogConsumer{
			Kind: kind, Name: p.Name, Offset: p.Offset, Lag: p.Lag, LagTime: float64(p.LagTime.Milliseconds()),
			RetentionUsed: p.RetentionUsed, Lost: p.Lost, Estimated: p.Estimated, Protected: i.KeepUnread,
		})
		return &all[len(all)-1]
	}
	for _, x := range i.Cursors {
		add("cursor", x.Progress).Reader = x.Reader
	}
	for _, x := range i.Workers {
		c := add("workers", x.Progress)
		c.Taken = x.Jobs.Taken
		c.Failed = x.Jobs.Failed
		c.Dropped = x.Jobs.Dropped
		c.Note = x.Note
	}
	slices.SortStableFunc(all, func(a, b status.LogConsumer) int {
		return cmp.Or(cmp.Compare(min(len(b.Warning()), 1), min(len(a.Warning()), 1)), cmp.Compare(b.RetentionUsed, a.RetentionUsed), cmp.Compare(b.Lag, a.Lag))
	})
	return all
}

// logInfo describes a log. It returns false if the state machine stays busy for the timeout.
func (i *instance) logInfo(timeout time.Duration) (exchange.LogInfo, bool) {
	ctx, cancel := context.WithTimeout(withoutWait, timeout)
	defer cancel()
	for _, h := range i.handles() { // a handle may just have been closed
		if info, err := h.logInfo(ctx, groups.Weak); err == nil {
			return info, true
		}
	}
	return exchange.LogInfo{}, false
}

// maxStatusConsumers limits status.LogSummary.Consumers.
const maxStatusConsumers = 32

// logSummary summarizes a log. It returns the previous summary, or nil, if the state machine stays busy for the timeout.
func (i *instance) logSummary(timeout time.Duration) *status.LogSummary {
	if info, ok := i.logInfo(timeout); ok {
		all := consumersOf(&info)
		n := min(len(all), maxStatusConsumers)
		i.metrics.log.Store(&status.LogSummary{
			Oldest: info.Oldest, Next: info.Next, Bytes: info.Bytes, KeepBytes: info.KeepBytes, KeepUnread: info.KeepUnread, MaxBytes: info.MaxBytes,
			KeepFor: float64(info.KeepFor.Milliseconds()), Consumers: slices.Clone(all[:n]), Omitted: len(all) - n,
		})
	}
	return i.metrics.log.Load()
}

// logMetrics describes the metrics of logs, and returns a function that collects them. All replicas report the same values.
func logMetrics(s *metric.Set[instance]) func(metric.Key, *instance, chan<- prometheus.Metric) {
	appended := s.Desc("log_items_total", "Items that any node has appended to the log.")
	keepBytes := s.Desc("log_keep_bytes", "Size beyond which a log removes its oldest items; zero if there is none.")
	consumer := func(name, help string) *prometheus.Desc { return s.Desc(name, help, "kind", "consumer") }
	lag := consumer("log_lag_items", "Items that a cursor or a worker group has not processed yet.")
	lagTime := consumer("log_lag_seconds", "Age of the oldest item that a cursor or a worker group has not processed yet.")
	used := consumer("log_retention_used_ratio", "Share of the log's retention that the unprocessed items of a cursor or a worker group take.")
	lost := consumer("log_lost_items", "Items that were trimmed before a cursor or a worker group processed them, and dropped dead letters.")
	failed := consumer("log_failed_items", "Dead letters of a worker group.")
	return func(key metric.Key, i *instance, out chan<- prometheus.Metric) {
		info, ok := i.logInfo(scrapeTimeout)
		if !ok {
			return
		}
		out <- prometheus.MustNewConstMetric(appended, prometheus.CounterValue, float64(info.Next-1), key.Name, key.ID)
		out <- prometheus.MustNewConstMetric(keepBytes, prometheus.GaugeValue, float64(info.KeepBytes), key.Name, key.ID)
		for _, c := range consumersOf(&info) {
			gauge := func(desc *prometheus.Desc, value float64) {
				if m, err := prometheus.NewConstMetric(desc, prometheus.GaugeValue, value, key.Name, key.ID, c.Kind, c.Name); err == nil {
					out <- m
				}
			}
			gauge(lag, float64(c.Lag))
			gauge(lagTime, c.LagTime/1000)
			gauge(used, c.RetentionUsed)
			gauge(lost, float64(c.Lost))
			if c.Kind == "workers" {
				gauge(failed, float64(c.Failed))
			}
		}
	}
}

// logInfo describes the local replica of a log. It estimates times that are in unreadable parts, or in any part once ctx is done.
func (c *replicaView) logInfo(ctx context.Context, consistency groups.Consistency) (info exchange.LogInfo, err error) {
	var admitted, needed []uint64 // replica.Workers.Next and Needed of each group
	v, err := c.viewLog(ctx, consistency, func(m *stateMachine) {
		info.MaxBytes = m.data.Log().MaxBytes()
		now := c.Now()
		for name, x := range m.data.Log().Cursors() {
			if !x.Held(now) {
				x.Reader = ""
			}
			info.Cursors = append(info.Cursors, exchange.CursorInfo{Name: name, Offset: x.Next, Estimated: x.Estimated, Reader: x.Reader})
		}
		for w := range m.data.Log().AllWorkers() {
			progress := exchange.Progress{Name: w.Name, Offset: w.Unfinished(), Lag: uint64(w.Open()), Lost: w.Lost, Estimated: w.Estimated}
			x := exchange.WorkersInfo{Progress: progress, OrderBy: w.OrderBy, StopAtDeadLetter: w.StopsKeys, Policy: jobqueue.JobPolicyOf(w.Queue().Policy()), Jobs: jobStatsOf(w.Queue(), now)}
			if x.Policy.MaxFailed == replica.KeepFailedItems {
				x.Policy.MaxFailed = 0
			}
			x.Lost, x.Note = x.Lost+x.Jobs.Dropped, workersNote(w, &x, m.data.Log().Next())
			info.Workers = append(info.Workers, x)
			admitted, needed = append(admitted, w.Next), append(needed, w.Needed(m.data.Log().Floor()))
		}
	})
	if err != nil {
		return exchange.LogInfo{}, err
	}
	if info.MaxBytes > 0 { // no size limit removes items
		v.KeepBytes = 0
	}
	v.ReadBestEffort()
	info.Oldest, _ = v.Oldest(v.Read, v.Now)
	info.Next = v.Next()
	info.Bytes = v.Bytes()
	info.KeepBytes = v.KeepBytes
	info.KeepFor = v.KeepFor
	info.KeepUnread = v.KeepUnread
	if info.Oldest < info.Next {
		t, _ := v.TimeOf(v.Read, info.Oldest)
		info.OldestTime = engine.TimeOrZero(t)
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
		if w := &info.Workers[i]; w.Note == "" && w.OrderBy != "" && newestItemsLackField(v, w.OrderBy, info.Oldest) {
			w.Note = missingFieldNote(w.Name, w.OrderBy)
		}
	}
	return info, nil
}

// workersNote returns the Note of a worker group in a log whose next offset is end.
func workersNote(w *replica.Workers, x *exchange.WorkersInfo, end uint64) string {
	switch {
	case w.BlockedByDeadLetters():
		return fmt.Sprintf("worker group %q delivers no items, because it has more than %d dead letters; retry or purge them, or set MaxFailed or FailedTTL in its policy",
			w.Name, replica.DefaultMaxFailed)
	case w.Room() == 0 && w.Next < end:
		return fmt.Sprintf("worker group %q has reached its limit of %d open items, so %d later items of all keys wait; the oldest open item has offset %d",
			w.Name, replica.MaxOpen, end-w.Next, x.Offset)
	case w.Stopped() > 0:
		return fmt.Sprintf("worker group %q has stopped %s at a dead letter, the oldest at offset %d; later items with such a key wait until its dead letter is retried or purged",
			w.Name, humanize.Count(w.Stopped(), "key"), w.OldestFailed())
	case x.Policy.MaxFailed == 0 && x.Jobs.Failed*4 >= replica.DefaultMaxFailed*3:
		return fmt.Sprintf("worker group %q has %d dead letters, and delivers no items beyond %d; retry or purge them", w.Name, x.Jobs.Failed, replica.DefaultMaxFailed)
	case x.Policy.MaxFailed > 0 && x.Jobs.Failed*4 >= x.Policy.MaxFailed*3:
		return fmt.Sprintf("worker group %q has %d dead letters, and drops the oldest beyond %d; retry or purge them, or raise MaxFailed",
			w.Name, x.Jobs.Failed, x.Policy.MaxFailed)
	case w.HasWaiting(logread.MissingKey):
		return missingFieldNote(w.Name, w.OrderBy)
	default:
		return ""
	}
}

func missingFieldNote(group, field string) string {
	return fmt.Sprintf("worker group %q has items without the field %q, which share one key and wait for each other", group, field)
}

// fieldSampleItems is the number of items that newestItemsLackField reads. A single item without the field does not show a wrong name.
const fieldSampleItems = 4

// newestItemsLackField reports whether none of the newest items has a field. That shows a misspelled name while no item is waiting.
func newestItemsLackField(v *logread.View, field string, oldest uint64) bool {
	n := min(v.Next()-oldest, fieldSampleItems)
	if n == 0 {
		return false
	}
	keys, _, err := v.Keys(field, v.Next()-n, v.Next())
	return err == nil && !slices.ContainsFunc(keys, func(key uint64) bool { return key != logread.MissingKey })
}

// measureProgress completes the lag and the loss of a consumer that has not started any item from the offset next on.
func measureProgress(v *logread.View, p *exchange.Progress, next, oldest uint64) {
	p.Lost += max(oldest, next) - next
	p.Lag += v.Next() - max(oldest, next)
	if first := max(p.Offset, oldest); first < v.Next() {
		t, _ := v.TimeOf(v.Read, first)
		p.LagTime = time.Duration(max(v.Now-t, 0))
	}
}

// retentionUsed returns the RetentionUsed of a measured consumer, which protects the items from the offset needed on if the log
// keeps unread items.
func retentionUsed(v *logread.View, p *exchange.Progress, needed, oldest uint64) float64 {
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
