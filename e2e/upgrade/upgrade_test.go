//go:build unix

package upgrade

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

// TestRollingUpgrade replaces three servers and two workers one at a time while jobs are running.
func TestRollingUpgrade(t *testing.T) {
	t.Run(string(oldRelease), func(t *testing.T) { testRollingUpgrade(t, oldRelease, false) })
	t.Run(string(format6Release), func(t *testing.T) { testRollingUpgrade(t, format6Release, true) })
	t.Run("v0.8", func(t *testing.T) { testRollingUpgrade(t, "v0.8", true) })
	t.Run("v0.9", func(t *testing.T) { testRollingUpgrade(t, "v0.9", true) })
	t.Run("v0.10", func(t *testing.T) { testRollingUpgrade(t, "v0.10", true) })
	t.Run(string(oldMergeRelease), func(t *testing.T) { testRollingUpgrade(t, oldMergeRelease, true) })
	t.Run(string(replayRelease), func(t *testing.T) { testRollingUpgrade(t, replayRelease, true) })
	t.Run(string(latestRelease), func(t *testing.T) { testRollingUpgrade(t, latestRelease, true) })
}

// testRollingUpgrade upgrades a cluster whose queue is either managed from the start, or cannot be managed until the end.
func testRollingUpgrade(t *testing.T, from release, managed bool) {
	c := newCluster(t, from, "-compact")
	history := c.servers[0].status().History
	workers := []*node{c.start(from, "worker0", false), c.start(from, "worker1", false)}
	c.awaitHealthy(workers...)
	command := "push "
	if managed {
		command = "Enqueue "
	}
	var pushed []string
	push := func(n *node, kind string, count int) {
		for range count {
			key := fmt.Sprint(kind, len(pushed))
			n.retry(command + key)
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
		if i > 0 && !managed {
			expectNotKnownYet(t, order[0])
		}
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
		c.compareStates((from != oldRelease && from != format6Release) || i == len(order)-1)
		if slices.Contains(workers, n) {
			ask[any](n, "work")
		}
	}

	if got := ask[bool](c.servers[0], "managed"); got != managed {
		t.Fatalf("after the upgrade, managed = %t, want %t", got, managed)
	}
	c.servers[0].retry("SetPolicy")
	ask[any](c.servers[1], "Enqueue flaky-managed")
	pushed = append(pushed, "flaky-managed")
	if err := os.WriteFile(c.journal()+".release", nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for _, key := range pushed {
		c.awaitLine(c.journal(), "finish "+key+" ")
	}
	for _, n := range order {
		c.await(func() error {
			if st := n.status(); st.Len > 0 || st.History != history || !ask[bool](n, "managed") {
				return fmt.Errorf("%s: want an empty managed queue in history %s, got %+v", n.name, history, st)
			}
			return nil
		})
	}
	c.compareStates(true)
	journal := c.read(c.journal())
	t.Logf("%d jobs: %d attempts, of which %d finished", len(pushed), strings.Count(journal, "start "), strings.Count(journal, "finish "))
}

// expectNotKnownYet checks that the calls that need a managed queue fail and name the cause.
func expectNotKnownYet(t *testing.T, n *node) {
	t.Helper()
	for i, command := range []string{"Enqueue rejected", "SetPolicy", "RetryFailed", "PurgeFailed", "RunPool", "RunPeriodic"} {
		line := n.Ask(command)
		if !strings.HasPrefix(line, "ErrNotKnownYet ") || !strings.Contains(line, "runs an earlier release") {
			t.Fatalf("%s with a member on v0.3: %s", command, line)
		}
		if i == 0 {
			t.Log(line)
		}
	}
}

// TestDetachedLockExcludesOldRelease checks that v0.3 respects a detached lease, even after its node has stopped.
func TestDetachedLockExcludesOldRelease(t *testing.T) {
	c := newCluster(t, oldRelease)
	old, holder := c.servers[0], c.start(currentRelease, "holder", false)
	c.awaitHealthy(holder)
	lease := ask[struct {
		Token string
		Fence uint64
	}](holder, "detach-lock")
	holder.stop()
	if fence := ask[uint64](old, "try-lock"); fence != 0 {
		t.Fatalf("v0.3 acquired the lock with token %d during the detached lease %d", fence, lease.Fence)
	}
	bearer := c.start(currentRelease, "bearer", false)
	c.awaitHealthy(bearer)
	ask[any](bearer, "release-lock "+lease.Token)
	if fence := ask[uint64](old, "try-lock"); fence <= lease.Fence {
		t.Fatalf("after the release, v0.3 got token %d, want more than %d", fence, lease.Fence)
	}
}

// forEachTransfer runs test twice: a member gets the state of the queue by replaying the log, or from a snapshot. The
// cluster runs the current release. fill adds enough jobs with a command to compact the log, and returns all keys.
func forEachTransfer(t *testing.T, test func(t *testing.T, c *cluster, fill func(command string) []string)) {
	needPrograms(t, oldRelease)
	for name, compact := range map[string]bool{"log": false, "snapshot": true} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t, currentRelease, fmt.Sprint("-compact=", compact))
			test(t, c, func(command string) []string {
				for i := range 150 {
					c.servers[0].retry(fmt.Sprint(command, " job", i))
				}
				c.await(func() error {
					for _, n := range c.servers {
						if st := n.status(); st.Compacted != compact {
							return fmt.Errorf("%s: log compacted = %t, want %t", n.name, st.Compacted, compact)
						}
					}
					return nil
				})
				return ask[[]string](c.servers[0], "keys")
			})
		})
	}
}

