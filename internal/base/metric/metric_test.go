package metric_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"
	"go.uber.org/goleak"

	"github.com/mosaik-go/mosaik/internal/base/metric"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// createAll creates a metric of each type.
func createAll(p *metric.Subsystem) (prometheus.Counter, prometheus.Gauge) {
	c, g := p.Counter("syncs", "Syncs."), p.Gauge("peers", "Peers.")
	p.CounterVec("refused", "Refusals.", "reason").WithLabelValues("busy").Inc()
	p.GaugeVec("consumers", "Consumers.", "stream").WithLabelValues("s").Add(2)
	p.Histogram("seconds", "Times.", []float64{1}).Observe(0.5)
	return c, g
}

// Two nodes of one network share a set of series. Another network has a separate set.
func TestNodesShareSeries(t *testing.T) {
	t.Parallel()
	reg := prometheus.NewRegistry()
	for _, network := range []string{"one", "one", "two"} {
		p := metric.New(reg, "part", network)
		c, g := createAll(p)
		c.Inc()
		g.Add(3)
		if err := p.Err(); err != nil {
			t.Fatal(err)
		}
	}
	families, err := reg.Gather()
	if err != nil {
		t.Fatal(err)
	}
	want := map[string]float64{
		"mosaik_part_syncs": 2, "mosaik_part_peers": 6, "mosaik_part_refused": 2, "mosaik_part_consumers": 4, "mosaik_part_seconds": 2,
	}
	for _, f := range families {
		for _, m := range f.GetMetric() {
			factor := 1.0
			for _, l := range m.GetLabel() {
				if l.GetName() == "network" && l.GetValue() == "two" {
					factor = 2
				}
			}
			got := m.GetCounter().GetValue() + m.GetGauge().GetValue() + float64(m.GetHistogram().GetSampleCount())
			if got*factor != want[f.GetName()] {
				t.Errorf("%s %v is %v, want %v", f.GetName(), m.GetLabel(), got, want[f.GetName()]/factor)
			}
		}
		if len(f.GetMetric()) != 2 {
			t.Errorf("%s has %d series, want one for each network", f.GetName(), len(f.GetMetric()))
		}
		delete(want, f.GetName())
	}
	if len(want) > 0 {
		t.Errorf("missing: %v", want)
	}
}

// Metrics work without a registerer, and a name collision is reported.
func TestNameCollision(t *testing.T) {
	t.Parallel()
	p := metric.New(nil, "part", "one")
	c, _ := createAll(p)
	c.Inc()
	if err := p.Err(); err != nil {
		t.Errorf("without a registerer: %v", err)
	}
	reg := prometheus.NewRegistry()
	reg.MustRegister(prometheus.NewCounter(prometheus.CounterOpts{Name: "mosaik_part_syncs", Help: "Something else."}))
	p = metric.New(reg, "part", "one")
	c, _ = createAll(p)
	c.Inc()
	if err := p.Err(); err == nil || !strings.Contains(err.Error(), "mosaik_part_syncs") {
		t.Errorf("a name collision: %v", err)
	}
	families, err := reg.Gather()
	if err != nil {
		t.Fatal(err)
	}
	found := false
	for _, f := range families {
		found = found || f.GetName() == "mosaik_part_peers"
	}
	if !found {
		t.Error("the other series are missing")
	}
}

// object has a counter and a gauge.
type object struct{ sent, open metric.Number }

// Objects with the same key add up across all nodes that share the registerer. Their series disappear with the last
// object.
func TestSetAddAndRemove(t *testing.T) {
	t.Parallel()
	reg := prometheus.NewRegistry()
	set := func() *metric.Set[object] {
		sub := metric.New(reg, "things", "net")
		s := metric.NewSet[object](sub, "name")
		s.Counter("sent", "Sent.", func(x *object) *metric.Number { return &x.sent })
		s.Gauge("open", "Open.", func(x *object) *metric.Number { return &x.open })
		s = metric.Register(sub, s)
		if err := sub.Err(); err != nil {
			t.Fatal(err)
		}
		return s
	}
	one, two := set(), set()
	var a, b, other object
	one.Add(metric.Key{Name: "x", ID: "1"}, &a)
	two.Add(metric.Key{Name: "x", ID: "1"}, &b)
	two.Add(metric.Key{Name: "y", ID: "1"}, &other)
	a.sent.Add(2)
	b.sent.Add(3)
	b.open.Add(1)
	b.open.Add(-1)
	expect := func(want string) {
		t.Helper()
		if err := testutil.GatherAndCompare(reg, strings.NewReader(want), "mosaik_things_sent"); err != nil {
			t.Error(err)
		}
	}
	const head = "# HELP mosaik_things_sent Sent.\n# TYPE mosaik_things_sent counter\n"
	line := func(name string, n int) string {
		return fmt.Sprintf("mosaik_things_sent{name=%q,name_id=\"1\",network=\"net\"} %d\n", name, n)
	}
	expect(head + line("x", 5) + line("y", 0))
	one.Remove(&a)
	expect(head + line("x", 3) + line("y", 0))
	two.Remove(&b)
	two.Remove(&b)
	expect(head + line("y", 0))
	two.Remove(&other)
	if n, err := testutil.GatherAndCount(reg); n != 0 || err != nil {
		t.Errorf("%d series are left, %v", n, err)
	}
}

// A set can export the maximum instead of the sum, computed values, and series with additional labels.
func TestSetMaxComputedAndExtraSeries(t *testing.T) {
	t.Parallel()
	reg := prometheus.NewRegistry()
	sub := metric.New(reg, "things", "net")
	s := metric.NewSet[object](sub, "name")
	s.MaxGauge("open", "Open.", func(x *object) *metric.Number { return &x.open })
	s.GaugeFunc("twice", "Twice.", func(x *object) int { return 2 * int(x.open.Get()) })
	count := s.Desc("count", "How many.", "kind")
	s.CollectExtra = func(key metric.Key, objects []*object, out chan<- prometheus.Metric) {
		out <- prometheus.MustNewConstMetric(count, prometheus.GaugeValue, float64(len(objects)), key.Name, key.ID, "all")
	}
	metric.Register(sub, s)
	for _, open := range []int64{3, 5, 4} {
		x := new(object)
		x.open.Set(open)
		s.Add(metric.Key{Name: "x", ID: "1"}, x)
	}
	const want = `# HELP mosaik_things_count How many.
# TYPE mosaik_things_count gauge
mosaik_things_count{kind="all",name="x",name_id="1",network="net"} 3
# HELP mosaik_things_open Open.
# TYPE mosaik_things_open gauge
mosaik_things_open{name="x",name_id="1",network="net"} 5
# HELP mosaik_things_twice Twice.
# TYPE mosaik_things_twice gauge
mosaik_things_twice{name="x",name_id="1",network="net"} 24
`
	if err := testutil.GatherAndCompare(reg, strings.NewReader(want)); err != nil {
		t.Error(err)
	}
}
