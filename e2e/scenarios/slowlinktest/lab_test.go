package slowlinktest

import (
	"context"
	"fmt"
	"log/slog"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/functions"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/jobs"
	"github.com/mosaik-go/mosaik/testnet"
)

const (
	voters = 3      // nodes 0 to 2
	edge   = voters // a further node, which is alone at its site
)

// lab is a network with default timeouts. One voter leads all groups and serves the function, so that bulk data and
// small messages share its links.
type lab struct {
	*testnet.Sim
	scenario
	t         *testing.T
	follower  int                      // a voter at another site than the leader, if there is one
	traffic   [voters + 1]atomic.Int64 // bytes that each node has sent and received
	workloads []*workload
}

func newLab(t *testing.T, s scenario) *lab {
	t.Logf("%.1f Mbit/s, round trip %v, loss %.2f%%, sites %v, leader %d", s.mbit, s.rtt, 100*s.loss, s.sites, s.leader)
	opts := []testnet.Option{testnet.Seed(s.seed), testnet.Patience(2 * time.Minute)}
	if *logs {
		opts = append(opts, testnet.Verbose(slog.LevelDebug))
	}
	l := &lab{Sim: testnet.Simulated(t, 0, opts...), scenario: s, t: t, follower: voters - 1}
	if l.follower == s.leader {
		l.follower = 0
	}
	for i, site := range s.sites {
		l.Add(mosaik.WithTags(nodeTag(i)), countTraffic(&l.traffic[i]))
		for j := range i {
			if s.sites[j] != site {
				l.SetLink(i, j, testnet.Link{Delay: s.rtt / 2, Bandwidth: int(s.mbit * 1e6 / 8), Loss: s.loss})
			}
		}
	}
	t.Cleanup(func() { // Distant voters that all leave at once need more than the default shutdown grace period.
		for _, i := range l.Up() {
			l.Kill(i)
		}
	})
	l.DiscoverAll(t.Context())

	must(functions.Serve(l.Node(s.leader), "bytes", func(_ context.Context, size int) ([]byte, error) { return noise[:size], nil }))(t)
	replicate(l, collections.NewLock, "edge")
	l.workloads = []*workload{{
		lab:    l,
		name:   "follower",
		small:  replicate(l, collections.NewMap[int, []byte], "small")[l.follower],
		lock:   replicate(l, collections.NewLock, "follower")[l.follower],
		queue:  replicate(l, jobs.Open[int], "follower")[l.follower],
		caller: must(functions.NewCaller[int, []byte](l.Node(l.follower), "bytes"))(t),
	}}
	replicate(l, jobs.Open[int], "edge")
	l.workloads = append(l.workloads, &workload{
		lab:    l,
		name:   "edge",
		small:  must(collections.NewMapClient[int, []byte](l.Node(edge), "small"))(t),
		lock:   must(collections.NewLockClient(l.Node(edge), "edge"))(t),
		queue:  must(jobs.Connect[int](l.Node(edge), "edge"))(t),
		caller: must(functions.NewCaller[int, []byte](l.Node(edge), "bytes"))(t),
	})
	return l
}

func nodeTag(i int) string { return fmt.Sprint("node-", i) }

func (l *lab) options(more ...groups.Option) []collections.Option {
	return []collections.Option{
		collections.ExpectMembers(voters),
		collections.WithGroup(append(more, groups.PreferLeader(nodeTag(l.leader)))...),
	}
}

// replicate opens a collection on each voter.
func replicate[C any](l *lab, open func(*mosaik.Network, string, ...collections.Option) (C, error), name string, more ...groups.Option) []C {
	var replicas []C
	for i := range voters {
		replicas = append(replicas, must(open(l.Node(i), name, l.options(more...)...))(l.t))
	}
	return replicas
}

// awaitLeader waits until every group has all its voters and the preferred leader.
func (l *lab) awaitLeader() {
	l.WaitUntil("the groups are complete", func() error {
		time.Sleep(time.Second) // Frequent status requests would dominate the CPU time.
		for i := range voters {
			for _, g := range l.Node(i).Status().Groups {
				if !g.Online || g.Voters < voters || l.IndexOf(g.Leader) != l.leader {
					return fmt.Errorf("%s on node %d has %d voters and the leader %d: %s", g.Name, i, g.Voters, l.IndexOf(g.Leader), g.Reason)
				}
			}
		}
		return nil
	})
}

// terms returns the highest term of each group.
func (l *lab) terms() map[string]uint64 {
	terms := make(map[string]uint64)
	for i := range voters {
		for _, g := range l.Node(i).Status().Groups {
			terms[g.Name] = max(terms[g.Name], g.Term)
		}
	}
	return terms
}
