package web

import (
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/internal/base/backoff"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/testnet"
)

// idleQueue is a simulated network whose nodes are the voters of an empty queue named "c".
type idleQueue struct {
	*cluster
	registry  *prometheus.Registry
	disksFull atomic.Bool
	replicas  []*collections.PriorityQueue[int, string, string]
	// nodes holds the indexes of the nodes, starting with the leader.
	nodes []int
}

// durableStore makes a closed replica remain a member.
type durableStore struct {
	logstore.Store
	full *atomic.Bool
}

func (durableStore) Durable() bool { return true }

func (s durableStore) Space() logstore.Space { return logstore.Space{Full: s.full.Load()} }

func newIdleQueue(t *testing.T, voters int) *idleQueue {
	q := &idleQueue{cluster: &cluster{Sim: testnet.Simulated(t, 0), t: t}, registry: prometheus.NewRegistry()}
	for i := range voters {
		labeled := prometheus.WrapRegistererWith(prometheus.Labels{"index": string(rune('0' + i))}, q.registry)
		q.Add(mosaik.WithMetrics(labeled), mosaik.WithStorage(durableStore{logstore.Memory(), &q.disksFull}))
	}
	q.DiscoverAll(t.Context())
	for i, node := range q.Nodes() {
		replica := valueOf[*collections.PriorityQueue[int, string, string]](t)(
			collections.NewPriorityQueue[int, string, string](node, "c", collections.Voter(), collections.ExpectMembers(voters)))
		q.replicas, q.nodes = append(q.replicas, replica), append(q.nodes, i)
	}
	time.Sleep(10 * time.Second)
	leader := slices.IndexFunc(q.Nodes(), func(n *mosaik.Network) bool { return n.Status().Groups[0].Leader == n.ID() })
	q.nodes[0], q.nodes[leader] = leader, 0
	return q
}

// poll waits for a job at a node, as the provided clients do.
func (q *idleQueue) poll(node int) reply {
	server := cluster{t: q.t}
	server.handlers[0] = quietHandler(q.Node(node))
	return server.do(0, "POST queues/c/take?wait=1m", "", keyed(q.Node(node).ID().String(), heartbeatHeader, "400ms")...)
}

// sum adds the values of a counter or a gauge on all nodes.
func (q *idleQueue) sum(name string) (sum float64) {
	families, err := q.registry.Gather()
	if err != nil {
		q.t.Fatal(err)
	}
	for _, f := range families {
		if f.GetName() == name {
			for _, m := range f.GetMetric() {
				sum += m.GetCounter().GetValue() + m.GetGauge().GetValue()
			}
		}
	}
	return sum
}

// Long polls on an empty queue cause no messages of its group, and still get their jobs at once.
func TestIdlePollsLeaveGroupQuiescent(t *testing.T) {
	t.Parallel()
	for _, voters := range []int{1, 3, 5} {
		synctest.Test(t, func(t *testing.T) {
			q := newIdleQueue(t, voters)
			var polls sync.WaitGroup
			for _, node := range q.nodes {
				polls.Go(func() {
					if r := q.poll(node); r.took < 30*time.Second || r.took > 30*time.Second+200*time.Millisecond {
						t.Errorf("%d voters: a poll ended after %v: %s", voters, r.took, r.body)
					}
				})
			}
			time.Sleep(10 * time.Second)
			before := q.sum("mosaik_groups_messages_sent_total")
			time.Sleep(20 * time.Second)
			sent, quiescent := q.sum("mosaik_groups_messages_sent_total")-before, q.sum("mosaik_groups_resting")
			if sent != 0 || int(quiescent) != voters {
				t.Errorf("%d voters: %v messages were sent, and %v members are quiescent", voters, sent, quiescent)
			}
			for i := range voters {
				valueOf[collections.Outcome[string]](t)(q.replicas[0].Push(t.Context(), 0, string(rune('a'+i)), "job"))
			}
			polls.Wait()
		})
	}
}

// An idle long poll ends within 2.5 s if its server loses the quorum, and continues otherwise.
func TestIdlePollDetectsOutage(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	t.Parallel()
	const leader, follower = 0, 1 // indexes of idleQueue.nodes
	cutOneWay := func(inbound bool) func(*idleQueue, int) {
		return func(q *idleQueue, server int) {
			for _, other := range q.nodes {
				if other != server && inbound {
					q.CutOneWay(other, server)
				} else if other != server {
					q.CutOneWay(server, other)
				}
			}
		}
	}
	isolate := func(q *idleQueue, server int) { q.Isolate(server) }
	minority := func(q *idleQueue, _ int) { q.Partition(q.nodes[:2]) }
	closeReplicas := func(kept int) func(*idleQueue, int) {
		return func(q *idleQueue, _ int) {
			for _, node := range q.nodes[kept:] {
				q.replicas[node].Close()
			}
		}
	}
	for _, test := range []struct {
		name           string
		voters, server int
		fault          func(q *idleQueue, server int)
		continues      bool
	}{
		{"isolated leader", 3, leader, isolate, false},
		{"isolated follower", 3, follower, isolate, false},
		{"leader cannot send", 3, leader, cutOneWay(false), false},
		{"leader cannot receive", 3, leader, cutOneWay(true), false},
		{"follower cannot send", 3, follower, cutOneWay(false), false},
		{"follower cannot receive", 3, follower, cutOneWay(true), false},
		{"leader in a minority", 5, leader, minority, false},
		{"follower with the leader in a minority", 5, follower, minority, false},
		{"only the leader has the queue open", 3, leader, closeReplicas(1), false},
		{"only a minority has the queue open", 5, follower, closeReplicas(2), false},
		{"frozen leader", 3, follower, func(q *idleQueue, _ int) { q.Pause(q.nodes[leader]) }, true},
		{"frozen follower", 3, leader, func(q *idleQueue, _ int) { q.Pause(q.nodes[follower]) }, true},
	} {
		t.Run(test.name, func(t *testing.T) {
			for _, start := range []time.Duration{5010 * time.Millisecond, 5490 * time.Millisecond} { // after and before a check
				synctest.Test(t, func(t *testing.T) {
					q := newIdleQueue(t, test.voters)
					server := q.nodes[test.server]
					time.Sleep(backoff.UntilMultiple(probeInterval))
					time.AfterFunc(start, func() { test.fault(q, server) })
					r := q.poll(server)
					if took := r.took - start; test.continues && r.took < time.Minute {
						t.Errorf("the poll ended after %v: %s", took, r.body)
					} else if !test.continues && (took < 0 || took > probeInterval+probeTimeout+50*time.Millisecond) {
						t.Errorf("the outage was detected after %v: %s", took, r.body)
					}
					for _, node := range q.nodes {
						q.Resume(node)
					}
				})
			}
		})
	}
}
