package scheduletest

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/jobs"
)

var everyMinute = jobs.Schedule{Name: "report", Cron: "* * * * *"}

// expectListed checks the list of schedules on a node. The times are minutes in UTC, and reason is a part of SkipReason.
func (c *cluster) expectListed(node int, last, lastJob, reason string) {
	c.Helper()
	s := must(c.queues[node].Client().Schedules(c.Context()))[0]
	if s.Last.UTC().Format("15:04") != last || s.LastJob.UTC().Format("15:04") != lastJob ||
		!strings.Contains(s.SkipReason, reason) || (reason == "") != (s.SkipReason == "") {
		c.Errorf("got the last tick %v, the last job %v and the reason %q; want %s, %s and %q", s.Last, s.LastJob, s.SkipReason, last, lastJob, reason)
	}
}

// work runs a pool whose handler completes all jobs except those with the values "hangs" and "fails".
func (c *cluster) work(node int) {
	done := make(chan struct{})
	c.Cleanup(func() { <-done })
	go func() {
		defer close(done)
		_ = c.queues[node].Run(c.Context(), jobs.Pool{}, func(ctx context.Context, job *jobs.Job[string]) error {
			switch job.Value() {
			case "hangs":
				<-ctx.Done()
				return ctx.Err()
			case "fails":
				return errors.New("no database")
			}
			return nil
		})
	}()
}

func TestSkippedTicks(t *testing.T) {
	for value, reason := range map[string]string{"hangs": "state: taken, attempts: 1", "fails": "last error: no database"} {
		t.Run(value, func(t *testing.T) {
			run(t, "2h59m", 3, func(c *cluster) {
				ctx, leader := c.Context(), c.leader()
				node := (leader + 1) % 3
				q := c.queues[node]
				check(q.SetSchedule(ctx, everyMinute, value, jobs.Unique("report")))
				c.work(node)
				until("3h1m10s")
				c.expectListed(node, "03:01", "03:00", reason)
				c.expectTotal("schedules_skipping", 0) // only an overrun so far
				until("3h3m10s")
				c.expectTotal("schedules_skipping", 3)
				c.expectTotal("schedule_unique_skips_total", 3)
				c.expectTotal("schedule_skips_total", 0)
				if n := c.logged("skipped a tick of a unique schedule"); n != 1 {
					c.Errorf("got %d warnings, want 1", n)
				}

				c.sim.Close(leader)
				until("3h4m10s")
				c.expectListed(node, "03:04", "03:00", reason)
				c.expectTotal("schedules_skipping", 2)

				check(q.SetSchedule(ctx, everyMinute, "repaired", jobs.Unique("report"))) // the manual's remedy
				must(q.Remove(ctx, "report"))
				until("3h4m20s")
				c.expectListed(node, "03:04", "03:00", "was unfinished")
				c.expectTotal("schedules_skipping", 0)
				until("3h5m10s")
				c.expectListed(node, "03:05", "03:05", "")
			})
		})
	}
}

func TestUniqueForIsNoFault(t *testing.T) {
	run(t, "2h59m", 1, func(c *cluster) {
		spec := jobs.New("v", jobs.Unique("report"))
		spec.UniqueFor = time.Hour
		check(c.queues[0].Client().SetSchedule(c.Context(), everyMinute, spec))
		c.work(0)
		until("3h3m10s")
		c.expectListed(0, "03:03", "03:00", "unique_for")
		c.expectTotal("schedules_skipping", 0)
		c.expectTotal("schedule_unique_skips_total", 3)
	})
}

// A replica that has applied none of the ticks derives their outcome from the job.
func TestSkippedTicksAfterRestore(t *testing.T) {
	var backup bytes.Buffer
	run(t, "2h59m", 1, func(c *cluster) {
		check(c.queues[0].SetSchedule(c.Context(), everyMinute, "v", jobs.Unique("report")))
		until("3h3m10s")
		replica := must(collections.NewPriorityQueue[int, string, string](c.sim.Node(0), "reports", collections.ExpectMembers(1)))
		must(replica.Backup(c.Context(), &backup))
	})
	file := filepath.Join(t.TempDir(), "backup")
	check(os.WriteFile(file, backup.Bytes(), 0o600))
	run(t, "3h3m20s", 1, func(c *cluster) {
		until("3h3m50s")
		c.expectListed(0, "03:03", "03:00", "state: ready")
		c.expectTotal("schedules_skipping", 1)
	}, collections.WithGroup(groups.StartFrom(groups.BackupIn(file, "reports"))))
}

// The node that sets the schedule is the only one that finds its time zone, UTC+1.
func TestMissingZone(t *testing.T) {
	file := filepath.Join(os.Getenv("ZONEINFO"), "Missing")
	zone := append(append([]byte("TZif"), make([]byte, 32)...), "\x00\x00\x00\x01\x00\x00\x00\x04\x00\x00\x0e\x10\x00\x00XYZ\x00"...)
	for name, ticked := range map[string]bool{"after a tick": true, "before the first tick": false} {
		t.Run(name, func(t *testing.T) {
			run(t, "2h59m", 1, func(c *cluster) {
				check(os.WriteFile(file, zone, 0o600))
				check(c.queues[0].SetSchedule(c.Context(), jobs.Schedule{Name: "report", Cron: "*/5 * * * *", TimeZone: "Missing"}, "v"))
				time.Sleep(2 * time.Second)
				check(os.Remove(file))
				c.add()
				c.add()
				until("2h59m40s")
				if ticked {
					until("3h9m")
					c.expectTotal("schedules_blocked", 0)
				}
				c.sim.Close(0)
				until("3h12m")
				c.expectTotal("schedules_blocked", 2)
				must(c.queues[1].Client().SetSchedulePaused(c.Context(), "report", true))
				time.Sleep(3 * time.Second)
				c.expectTotal("schedules_blocked", 0)
			})
		})
	}
}
