package groups_test

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/net/agent"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/testnet"
)

// slowSource is a discovery source whose first round takes a fixed time.
type slowSource struct {
	delay time.Duration
	finds []mosaik.PeerAddr
}

func withSlowSource(delay time.Duration, finds ...mosaik.PeerAddr) mosaik.Option {
	return func(c *node.Config) error {
		c.Sources = []agent.Source{slowSource{delay, finds}}
		return nil
	}
}

func (slowSource) Name() string { return "dht" }

func (s slowSource) Run(ctx context.Context, node agent.Node) {
	select {
	case <-time.After(s.delay):
		for _, a := range s.finds {
			node.Found(a)
		}
		node.FirstRoundDone()
		<-ctx.Done()
	case <-ctx.Done():
	}
}

// A member joins the group that a slow source finds over a slow link, and does not bootstrap a second one.
func TestBootstrapWaitsForDiscovery(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		net := testnet.Simulated(t, 1, testnet.Links(testnet.Link{Delay: 200 * time.Millisecond}))
		key := groups.RandomKey()
		first := join(t, net.Node(0), key)
		within(t, 3500*time.Millisecond, "online without any source", first.When().Online)

		var log logBuffer
		second := join(t, net.Add(withSlowSource(20*time.Second, net.Node(0).Addr()), mosaik.WithLogger(log.logger())), key)
		time.Sleep(15 * time.Second)
		if s := second.Status(); s.History != "" || !strings.Contains(s.Reason, "waiting for the first DHT lookup") {
			t.Fatalf("during the first round: %v", s)
		}
		within(t, 20*time.Second, "online", second.When().Online)
		if got, want := second.Status().History, first.Status().History; got != want {
			t.Errorf("the second member has history %s, want %s", got, want)
		}
		if lines := log.lines(t, "bootstrap blocked"); len(lines) > 0 {
			t.Errorf("a normal start logs %v", lines)
		}
	})
}

// The bootstrap delay runs concurrently with discovery, and calls do not time out meanwhile. A source that never finishes
// delays the group by 45 s.
func TestDiscoveryDelaysBootstrap(t *testing.T) {
	t.Parallel()
	for delay, want := range map[time.Duration]time.Duration{
		2 * time.Second: 3 * time.Second, 20 * time.Second: 20 * time.Second, time.Hour: 45 * time.Second,
	} {
		synctest.Test(t, func(t *testing.T) {
			net := testnet.Simulated(t, 1, testnet.Nodes(withSlowSource(delay)))
			startTime := time.Now()
			g := join(t, net.Node(0), groups.RandomKey())
			read := make(chan error, 1)
			go func() {
				_, err := g.Query(t.Context(), struct{}{}, groups.Strong)
				read <- err
			}()
			if _, err := g.Execute(t.Context(), 1); err != nil {
				t.Errorf("discovery takes %v: Execute: %v", delay, err)
			}
			if err := <-read; err != nil {
				t.Errorf("discovery takes %v: Query: %v", delay, err)
			}
			if took := time.Since(startTime); took < want || took > want+500*time.Millisecond {
				t.Errorf("discovery takes %v: the group is online after %v, want %v", delay, took, want)
			}
		})
	}
}
