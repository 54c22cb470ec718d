package sim

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/core"
)

// compactEagerly configures engines to compact their logs after a few entries.
func compactEagerly(c *core.Config) {
	c.Snapshots, c.ChunkBytes, c.KeepEntries, c.MaxLogEntries, c.MaxLogBytes = true, 1<<10, 2, 4, 1<<20
}

// TestSplitBrainWithCompaction is like TestSplitBrain and TestAvailability, but with constant log compaction. Commands
// that cannot be reproposed are passed to the application, so every acknowledged command is either in the final log or
// was passed on.
func TestSplitBrainWithCompaction(t *testing.T) {
	for name, available := range map[string]time.Duration{"separate": 0, "availability": 3 * time.Second} {
		t.Run(name, func(t *testing.T) {
			merges, forks, states, done, kept := 0, 0, 0, 0, 0
			for seed := *first; seed < *first+uint64(*seeds); seed++ {
				r, err := runSplitBrain(t, seed, func(c *core.Config) {
					compactEagerly(c)
					c.AvailabilityFirst = available
				})
				if *trace {
					t.Log("\n" + strings.Join(r.w.Trace(), "\n"))
				}
				for _, x := range r.w.nodes {
					states += len(x.SurfacedStates)
					for _, ev := range x.Events {
						switch ev.Kind {
						case core.EventMerged:
							merges++
							if !ev.Lossy {
								kept++
							}
						case core.EventForked:
							forks++
						}
					}
				}
				for _, o := range r.history {
					if o.OK {
						done++
					}
				}
				if err != nil {
					t.Fatalf("seed %d: %v\nrun again: go test ./groups/internal/sim -run TestSplitBrainWithCompaction/%s -sim.first=%d -sim.seeds=1 -sim.trace -v", seed, err, name, seed)
				}
			}
			t.Logf("%d seeds: %d operations, %d forks; members changed history %d times, %d of them with all commands, %d states were passed to the application",
				*seeds, done, forks, merges, kept, states)
			if manySeeds() && (states == 0 || kept == 0 || available > 0 && forks == 0) {
				t.Error("the seeds did not cover all kinds of merges")
			}
		})
	}
}

// A durable member with a compacted log forks, because the other members restarted without their logs. It crashes at a
// random point of the fork, and restarts in either the old or the new history with all commands.
func TestForkIsAtomic(t *testing.T) {
	old, forked := 0, 0
	for seed := *first; seed < *first+max(uint64(*seeds), sample(100)); seed++ {
		s := emptyFixture(t, seed)
		s.Tune = func(c *core.Config) {
			compactEagerly(c)
			allVote(c)
			c.VolatileRemoval, c.DurableRemoval = time.Hour, time.Hour
		}
		s.Disks[0] = s.newDisk()
		for i := range 3 {
			s.Start(i, core.Normal, 1)
		}
		s.within(20*time.Second, "three voters", func() bool { return s.Converged() && s.leader().Status.Voters == 3 })
		n, sum := s.nodes[0], 0
		for try := 0; !n.Status.LogCompacted; try++ { // snapshots fail occasionally
			if try == 10 {
				t.Fatalf("seed %d: the log is not compacted: %d to %d", seed, n.Status.LogFirst, n.Status.LogLast)
			}
			for range 8 {
				s.add(s.leader(), 5*time.Second)
				sum++
			}
			s.Run(4 * time.Second)
		}
		s.within(10*time.Second, "all commands", func() bool { return len(n.Log) == sum })
		before := n.Status.HistoryID
		s.Crash(s.nodes[1], false)
		s.Crash(s.nodes[2], false)
		s.Start(1, core.Normal, joinOnly)
		s.Start(2, core.Normal, joinOnly)
		n.disk.maxSyncTime = 200 * time.Millisecond // long enough to crash during a sync
		if s.Until(time.Duration(s.Rng.IntN(4000))*time.Millisecond, func() bool { return n.Status.HistoryID != before }) {
			s.Run(time.Duration(s.Rng.IntN(300)) * time.Millisecond)
		}
		s.Crash(n, false)
		n = s.Start(0, core.Normal, joinOnly)
		s.within(time.Second, "status", func() bool { return n.Status != nil && !n.Status.HistoryID.IsZero() })
		if n.Status.HistoryID == before {
			old++
		} else {
			forked++
		}
		for range 3 { // crash again before the member can write a new snapshot
			s.within(60*time.Second, "convergence", s.Converged)
			s.within(10*time.Second, "all commands", func() bool { return len(s.nodes[0].Log) == sum && s.read(s.nodes[0]) == fmt.Sprint(sum) })
			s.Crash(s.nodes[0], false)
			s.Start(0, core.Normal, joinOnly)
		}
		if n.Fatal != nil {
			t.Fatal(errors.Unwrap(n.Fatal))
		}
	}
	t.Logf("restarted %d times in the old history, %d times in the new one", old, forked)
	if manySeeds() && (old == 0 || forked == 0) {
		t.Error("all crashes had the same outcome")
	}
}
