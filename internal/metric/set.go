package metric

import (
	"sync"
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"
)

// Number is an integer counter or gauge. It is safe for concurrent use, and the zero value is ready to use.
type Number struct{ v atomic.Int64 }

// Add adds x to the value.
func (n *Number) Add(x int) { n.v.Add(int64(x)) }

// Inc adds one.
func (n *Number) Inc() { n.v.Add(1) }

// Set replaces the value.
func (n *Number) Set(x int64) { n.v.Store(x) }

// Get returns the value.
func (n *Number) Get() int64 { return n.v.Load() }

// Set exports the metrics of objects that are added and removed at run time, such as the streams of a node. Each object
// has a name and an id, which become labels. Objects with the same [Key] share their series, which disappear when the
// last of them is removed. A Set is a collector; register it with [Register].
//
// An object costs only its numbers and a map entry, because the Prometheus metrics are created during a scrape.
type Set[T any] struct {
	subsystem  *Subsystem
	label      string
	series     []series[T]
	extraDescs []*prometheus.Desc

	// CollectExtra, if not nil, emits the series declared with Desc for all objects of one key. Set it before the first
	// Add.
	CollectExtra func(key Key, objects []*T, out chan<- prometheus.Metric)

	// OnRemove, if not nil, is called when the last object of a key is removed, so that the owner can delete related
	// series. It must not use the set. Set it before the first Add.
	OnRemove func(Key)

	mu      sync.Mutex // guards the following field
	objects map[*T]Key
}

// Key identifies the object that a series describes.
type Key struct{ Name, ID string }

// series is a metric that every object has.
type series[T any] struct {
	desc   *prometheus.Desc
	kind   prometheus.ValueType
	useMax bool // export the maximum of all objects with the same key instead of the sum
	value  func(*T) int64
}

// NewSet returns a set without series. Its labels are label and label_id, for example stream and stream_id.
func NewSet[T any](sub *Subsystem, label string) *Set[T] {
	return &Set[T]{subsystem: sub, label: label, objects: make(map[*T]Key)}
}

// Counter adds a counter. The values of objects with the same key are summed.
func (s *Set[T]) Counter(name, help string, field func(*T) *Number) {
	s.series = append(s.series, series[T]{s.desc(name, help), prometheus.CounterValue, false, loadNumber(field)})
}

// Gauge adds a gauge. The values of objects with the same key are summed.
func (s *Set[T]) Gauge(name, help string, field func(*T) *Number) {
	s.series = append(s.series, series[T]{s.desc(name, help), prometheus.GaugeValue, false, loadNumber(field)})
}

// MaxGauge adds a gauge that exports the maximum value of the objects with the same key.
func (s *Set[T]) MaxGauge(name, help string, field func(*T) *Number) {
	s.series = append(s.series, series[T]{s.desc(name, help), prometheus.GaugeValue, true, loadNumber(field)})
}

// GaugeFunc adds a gauge that is computed during a scrape. The values of objects with the same key are summed. value
// must be safe for concurrent use, even after Remove.
func (s *Set[T]) GaugeFunc(name, help string, value func(*T) int) {
	s.series = append(s.series, series[T]{s.desc(name, help), prometheus.GaugeValue, false, func(x *T) int64 { return int64(value(x)) }})
}

// loadNumber adapts the accessor of a Number to a function that returns its value.
func loadNumber[T any](field func(*T) *Number) func(*T) int64 {
	return func(x *T) int64 { return field(x).Get() }
}

// Desc declares a series that CollectExtra emits. The given labels follow the name and id labels.
func (s *Set[T]) Desc(name, help string, labels ...string) *prometheus.Desc {
	d := s.desc(name, help, labels...)
	s.extraDescs = append(s.extraDescs, d)
	return d
}

func (s *Set[T]) desc(name, help string, labels ...string) *prometheus.Desc {
	return s.subsystem.Desc(name, help, append([]string{s.label, s.label + "_id"}, labels...)...)
}

// Add exports the metrics of an object until Remove is called.
func (s *Set[T]) Add(key Key, obj *T) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.objects[obj] = key
}

// Remove stops exporting the metrics of an object. It is idempotent.
func (s *Set[T]) Remove(obj *T) {
	s.mu.Lock()
	defer s.mu.Unlock()
	key, ok := s.objects[obj]
	delete(s.objects, obj)
	if !ok || s.OnRemove == nil {
		return
	}
	for _, other := range s.objects {
		if other == key {
			return
		}
	}
	s.OnRemove(key)
}

// Describe implements [prometheus.Collector].
func (s *Set[T]) Describe(out chan<- *prometheus.Desc) {
	for _, x := range s.series {
		out <- x.desc
	}
	for _, d := range s.extraDescs {
		out <- d
	}
}

// Collect implements [prometheus.Collector].
func (s *Set[T]) Collect(out chan<- prometheus.Metric) {
	s.mu.Lock()
	byKey := make(map[Key][]*T, len(s.objects))
	for obj, key := range s.objects {
		byKey[key] = append(byKey[key], obj)
	}
	s.mu.Unlock()
	for key, objects := range byKey {
		for _, x := range s.series {
			value := int64(0)
			for _, obj := range objects {
				if n := x.value(obj); x.useMax {
					value = max(value, n)
				} else {
					value += n
				}
			}
			out <- prometheus.MustNewConstMetric(x.desc, x.kind, float64(value), key.Name, key.ID)
		}
		if s.CollectExtra != nil {
			s.CollectExtra(key, objects, out)
		}
	}
}
