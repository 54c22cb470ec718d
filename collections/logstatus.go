package collections

import (
	"cmp"
	"context"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/metric"
	"github.com/mosaik-go/mosaik/status"
)

// logLength returns the number of retained items of a log.
func (c *replicaView) logLength() int {
	v, err := c.viewLog(c.lifetime, groups.Weak, nil)
	if err != nil {
		return 0
	}
	v.ReadBestEffort(c.lifetime)
	oldest, _ := v.Oldest(v.Read, v.Now)
	return int(min(v.Next()-oldest, math.MaxInt))
}

// describeLog adds the state of a log to a status.
func (c *replicaView) describeLog(s *Status) {
	s.Log, _ = c.logInfo(c.lifetime, groups.Weak) // a closed handle has no state
	for _, consumer := range s.Log.consumers() {
		if warning := consumer.Warning(); warning != "" {
			s.Note = warning
			return
		}
	}
	if len(s.Group.Members) > 1 && c.group.Policy().ExpectMembers <= 1 {
		s.Note = "the log has several members but no ExpectMembers, so a second bootstrap could change offsets"
	}
}

// consumers returns the cursors and worker groups, starting with those that have a warning or are closest to losing items.
func (i *LogInfo) consumers() []status.LogConsumer {
	all := make([]status.LogConsumer, 0, len(i.Cursors)+len(i.Workers))
	add := func(kind string, p Progress) *status.LogConsumer {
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
		c.Taken, c.Failed, c.Dropped, c.Note = x.Jobs.Taken, x.Jobs.Failed, x.Jobs.Dropped, x.Note
	}
	slices.SortStableFunc(all, func(a, b status.LogConsumer) int {
		return cmp.Or(cmp.Compare(min(len(b.Warning()), 1), min(len(a.Warning()), 1)), cmp.Compare(b.RetentionUsed, a.RetentionUsed), cmp.Compare(b.Lag, a.Lag))
	})
	return all
}

// logInfo describes a log. It returns false if the state machine stays busy for the timeout.
func (i *instance) logInfo(timeout time.Duration) (LogInfo, bool) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	i.mu.Lock()
	all := slices.Collect(maps.Keys(i.open))
	i.mu.Unlock()
	for _, h := range all { // a handle may just have been closed
		if info, err := h.logInfo(ctx, groups.Weak); err == nil {
			return info, true
		}
	}
	return LogInfo{}, false
}

// maxStatusConsumers limits status.LogSummary.Consumers.
const maxStatusConsumers = 32

// logSummary summarizes a log. It returns the previous summary, or nil, if the state machine stays busy for the timeout.
func (i *instance) logSummary(timeout time.Duration) *status.LogSummary {
	if info, ok := i.logInfo(timeout); ok {
		all := info.consumers()
		n := min(len(all), maxStatusConsumers)
		i.metrics.log.Store(&status.LogSummary{
			Oldest: info.Oldest, Next: info.Next, Bytes: info.Bytes, KeepBytes: info.KeepBytes, KeepUnread: info.KeepUnread,
			KeepFor: float64(info.KeepFor.Milliseconds()), Consumers: slices.Clone(all[:n]), Omitted: len(all) - n,
		})
	}
	return i.metrics.log.Load()
}

// logMetrics describes the metrics of logs, and returns a function that collects them. All replicas report the same values.
func logMetrics(s *metric.Set[instance]) func(metric.Key, *instance, chan<- prometheus.Metric) {
	appended := s.Desc("log_items_total", "Items that any node has appended to the log.")
	keepBytes := s.Desc("log_keep_bytes", "Limit on size_bytes of a log; zero if there is none.")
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
		for _, c := range info.consumers() {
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
