//go:build unix

package clients

import (
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/testnet"
	"github.com/mosaik-go/mosaik/web"
)

// failover runs both clients with a list of URLs and behind a round-robin nginx. Each has a subscription, a waiting
// worker and a lock when the fault starts at the first server. It then writes, and nothing may pause for long. The fault
// lasts until the clients are finished, and no write may be applied again afterwards.
func failover(t *testing.T, urls []string, begin, end func()) {
	// Only the long tier has an idle host. A client that does not fail over exceeds any limit.
	limit := tier.Pick(0, 12*time.Second, 3*time.Second)
	scripts := make(map[string]*proctest.Process)
	for route, url := range map[string]string{"list": strings.Join(urls, ","), "nginx": roundRobin(t, "", urls...)} {
		for _, c := range []client{python, node} {
			name := c.program + "-" + route
			cmd := c.command(t, url, "failover", name)
			cmd.Env = append(cmd.Env, "MOSAIK_WEB_TOKEN="+token)
			scripts[name] = proctest.Start(t, cmd)
		}
	}
	for _, script := range scripts {
		script.Expect("^waiting$")
	}
	begin()
	for _, script := range scripts {
		script.Send("write")
	}
	for name, script := range scripts {
		pause, err := time.ParseDuration(script.Expect(`^longest pause (\S+)$`)[1])
		t.Log(name, "paused for", pause)
		if err != nil || pause > limit {
			t.Errorf("%s paused for %v (%v), want at most %v", name, pause, err, limit)
		}
	}
	end()
	for _, script := range scripts {
		script.Send("check")
		script.Finish()
	}
}

// failoverQueues has a queue for each script, so that its own worker must get its job.
var failoverQueues = []string{"python3-list", "python3-nginx", "node-list", "node-nginx"}

func TestFailover(t *testing.T) {
	for fault, signal := range map[string]syscall.Signal{"kill": syscall.SIGKILL, "freeze": syscall.SIGSTOP} {
		t.Run(fault, func(t *testing.T) {
			if fault == "kill" {
				tier.Need(t, tier.Long, "a frozen server is the harder case")
			}
			s := newStore(t, 3, "--map counts --keyedlock locks --queue "+strings.Join(failoverQueues, " --queue "))
			first := s.nodes[0]
			failover(t, s.urls(), func() { first.Signal(signal) }, func() {
				if fault == "kill" {
					first.start()
				} else {
					first.Signal(syscall.SIGCONT)
				}
				first.awaitReady()
			})
		})
	}
}

// The first server loses its peers, but still responds to clients.
func TestFailoverFromPartitionedServer(t *testing.T) {
	tier.Need(t, tier.Long, "it waits for elections in real time")
	sim := testnet.Simulated(t, 3)
	sim.DiscoverAll(t.Context())
	var urls []string
	var counts []*collections.Map[string, int]
	for _, n := range sim.Nodes() {
		three := collections.ExpectMembers(3)
		counts = append(counts, must[*collections.Map[string, int]](t)(collections.NewMap[string, int](n, "counts", three)))
		must[*collections.KeyedLock](t)(collections.NewKeyedLock(n, "locks", three))
		for _, name := range failoverQueues {
			must[*collections.PriorityQueue[int, string, string]](t)(collections.NewPriorityQueue[int, string, string](n, name, three))
		}
		urls = append(urls, serve(t, web.Handler(n, web.Token(token))))
	}
	sim.WaitUntil("three voters in each group", func() error {
		for _, g := range sim.Node(0).Status().Groups {
			if g.Voters != 3 {
				return fmt.Errorf("%s has %d", g.Name, g.Voters)
			}
		}
		return nil
	})
	failover(t, urls, func() { sim.Isolate(0) }, func() {
		sim.Heal()
		check(t, counts[0].Strong(t.Context()))
	})
}