func expectKeys(t *testing.T, n *node, want []string) {
	t.Helper()
	if got := ask[[]string](n, "keys"); !slices.Equal(got, want) {
		t.Errorf("%s has the keys %v, want %v", n.name, got, want)
	}
}

func TestOldReleaseOpensUnmanagedQueue(t *testing.T) {
	forEachTransfer(t, func(t *testing.T, c *cluster, fill func(string) []string) {
		worker := c.start(currentRelease, "worker", false)
		worker.retry("push flaky")
		ask[any](worker, "work")
		c.await(func() error {
			if keys := ask[[]string](worker, "keys"); len(keys) > 0 {
				return fmt.Errorf("the worker has not completed %v", keys)
			}
			return nil
		})
		worker.stop()
		keys := fill("push")

		old := c.start(oldRelease, "old", true)
		c.awaitHealthy(old)
		expectKeys(t, old, keys)
		ask[any](old, "push last")
		expectKeys(t, c.servers[0], append(keys, "last"))
	})
}

// rejection is part of the reason with which a managed queue rejects v0.3.
const rejection = "the queue is managed"

// TestManagedQueueRejectsOldRelease starts new v0.3 nodes that would bootstrap the queue if they were alone.
func TestManagedQueueRejectsOldRelease(t *testing.T) {
	forEachTransfer(t, func(t *testing.T, c *cluster, fill func(string) []string) {
		keys := fill("Enqueue")
		before := c.servers[0].status()
		old := []*node{c.start(oldRelease, "durable", true, "-expect=1"), c.start(oldRelease, "volatile", false, "-expect=1")}
		for _, n := range old {
			t.Log("v0.3 logs:", c.awaitLine(n.logFile, rejection))
		}
		t.Log("the current release logs:", c.awaitLine(c.servers[0].logFile, rejection))

		// The write waits for several bootstrap delays and for repeated handshakes.
		if line := old[0].Ask("push rejected"); !strings.HasPrefix(line, "error ") || !strings.Contains(line, rejection) {
			t.Errorf("Push with v0.3: %s", line)
		} else {
			t.Log("Push with v0.3:", line)
		}
		for _, n := range old {
			if st := n.status(); st.Online || st.History != "" || st.Len > 0 || !strings.Contains(st.Text, rejection) {
				t.Errorf("%s: want no history and the rejection, got %+v", n.name, st)
			}
		}
		if st := c.servers[0].status(); !st.Online || st.History != before.History || st.Members != 3 {
			t.Errorf("the queue changed from %+v to %+v", before, st)
		}

		old[0].stop()
		old[0].start(currentRelease)
		c.awaitHealthy(old[0])
		expectKeys(t, old[0], keys)
	})
}

// TestDowngradeOfManagedQueue starts v0.3 on the store of one voter of a managed queue. The voter must stay offline.
//
// v0.3 would skip the commands that it cannot decode in a stored log, so the queue stores a snapshot when it becomes
// managed. v0.3 fails on that snapshot, even if no other voter is there to reject it.
func TestDowngradeOfManagedQueue(t *testing.T) {
	forEachTransfer(t, func(t *testing.T, c *cluster, fill func(string) []string) {
		keys, n := fill("Enqueue"), c.servers[2]
		expectKeys(t, n, keys)
		c.await(func() error {
			if files, _ := filepath.Glob(filepath.Join(c.dir, n.name, "images", "*", "*[0-9]")); len(files) == 0 {
				return fmt.Errorf("%s has not stored a snapshot", n.name)
			}
			return nil
		})
		n.stop()
		n.start(oldRelease)
		t.Log("v0.3 logs:", c.awaitLine(n.logFile, "the state is damaged"))
		c.servers[0].retry("Enqueue last")
		for deadline := time.Now().Add(2 * time.Second); time.Now().Before(deadline); time.Sleep(100 * time.Millisecond) {
			if st := n.status(); st.Online {
				t.Fatalf("want an offline queue, got %+v", st)
			}
		}
		n.Kill()
		n.start(currentRelease)
		c.awaitHealthy()
		expectKeys(t, n, append(keys, "last"))
	})
}
