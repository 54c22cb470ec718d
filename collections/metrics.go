package collections

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/metric"
)

// numbers are those of one collection on this node.
type numbers struct {
	elements         metric.Number // as of the latest command
	writes           [len(outcomes)]metric.Number
	watchers, resets metric.Number
	held, waiting    metric.Number // of locks
}

// outcomes of writes, as the label of their metric has them.
var outcomes = [...]string{"applied", "unmet", "failed", "unknown"}

const (
	applied = iota
	unmet   // a condition did not hold, or another write was faster
	failed  // no effect
	unknown
)

// wrote counts a command of this node.
func (n *numbers) wrote(w *wrote, err error) {
	outcome := applied
	switch {
	case errors.Is(err, ErrOutcomeUnknown):
		outcome = unknown
	case err != nil:
		outcome = failed
	case w.Lost():
		outcome = unmet
	case w.Problem != 0:
		outcome = failed
	}
	n.writes[outcome].Inc()
}

// lookTime bounds the wait for the machine of a queue when metrics are read: it may be busy.
const lookTime = 100 * time.Millisecond

// series describes the metrics of collections.
func series(part *metric.Part) *metric.Set[instance] {
	s := metric.NewSet[instance](part, "collection")
	s.Largest("elements", "Elements in this node's copy.", func(i *instance) *metric.Number { return &i.numbers.elements })
	s.Largest("size_bytes", "Bytes of the encoded keys, priorities and values in this node's copy.", func(i *instance) *metric.Number { return &i.usage.size })
	s.Largest("quota_bytes", "Limit on size_bytes; zero if there is none.", func(i *instance) *metric.Number { return &i.usage.quota })
	s.Gauge("watchers", "Loops over Watch.", func(i *instance) *metric.Number { return &i.numbers.watchers })
	s.Counter("watch_resets_total", "Times that a loop over Watch had missed changes, and got all elements instead.",
		func(i *instance) *metric.Number { return &i.numbers.resets })

	writes := s.Desc("writes_total", "Writes of this node, by outcome.", "outcome")
	jobs := s.Desc("jobs", "Entries of a queue by their state as jobs.", "state")
	held := s.Desc("lock_held", "1 while this node holds the lock.")
	waiting := s.Desc("lock_waiting", "Calls of this node that wait for the lock.")
	s.Each = func(is metric.Thing, all []*instance, out chan<- prometheus.Metric) {
		show := func(desc *prometheus.Desc, kind prometheus.ValueType, of func(*instance) *metric.Number, labels ...string) {
			sum := int64(0)
			for _, i := range all {
				sum += of(i).Get()
			}
			out <- prometheus.MustNewConstMetric(desc, kind, float64(sum), append([]string{is.Name, is.ID}, labels...)...)
		}
		for o, name := range outcomes {
			show(writes, prometheus.CounterValue, func(i *instance) *metric.Number { return &i.numbers.writes[o] }, name)
		}
		switch all[0].kind.name {
		case kindLock.name:
			show(held, prometheus.GaugeValue, func(i *instance) *metric.Number { return &i.numbers.held })
			show(waiting, prometheus.GaugeValue, func(i *instance) *metric.Number { return &i.numbers.waiting })
		case kindQueue.name: // all copies have the same
			for state, n := range all[0].jobs() {
				out <- prometheus.MustNewConstMetric(jobs, prometheus.GaugeValue, float64(n), is.Name, is.ID, JobState(state).String())
			}
		}
	}
	return s
}

// jobs returns how many jobs of a queue are in each state. There are none if the machine is busy.
func (i *instance) jobs() (states []int) {
	ctx, cancel := context.WithTimeout(context.Background(), lookTime)
	defer cancel()
	i.mu.Lock()
	all := slices.Collect(maps.Keys(i.open))
	i.mu.Unlock()
	for _, h := range all {
		now := h.now()
		if h.ask(ctx, look(func(m *machine) {
			n := m.data.Queue().States(now)
			states = n[:]
		}), groups.Weak) == nil {
			break // else the handle was just closed
		}
	}
	return states
}
