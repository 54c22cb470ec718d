//go:build linux

package faultrun

import (
	"context"
	"math"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/internal/testutil/netlab"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// Of two members in memory one can be killed at any time, under load: when it is back the group continues by itself,
// with everything that was acknowledged.
func TestOneOfTwoIsKilled(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 2, false, settings{Expect: 2})
	c.startAll()
	h := &harm{c: c, load: startClients(c, 30*time.Millisecond, 1)}
	for round := range 4 {
		time.Sleep(500 * time.Millisecond) // some load
		victim := c.awaitLeader(register)
		if round%2 == 0 {
			victim = 1 - victim
		}
		began := time.Now()
		c.nodes[victim].kill()
		if err := c.nodes[victim].start(); err != nil {
			t.Fatal(err)
		}
		c.mustBeWhole()
		t.Logf("node %d was killed; all groups are whole again after %v", victim, time.Since(began))
	}
	h.settle(t)
}

// A durable member that joins while the log is still whole, but has a mark behind which it is cut a moment later, comes
// back from an image that was taken before it was a member.
func TestJoinBetweenMarkAndCut(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3, true, settings{Expect: 2, Images: true})
	start := func(i int) {
		t.Helper()
		if err := c.nodes[i].start(); err != nil {
			t.Fatal(err)
		}
	}
	execute := func(times int) {
		t.Helper()
		for range times {
			r, err := c.nodes[0].living().ask(t.Context(), request{Ask: "do", Group: counter, Command: command{ID: rand.Uint64(), Do: add, New: 1}})
			if err != nil || r.Outcome != yes {
				t.Fatal(r.Err, err)
			}
		}
	}
	start(0)
	start(1)
	execute(keptMost + 20) // beyond which there is a mark
	start(2)
	c.mustBeWhole()
	execute(2 * keptLeast) // after which the log may be cut there
	for deadline := time.Now().Add(limit); ; time.Sleep(20 * time.Millisecond) {
		if st := c.nodes[2].status(); st != nil && st[counter].LogCut {
			break
		} else if time.Now().After(deadline) {
			t.Fatalf("the log is not cut: %+v", st)
		}
	}
	c.nodes[2].kill()
	start(2)
	c.mustBeWhole()
}

// A node whose disk is full reports that in the status of each group and in answer to calls, and the others continue.
// Once there is room and it is restarted it is back as itself. Nothing that was acknowledged is lost.
func TestDiskFull(t *testing.T) {
	t.Parallel()
	if !netlab.Private() {
		tier.Unavailable(t, "mount namespaces are not available")
	}
	c := newCluster(t, 3, true, settings{Expect: 3})
	c.startAll()
	h := &harm{c: c, load: startClients(c, 30*time.Millisecond, 1)}
	for group := range kinds {
		victim := c.awaitLeader(group)
		n, other := c.nodes[victim], c.nodes[(victim+1)%3]
		began := time.Now()
		if said, err := h.fill(t.Context(), n, group, limit); err != nil || !said {
			t.Fatalf("node %d says that its groups have failed: %t, %v", victim, said, err)
		}
		t.Logf("the disk of node %d is full; its groups have failed after %v", victim, time.Since(began))
		for k := range kinds {
			if o := h.load.write(n, k); o.Outcome == yes || !strings.Contains(o.Err, noRoom) {
				t.Errorf("a call on a node that has failed is answered with %q, %s", o.Outcome, o.Err)
			}
			for deadline := time.Now().Add(limit); h.load.write(other, k).Outcome != yes; {
				if time.Now().After(deadline) {
					t.Fatalf("the %s does not go on", kindNames[k])
				}
			}
		}
		if err := n.shut(); err != nil {
			t.Fatal(err)
		}
		if err := c.freeDisk(victim); err != nil {
			t.Fatal(err)
		}
		if err := n.start(); err != nil {
			t.Fatal(err)
		}
		c.mustBeWhole()
	}
	h.settle(t)
}

// write has a new client write to a new cell.
func (w *workload) write(n *node, group int) *op {
	client, p := w.client(), n.living()
	return w.call(client, p, request{Ask: "do", Group: group, Within: 10 * time.Second,
		Command: command{ID: commandID(client, p, 1), Do: add, Key: 1<<31 + uint32(client), New: 1}})
}

// settle ends the load and checks what became of it.
func (h *harm) settle(t *testing.T) {
	t.Helper()
	if err := h.load.finish(); err != nil {
		t.Fatal(err)
	}
	final, err := h.c.books()
	if err != nil {
		t.Fatal(err)
	}
	for _, text := range h.c.check(h.load.history, final, false).report(t, h.c, h) {
		t.Error(text)
	}
	if t.Failed() {
		if err := h.c.save(h.load.history, final); err != nil {
			t.Error(err)
		}
	}
}

// Whichever of three members is killed, the next command is accepted within a second; if it is stopped or cut off, so
// that no connection closes, within five. That must be so in one of three cases at least: a busy machine has its
// moments, and one in which something waits for longer by itself shows in all of them.
func TestNextCommand(t *testing.T) {
	t.Parallel()
	for _, durable := range []bool{false, true} {
		name := "volatile"
		if durable {
			name = "durable"
		}
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := newCluster(t, 3, durable, settings{Expect: 3})
			c.startAll()
			for _, f := range []struct {
				name  string
				limit time.Duration
				do    func(victim int) error
				undo  func(victim int) error
			}{
				{"killed", time.Second,
					func(i int) error { c.nodes[i].kill(); return nil },
					func(i int) error { return c.nodes[i].start() }},
				{"stopped", 5 * time.Second,
					func(i int) error { c.nodes[i].stop(); return awaitStopped(c.nodes[i].living().Pid()) },
					func(i int) error { c.nodes[i].resume(); return nil }},
				{"cut off", 5 * time.Second,
					func(i int) error { return c.net.Unplug(i) },
					func(i int) error { return c.net.Mend() }},
			} {
				if f.name == "cut off" && c.net == nil {
					continue
				}
				for _, leads := range []bool{true, false} {
					took := time.Duration(math.MaxInt64)
					for try := 0; try < 3 && took > f.limit; try++ {
						c.mustBeWhole()
						victim := c.awaitLeader(register)
						if !leads {
							victim = (victim + 1) % 3
						}
						if err := f.do(victim); err != nil {
							t.Fatal(err)
						}
						took = c.nextCommand(t, (victim+1)%3)
						t.Logf("%s, leader: %t: the next command is accepted after %v", f.name, leads, took)
						if err := f.undo(victim); err != nil {
							t.Fatal(err)
						}
					}
					if took > f.limit {
						t.Errorf("%s, leader: %t: never less than %v in three tries", f.name, leads, f.limit)
					}
				}
			}
		})
	}
}

// nextCommand returns how long a member takes to have a command accepted.
func (c *cluster) nextCommand(t *testing.T, by int) time.Duration {
	t.Helper()
	began := time.Now()
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()
	for {
		r, err := c.nodes[by].living().ask(ctx, request{Ask: "do", Group: register, Command: command{ID: rand.Uint64(), Do: write, New: 1}})
		if err != nil {
			t.Fatal(err)
		}
		if r.Outcome == yes {
			return time.Since(began)
		}
	}
}
