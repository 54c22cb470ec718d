//go:build linux

package upgrade

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
)

// TestRollingUpgrade replaces three servers and two workers one at a time while jobs are running. Some nodes are killed.
func TestRollingUpgrade(t *testing.T) {
	c := newCluster(t, previousRelease, "-compact")
	history := c.servers[0].status().History
	workers := []*node{c.start(previousRelease, "worker0", false), c.start(previousRelease, "worker1", false)}
	c.awaitHealthy(workers...)
	var pushed []string
	push := func(n *node, kind string, count int) {
		for range count {
			key := fmt.Sprint(kind, len(pushed))
			n.retry("Enqueue " + key)
			pushed = append(pushed, key)
		}
	}
	// Each worker runs a long job from before the upgrade until it is replaced.
	for _, w := range workers {
		ask[any](w, "work")
		for !strings.Contains(c.read(c.journal()), " "+w.name+"\n") {
			push(c.servers[0], "long", 1)
			c.awaitLine(c.journal(), "start "+pushed[len(pushed)-1]+" ")
		}
	}

	order := []*node{c.servers[0], workers[0], c.servers[1], c.servers[2], workers[1]}
	for i, n := range order {
		other := order[(i+2)%len(order)]
		push(n, "plain", 10)
		push(n, "flaky", 2)
		if i%2 == 0 {
			n.stop()
		} else {
			n.Kill()
		}
		push(other, "plain", 10)
		n.start(currentRelease)
		c.awaitHealthy(workers...)
		c.compareStates()
		if slices.Contains(workers, n) {
			ask[any](n, "work")
		}
	}

	if err := os.WriteFile(c.journal()+".release", nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for _, key := range pushed {
		c.awaitLine(c.journal(), "finish "+key+" ")
	}
	for _, n := range order {
		c.await(func() error {
			if st := n.status(); st.Len > 0 || st.History != history {
				return fmt.Errorf("%s: want an empty queue in history %s, got %+v", n.name, history, st)
			}
			return nil
		})
	}
	c.compareStates()
	journal := c.read(c.journal())
	t.Logf("%d jobs: %d attempts, of which %d finished", len(pushed), strings.Count(journal, "start "), strings.Count(journal, "finish "))
}

func expectKeys(t *testing.T, n *node, want []string) {
	t.Helper()
	if got := ask[[]string](n, "keys"); !slices.Equal(got, want) {
		t.Errorf("%s has the keys %v, want %v", n.name, got, want)
	}
}

// TestRollback upgrades two of three servers, writes through each, and returns both to the previous release after a kill.
func TestRollback(t *testing.T) {
	for _, compact := range []bool{false, true} {
		t.Run(fmt.Sprint("compact=", compact), func(t *testing.T) {
			c := newCluster(t, previousRelease, fmt.Sprint("-compact=", compact))
			var keys []string
			push := func(n *node) {
				for range 50 {
					keys = append(keys, fmt.Sprintf("job%03d", len(keys)))
					n.retry("push " + keys[len(keys)-1])
				}
			}
			push(c.servers[0])
			for _, r := range []release{currentRelease, previousRelease} {
				for _, n := range c.servers[:2] {
					n.Kill()
					n.start(r)
					c.awaitHealthy()
					push(n)
				}
			}
			for _, n := range c.servers {
				expectKeys(t, n, keys)
			}
			c.compareStates()
		})
	}
}
