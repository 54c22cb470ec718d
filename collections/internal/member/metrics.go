package member

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/mosaik-go/mosaik/collections/internal/engine"
	"github.com/mosaik-go/mosaik/collections/internal/exchange"
	"github.com/mosaik-go/mosaik/collections/internal/remote"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/base/metric"
	"github.com/mosaik-go/mosaik/status"
)

// instanceMetrics holds the metrics of one collection on this node. It is safe for concurrent use.
type instanceMetrics struct {
	elements         metric.Number // as of the latest command
	watchers, resets metric.Number
	clients          remote.Metrics

	// jobs is the latest summary of a queue that the node's status has reported. It is nil before the first.
	jobs atomic.Pointer[status.JobSummary]
	// log is the same for a log.
	log atomic.Pointer[status.LogSummary]

	blockedSchedules  atomic.Int64                      // stored schedules whose due tick this node cannot enqueue
	skippingSchedules atomic.Pointer[skippingSchedules] // nil unless this node enqueues ticks
	scheduleSkips     metric.Number
	uniqueSkips       metric.Number
	discardedJobs     metric.Number // see replica.Discarded
	lockRejections    lockRejections
}

// scrapeTimeout limits how long a scrape waits for the state machine of a queue, which may be busy.
const scrapeTimeout = 100 * time.Millisecond

