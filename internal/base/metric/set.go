package metric

import (
	"slices"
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
func (n *Number) Set(x int64) {
	if n.v.Load() != x { // a store is a memory barrier, and slows down concurrent loads
		n.v.Store(x)
	}
}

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

	// Retire, if not nil, adds the counters that CollectExtra emits for an object with [AllID] to total, when the object is
	// removed. CollectExtra then also receives total, as its last object. Set it before the first Add.
	Retire func(total, removed *T)

	mu      sync.Mutex // guards the following fields
	objects map[*T]Key
	retired map[Key]*retired[T]
}

// Objects is the part of a [Set] that its owner uses after the registration. Struct fields have this type, because the
// methods of a Set are compiled again in every package that can reach it.
type Objects[T any] interface {
	Add(key Key, obj *T)
	Remove(obj *T)
}

// retired holds the counters of the removed objects of a key with [AllID], so that their sums never decrease.
type retired[T any] struct {
	counters []int64 // by series; zero for gauges
	total    T
}

// Key identifies the object that a series describes.
type Key struct{ Name, ID string }

// AllID is the [Key.ID] of objects that are different, but share their series to keep the number of series small. See
// [Set.Aggregate].
const AllID = "all"

// Combiner combines the values of two objects with the same key.
type Combiner func(a, b int64) int64

// Sum returns the sum of two values.
func Sum(a, b int64) int64 { return a + b }

// Min returns the smaller value.
func Min(a, b int64) int64 { return min(a, b) }

// Max returns the larger value.
func Max(a, b int64) int64 { return max(a, b) }

// series is a metric that every object has.
type series[T any] struct {
	desc *prometheus.Desc
	kind prometheus.ValueType
	name string
	// combine applies to objects with the same key, and aggregate replaces it for AllID.
	combine, aggregate Combiner
	value              func(*T) int64
}

// NewSet returns a set without series. Its labels are label and label_id, for example stream and stream_id.
func NewSet[T any](sub *Subsystem, label string) *Set[T] {
	return &Set[T]{subsystem: sub, label: label, objects: make(map[*T]Key), retired: make(map[Key]*retired[T])}
}

// Counter adds a counter. The values of objects with the same key are summed.
func (s *Set[T]) Counter(name, help string, field func(*T) *Number) {
	s.series = append(s.series, series[T]{s.desc(name, help), prometheus.CounterValue, name, Sum, Sum, loadNumber(field)})
}

// Gauge adds a gauge. The values of objects with the same key are summed.
func (s *Set[T]) Gauge(name, help string, field func(*T) *Number) {
	s.series = append(s.series, series[T]{s.desc(name, help), prometheus.GaugeValue, name, Sum, Sum, loadNumber(field)})
}

// MaxGauge adds a gauge that exports the maximum value of the objects with the same key.
func (s *Set[T]) MaxGauge(name, help string, field func(*T) *Number) {
	s.series = append(s.series, series[T]{s.desc(name, help), prometheus.GaugeValue, name, Max, Max, loadNumber(field)})
}

// GaugeFunc adds a gauge that is computed during a scrape. The values of objects with the same key are summed. value
// must be safe for concurrent use, even after Remove.
func (s *Set[T]) GaugeFunc(name, help string, value func(*T) int) {
	s.series = append(s.series, series[T]{s.desc(name, help), prometheus.GaugeValue, name, Sum, Sum, func(x *T) int64 { return int64(value(x)) }})
}

// Aggregate sets how the named series combine the values of objects with the id [AllID]. If with is nil, the series are
// omitted for those objects.
func (s *Set[T]) Aggregate(with Combiner, names ...string) {
	for i := range s.series {
		if slices.Contains(names, s.series[i].name) {
			s.series[i].aggregate = with
		}
	}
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
	if ok && key.ID == AllID {
		s.retireLocked(key, obj)
	}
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

func (s *Set[T]) retireLocked(key Key, obj *T) {
	r := s.retired[key]
	if r == nil {
		r = &retired[T]{counters: make([]int64, len(s.series))}
		s.retired[key] = r
	}
	for i, x := range s.series {
		if x.kind == prometheus.CounterValue {
			r.counters[i] += x.value(obj)
		}
	}
	if s.Retire != nil {
		s.Retire(&r.total, obj)
	}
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
	byKey := make(map[Key][]*T)
	for obj, key := range s.objects {
		byKey[key] = append(byKey[key], obj)
	}
	removed := make(map[Key]*retired[T], len(s.retired)) // a copy, so that no object is counted twice
	for key, r := range s.retired {
		removed[key] = (&retired[T]{counters: slices.Clone(r.counters)})
		if s.Retire != nil {
			s.Retire(&removed[key].total, &r.total)
		}
	}
	s.mu.Unlock()
	values, combiners := make([]int64, len(s.series)), make([]Combiner, len(s.series))
	for key, objects := range byKey {
		for i, x := range s.series {
			values[i], combiners[i] = x.value(objects[0]), x.combine
			if key.ID == AllID {
				combiners[i] = x.aggregate
			}
		}
		for _, obj := range objects[1:] { // one pass, because thousands of objects do not fit into the CPU's cache
			for i, combine := range combiners {
				if combine != nil {
					values[i] = combine(values[i], s.series[i].value(obj))
				}
			}
		}
		if r := removed[key]; r != nil {
			for i, n := range r.counters {
				values[i] += n
			}
			objects = append(objects, &r.total)
		}
		for i, x := range s.series {
			if combiners[i] != nil {
				out <- prometheus.MustNewConstMetric(x.desc, x.kind, float64(values[i]), key.Name, key.ID)
			}
		}
		if s.CollectExtra != nil {
			s.CollectExtra(key, objects, out)
		}
	}
}
