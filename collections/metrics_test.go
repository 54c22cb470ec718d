package collections_test

import (
	"context"
	"crypto/rand"
	"iter"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/status"
	"github.com/mosaik-go/mosaik/testnet"
)

// gatherMetrics returns the metrics of collections by name and labels, such as "writes_total map m applied".
func gatherMetrics(t *testing.T, reg *prometheus.Registry) map[string]float64 {
	t.Helper()
	all, err := reg.Gather()
	if err != nil {
		t.Fatal(err)
	}
	out := make(map[string]float64)
	for _, f := range all {
		name, ok := strings.CutPrefix(f.GetName(), "mosaik_collections_")
		for _, m := range f.GetMetric() {
			text := name
			for _, l := range m.GetLabel() { // sorted by label name
				if l.GetName() != "network" && l.GetName() != "collection_id" {
					text += " " + l.GetValue()
				}
			}
			if ok {
				out[text] = m.GetCounter().GetValue() + m.GetGauge().GetValue()
			}
		}
	}
	return out
}

// The metrics cover all handles of a collection on a node, and are removed when the last handle is closed.
func TestMetrics(t *testing.T) {
	t.Parallel()
	withSim(t, 0, func(t *testing.T, net *testnet.Sim) {
		reg := prometheus.NewRegistry()
		net.Add(mosaik.WithMetrics(reg))
		node := net.Node(0)
		check := func(want map[string]float64) {
			t.Helper()
			got := gatherMetrics(t, reg)
			for name, v := range want {
				if x, found := got[name]; !found || x != v {
					t.Errorf("%s is %v, want %v", name, x, v)
				}
			}
		}

		m := intMap(t, node, "m")
		for k := range 3 {
			mustWrite[int](t)(m.Put(t.Context(), k, k))
		}
		mustWrite[int](t)(m.PutIfAbsent(t.Context(), 1, 5))
		json, err := collections.NewMap[collections.JSON, collections.JSON](node, "m")
		if err != nil {
			t.Fatal(err)
		}
		mustWrite[collections.JSON](t)(json.Delete(t.Context(), "1"))
		if err := json.Close(); err != nil {
			t.Fatal(err)
		}
		next, stop := iter.Pull(m.Watch(t.Context(), 0))
		next()
		lost, stopLost := iter.Pull(m.Watch(t.Context(), 1<<50)) // a position of no history
		if c, _ := lost(); c.Kind != collections.Reset {
			t.Errorf("the first change is %+v", c)
		}
		check(map[string]float64{
			"elements map m": 2, "writes_total map m applied": 4, "writes_total map m unmet": 1, "writes_total map m failed": 0,
			"watchers map m": 2, "watch_resets_total map m": 1,
		})
		stop()
		stopLost()
		check(map[string]float64{"watchers map m": 0})

		q := mustOpen[*collections.PriorityQueue[int, string, int]](t)(collections.NewPriorityQueue[int, string, int](node, "jobs"))
		mustSetPolicy(t, q, collections.JobPolicy{MaxAttempts: 1})
		for _, k := range []string{"a", "b", "c"} {
			mustWrite[int](t)(q.Push(t.Context(), 1, k, 1))
		}
		mustWrite[int](t)(q.PushAfter(t.Context(), time.Hour, 1, "later", 1))
		job, err := q.Take(t.Context(), time.Minute)
		if err != nil {
			t.Fatal(err)
		}
		check(map[string]float64{"jobs queue jobs ready": 2, "jobs queue jobs taken": 1, "jobs queue jobs delayed": 1, "jobs queue jobs failed": 0})
		if err := job.Return(t.Context(), 0); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * time.Hour) // no command is applied when the delay expires
		check(map[string]float64{"jobs queue jobs ready": 3, "jobs queue jobs taken": 0, "jobs queue jobs delayed": 0, "jobs queue jobs failed": 1})

		l := mustOpen[*collections.Lock](t)(collections.NewLock(node, "l"))
		lease, err := l.Acquire(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithCancel(t.Context())
		waits := make(chan error)
		go func() {
			_, err := l.Acquire(ctx)
			waits <- err
		}()
		time.Sleep(time.Minute)
		check(map[string]float64{"lock_held lock l": 1, "lock_waiting lock l": 1})
		cancel()
		<-waits
		if err := lease.Release(t.Context()); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		check(map[string]float64{"lock_held lock l": 0, "lock_waiting lock l": 0})

		for _, h := range []handle{m, q, l} {
			if err := h.Close(); err != nil {
				t.Fatal(err)
			}
		}
		if left := gatherMetrics(t, reg); len(left) > 0 {
			t.Errorf("metrics remain after all handles were closed: %v", left)
		}
	})
}