// newMetricSet describes the metrics of collections.
func newMetricSet(part *metric.Subsystem) *metric.Set[instance] {
	s := metric.NewSet[instance](part, "collection")
	s.MaxGauge("elements", "Number of elements in the local replica.", func(i *instance) *metric.Number { return &i.metrics.elements })
	s.MaxGauge("size_bytes", "Total size of the encoded keys, priorities and values in the local replica.", func(i *instance) *metric.Number { return &i.usage.size })
	s.MaxGauge("quota_bytes", "Limit on size_bytes; zero if there is none.", func(i *instance) *metric.Number { return &i.usage.quota })
	s.MaxGauge("sources", "Number of sources of sequence numbers in the local replica; at most 65,536.", func(i *instance) *metric.Number { return &i.sources })
	s.Gauge("watchers", "Number of active Watch loops.", func(i *instance) *metric.Number { return &i.metrics.watchers })
	s.Counter("watch_resets_total", "Number of times a Watch loop missed changes and was reset to the current elements.",
		func(i *instance) *metric.Number { return &i.metrics.resets })
	s.Gauge("clients", "Number of clients on other nodes that use this replica.", func(i *instance) *metric.Number { return &i.metrics.clients.Sessions })
	s.Counter("client_requests_total", "Requests of clients on other nodes that this replica has started to serve.",
		func(i *instance) *metric.Number { return &i.metrics.clients.Requests })
	s.Counter("client_requests_rejected_total", "Requests of clients that were rejected because too many were in progress.",
		func(i *instance) *metric.Number { return &i.metrics.clients.Rejected })
	s.Counter("clients_denied_total", "Number of times a client was rejected because of its secret or its ticket.",
		func(i *instance) *metric.Number { return &i.metrics.clients.Denied })
	s.Aggregate(metric.Sum, "elements", "size_bytes")
	s.Aggregate(nil, "quota_bytes")

	writes := s.Desc("writes_total", "Writes sent by this node, by outcome.", "outcome")
	jobs := s.Desc("jobs", "Number of queue entries, by job state.", "state")
	managed := s.Desc("queue_managed", "1, except for a queue of an earlier release that has had no write since the upgrade.")
	holdsJobs := s.Desc("queue_holds_jobs", "1 if the entries of the queue are meant for workers, and 0 for a plain priority queue.")
	oldestReady := s.Desc("oldest_ready_job_seconds", "Time for which the longest-waiting ready job has been ready.")
	completed := s.Desc("jobs_completed_total", "Jobs that any worker has completed.")
	failedAttempts := s.Desc("job_attempts_failed_total", "Attempts that ended with an error, a panic or an expired lease.")
	droppedLetters := s.Desc("dead_letters_dropped_total", "Dead letters that a queue has removed because it had too many.")
	droppedResults := s.Desc("job_results_dropped_total", "Results that a queue has removed before their expiry because of its size limit.")
	blocked := s.Desc("schedules_blocked", "Number of stored schedules whose due tick this node cannot enqueue.")
	skips := s.Desc("schedule_skips_total", "Number of times this node has skipped the missed ticks of a stored schedule.")
	skipping := s.Desc("schedules_skipping", "Number of unique schedules whose unfinished job has made them skip at least two ticks.")
	skippingSince := s.Desc("schedule_blocking_job_timestamp_seconds", "When the oldest job that makes a schedule skip its ticks was enqueued.")
	uniqueSkips := s.Desc("schedule_unique_skips_total", "Ticks of unique schedules that this node has recorded without creating a job.")
	discarded := s.Desc("attempted_jobs_discarded_total", "Attempted jobs that writes through this node have replaced or removed in a queue whose handlers use steps.")
	held := s.Desc("lock_held", "Number of leases of the lock that this node holds: at most 1, or one per key of a keyed lock.")
	waiting := s.Desc("lock_waiting", "Number of calls on this node that are waiting for the lock.")
	rejected := s.Desc("lock_rejected_total", "Calls of this node and its clients that a busy lock could not serve before their deadlines.")
	collectLog := logMetrics(s)
	s.Retire = func(total, removed *instance) {
		total.metrics.lockRejections.total.Add(int(removed.metrics.lockRejections.total.Get()))
		for o := range engine.Outcomes {
			total.Writes[o].Set(total.Writes[o].Get() + removed.Writes[o].Get())
		}
	}
	s.CollectExtra = func(key metric.Key, all []*instance, out chan<- prometheus.Metric) {
		show := func(desc *prometheus.Desc, kind prometheus.ValueType, of func(*instance) *metric.Number, labels ...string) {
			sum := int64(0)
			for _, i := range all {
				sum += of(i).Get()
			}
			out <- prometheus.MustNewConstMetric(desc, kind, float64(sum), append([]string{key.Name, key.ID}, labels...)...)
		}
		for o, name := range engine.Outcomes {
			show(writes, prometheus.CounterValue, func(i *instance) *metric.Number { return &i.Writes[o] }, name)
		}
		switch all[0].Kind.Name {
		case engine.KindLock.Name, engine.KindKeyedLock.Name:
			show(held, prometheus.GaugeValue, func(i *instance) *metric.Number { return &i.HeldLocks })
			show(waiting, prometheus.GaugeValue, func(i *instance) *metric.Number { return &i.WaitingCalls })
			show(rejected, prometheus.CounterValue, func(i *instance) *metric.Number { return &i.metrics.lockRejections.total })
		case engine.KindLog.Name:
			collectLog(key, all[0], out)
		case engine.KindQueue.Name: // all replicas report the same counts
			stats, ok := all[0].jobStats(scrapeTimeout)
			if !ok {
				return
			}
			for desc, isSet := range map[*prometheus.Desc]bool{managed: stats.Managed, holdsJobs: stats.HoldsJobs} {
				value := 0.0
				if isSet {
					value = 1
				}
				out <- prometheus.MustNewConstMetric(desc, prometheus.GaugeValue, value, key.Name, key.ID)
			}
			out <- prometheus.MustNewConstMetric(oldestReady, prometheus.GaugeValue, stats.OldestReady.Seconds(), key.Name, key.ID)
			out <- prometheus.MustNewConstMetric(completed, prometheus.CounterValue, float64(stats.Completed), key.Name, key.ID)
			out <- prometheus.MustNewConstMetric(failedAttempts, prometheus.CounterValue, float64(stats.FailedAttempts), key.Name, key.ID)
			out <- prometheus.MustNewConstMetric(droppedLetters, prometheus.CounterValue, float64(stats.Dropped), key.Name, key.ID)
			out <- prometheus.MustNewConstMetric(droppedResults, prometheus.CounterValue, float64(stats.ResultsDropped), key.Name, key.ID)
			out <- prometheus.MustNewConstMetric(blocked, prometheus.GaugeValue, float64(all[0].metrics.blockedSchedules.Load()), key.Name, key.ID)
			if x := all[0].metrics.skippingSchedules.Load(); x != nil { // the alert uses this series to tell which members enqueue ticks
				out <- prometheus.MustNewConstMetric(skipping, prometheus.GaugeValue, float64(x.count), key.Name, key.ID)
				if x.count > 0 {
					out <- prometheus.MustNewConstMetric(skippingSince, prometheus.GaugeValue, time.Duration(x.since).Seconds(), key.Name, key.ID)
				}
			}
			show(uniqueSkips, prometheus.CounterValue, func(i *instance) *metric.Number { return &i.metrics.uniqueSkips })
			show(discarded, prometheus.CounterValue, func(i *instance) *metric.Number { return &i.metrics.discardedJobs })
			show(skips, prometheus.CounterValue, func(i *instance) *metric.Number { return &i.metrics.scheduleSkips })
			for state, n := range []int{replica.JobReady: stats.Ready, replica.JobDelayed: stats.Delayed, replica.JobTaken: stats.Taken, replica.JobFailed: stats.Failed} {
				out <- prometheus.MustNewConstMetric(jobs, prometheus.GaugeValue, float64(n), key.Name, key.ID, exchange.JobStateName(replica.JobState(state)))
			}
		}
	}
	return s
}

// jobStats summarizes the jobs of a queue. It returns false if the state machine stays busy for the timeout.
func (i *instance) jobStats(timeout time.Duration) (exchange.JobStats, bool) {
	ctx, cancel := context.WithTimeout(withoutWait, timeout)
	defer cancel()
	for _, h := range i.handles() {
		var stats exchange.JobStats
		now := h.Now()
		if h.runQuery(ctx, queryFunc(func(m *stateMachine) { stats = jobStatsOf(m.data.Queue(), now) }), groups.Weak) == nil {
			stats.HoldsJobs = stats.HoldsJobs || i.HasEnqueued.Load()
			return stats, true
		}
		// The handle may just have been closed, so try the next handle.
	}
	return exchange.JobStats{}, false
}
