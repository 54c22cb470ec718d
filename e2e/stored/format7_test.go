package stored

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"
	"testing"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/jobs"
)

// format7 has the steps of jobs, worker groups and cursors, and ephemeral entries.
var format7 = map[string]opener{
	"invoices": jobSteps,
	"fees":     workerSteps,
	"words":    cursorSteps,
	"services": ephemeralEntries,
	"growing":  largeLog,
}

var errDeclined = errors.New("declined")

// drain runs a handler until a queue has neither ready nor running jobs.
func drain(n *node, q *jobs.Queue[string], handler func(context.Context, *jobs.Job[string]) error) {
	idle := func() bool {
		s := must(q.Stats(n.ctx))
		return s.Ready+s.Taken == 0
	}
	n.runUntil("the queue is drained", idle, func(ctx context.Context) error { return q.Run(ctx, jobs.Pool{Workers: 1}, handler) })
}

// jobSteps opens a queue in which the job "bob" has failed after its steps. Its retry must get the recorded outcomes.
func jobSteps(n *node, name string) section {
	q, _ := openJobs(n, name)
	m, l := openCounts(n, name), openLog[string](n, name)
	contents := func() string {
		s := must(q.Stats(n.ctx))
		return fmt.Sprintf("%d ready, %d delayed, %d failed\n", s.Ready, s.Delayed, s.Failed) + entries(m) + words(n, l)
	}
	return section{func() string { return contents() + sources(n, m) + sources(n, l) }, func() {
		equal("Retry finds the dead letter", must(q.Retry(n.ctx, "failed")), true)
		outcomes := make(map[string]string)
		drain(n, q, func(ctx context.Context, job *jobs.Job[string]) error {
			number := must(m.Add(collections.Step(ctx, "number"), "number", 1)).Value
			seat := must(m.PutIfAbsent(collections.Step(ctx, "seat"), "seat", number))
			last := must(m.Put(collections.Step(ctx, "last"), "last", number)).Value
			sum := must(m.Update(collections.Step(ctx, "sum"), "sum", addTen)).Value
			offset := must(l.Append(collections.Step(ctx, "print"), job.Value())).First
			outcomes[job.Value()] = fmt.Sprintln(must(job.ID(ctx)), number, seat.OK, seat.Value, last, sum, offset)
			return errorOf(q.Enqueue(collections.Step(ctx, "remind"), "", jobs.Delay(decades)))
		})
		equal("the id and the outcomes of the retry", outcomes["bob"], n.note(name))
		equalLines(contents(), "0 ready, 4 delayed, 0 failed\nmap[last:4 number:4 seat:1 sum:40]\nann bob cay dee")
	}}
}

func addTen(v int, _ bool) (int, bool) { return v + 10, true }

// workerSteps opens a worker group in which "ann" is completed, "bob" has failed after its step, and "cay" is new.
func workerSteps(n *node, name string) section {
	l, m := openLog[string](n, name), openCounts(n, name)
	return section{func() string { return words(n, l) + entries(m) + sources(n, m) }, func() {
		workers, outcomes := l.Workers("settle"), make(map[string]string)
		must(workers.RetryFailed(n.ctx))
		n.runUntil("the workers finish", func() bool { return must(l.Info(n.ctx)).Workers[0].Lag == 0 }, func(ctx context.Context) error {
			return workers.RunPool(ctx, collections.Pool{Workers: 1}, func(ctx context.Context, job *collections.LogJob[string]) error {
				sum, err := m.Add(collections.Step(ctx, "fee"), "sum", 1)
				outcomes[job.Item().Value] = fmt.Sprintln(must(job.ID(ctx)), sum.Value, err)
				return err
			})
		})
		equal("the id and the outcome of the retry", outcomes["bob"], n.note(name))
		equalLines(entries(m), "map[sum:3]")
	}}
}

// cursorSteps opens a cursor that has stopped between the two steps of a batch.
func cursorSteps(n *node, name string) section {
	in, out, m := openLog[string](n, "input of "+name), openLog[string](n, name), openCounts(n, name)
	return section{func() string { return words(n, in) + words(n, out) + entries(m) + sources(n, out) }, func() {
		n.runUntil("the cursor commits", func() bool { return must(in.Info(n.ctx)).Cursors[0].Lag == 0 }, func(ctx context.Context) error {
			return in.Cursor("stage").Run(ctx, func(ctx context.Context, batch []collections.Item[string]) error {
				joined := ""
				for _, item := range batch {
					joined += item.Value
				}
				return errors.Join(errorOf(out.Append(collections.Step(ctx, "join"), joined)), errorOf(m.Add(collections.Step(ctx, "count"), "count", len(batch))))
			})
		})
		equalLines(entries(m)+strings.ReplaceAll(words(n, out), " ", ""), "map[count:6]\nabcdef")
	}}
}

// ephemeralEntries opens a map with leased entries. The killed process owned the entry "renewed", which the text therefore omits.
func ephemeralEntries(n *node, name string) section {
	m := openCounts(n, name)
	return section{func() string { return fmt.Sprint(maps.Collect(m.Prefix("api/"))) }, func() {
		token := func(key string) collections.LeaseToken { return collections.LeaseToken(n.note(name + " " + key)) }
		failsWith("the lease of an overwritten entry", m.ReleaseLease(n.ctx, token("overwritten")), collections.ErrLost)
		check(m.UpdateLeased(n.ctx, token("held"), 3))
		check(m.ReleaseLease(n.ctx, token("held")))
		equal("the released entry exists", m.Has("api/held"), false)
		n.await("the entry of the killed process expires", func() bool { return !m.Has("renewed") })
	}}
}

func largeLog(n *node, name string) section {
	l := openLog[string](n, name)
	return section{func() string { return digest(words(n, l)) }, func() { must(l.Append(n.ctx, "new")) }}
}

// TestFormatGuard opens the store of a node that was killed between a change of format and the snapshot that follows it.
func TestFormatGuard(t *testing.T) {
	withCluster(t, "v0.8-guard", func(c *cluster) {
		c.network = "guard"
		open := func(want string) (*node, *counts) {
			n := c.start()
			m := openCounts(n, "services")
			equalLines(entries(m), want)
			return n, m
		}
		n, m := open("map[before:1 leased:2]")
		check(m.ReleaseLease(n.ctx, collections.LeaseToken(n.note("token"))))
		c.stop()
		open("map[before:1]")
	})
}