// impostor is the state machine of a group that is named like a collection.
type impostor struct{}

func (impostor) Signature() id.ID                       { return id.Of("impostor") }
func (impostor) Apply(groups.ApplyContext, int) (n int) { return n }
func (impostor) Query(int) (n int)                      { return n }

// The status of a node reports which groups are collections, and whether they require a secret or tickets.
func TestStatusNamesCollections(t *testing.T) {
	t.Parallel()
	withNet(t, 2, func(t *testing.T, net *testnet.Net) {
		mustWrite[int](t)(intMap(t, net.Node(0), "open").Put(t.Context(), 1, 1))
		closed := mustOpen[*collections.Cell[int]](t)(collections.NewCell[int](net.Node(0), "closed", collections.WithSecret("xyz")))
		mustWrite[int](t)(closed.Store(t.Context(), 1))
		g, err := groups.Join(net.Node(0), groups.RandomKey(), func() impostor { return impostor{} }, groups.WithName("map of something"))
		if err != nil {
			t.Fatal(err)
		}
		defer g.Close()
		reported, err := net.Node(1).StatusOf(t.Context(), net.Node(0).ID())
		if err != nil {
			t.Fatal(err)
		}
		want := map[string]status.Collection{
			"map open": {Kind: "map", Name: "open", Elements: 1}, "cell closed": {Kind: "cell", Name: "closed", Secret: true}, "map of something": {},
		}
		for _, g := range reported.Groups {
			if g.Collection != want[g.Name] {
				t.Errorf("%s is %+v", g.Name, g.Collection)
			}
			delete(want, g.Name)
		}
		if len(want) > 0 {
			t.Errorf("missing from the status: %v", want)
		}
	})
}

// The status and the metrics tell a queue that needs workers from a plain priority queue, although neither has had a worker.
func TestQueueHoldsJobs(t *testing.T) {
	t.Parallel()
	withSim(t, 0, func(t *testing.T, net *testnet.Sim) {
		type queue = *collections.PriorityQueue[int, string, int]
		ctx, reg := t.Context(), prometheus.NewRegistry()
		node := net.Add(mosaik.WithMetrics(reg))
		push := func(q queue) { must(q.Push(ctx, 0, "pushed", 1)) }
		enqueue := func(q queue) { must(q.Enqueue(ctx, collections.JobSpec[int, string, int]{Key: "enqueued"})) }
		load := func(q queue) { must(q.Import(ctx, strings.NewReader(`{"priority":0,"key":"imported","value":1}`))) }
		pushAnonymous := func(q queue) { must(q.Push(ctx, 0, rand.Text(), 1)) }
		setPolicy := func(q queue) { must(q.SetPolicy(ctx, collections.JobPolicy{MaxAttempts: 5})) }
		schedule := func(q queue) {
			s := collections.ScheduleSpec{Name: "daily", Every: 24 * time.Hour}
			checkNoError(t, q.SetSchedule(ctx, s, collections.JobSpec[int, string, int]{}))
		}
		for name, c := range map[string]struct {
			calls []func(queue)
			want  bool
		}{
			"pushed":    {[]func(queue){push}, false},
			"anonymous": {[]func(queue){pushAnonymous}, true},
			"imported":  {[]func(queue){load}, false},
			"enqueued":  {[]func(queue){push, enqueue}, true},
			"policy":    {[]func(queue){setPolicy, push}, true},
			"scheduled": {[]func(queue){schedule}, true},
		} {
			q := must(collections.NewPriorityQueue[int, string, int](node, name, collections.ExpectMembers(1), collections.Bounded(10)))
			for _, call := range c.calls {
				call(q)
			}
			metric, exists := gatherMetrics(t, reg)["queue_holds_jobs queue "+name]
			reported := slices.ContainsFunc(node.Status().Groups, func(g status.Group) bool {
				return g.Collection.Name == name && g.Collection.Jobs.HoldsJobs
			})
			if !exists || (metric == 1) != c.want || reported != c.want {
				t.Errorf("%s: the metric is %v, %v, and the status %v; want %v", name, metric, exists, reported, c.want)
			}
		}
	})
}
