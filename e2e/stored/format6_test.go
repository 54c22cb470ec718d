package stored

import (
	"fmt"
	"strings"
	"time"
	_ "time/tzdata" // for the time zone of a schedule

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/jobs"
)

// format6 has the collections of formats 5 and 6.
var format6 = map[string]opener{
	// Format 5.
	"sales": numberedSales,
	"fees":  itemFees,
	"dropped": func(n *node, name string) section { // The queue permits one attempt, and keeps one dead letter.
		q, replica := openJobs(n, name)
		text := func() string {
			s := must(q.Stats(n.ctx))
			return fmt.Sprintf("%d failed, %d dropped", s.Failed, s.Dropped)
		}
		return section{text, func() {
			must(q.Enqueue(n.ctx, "fails"))
			check(must(replica.Take(n.ctx, time.Minute)).Fail(n.ctx, errDeclined))
			equalLines(text(), "1 failed, 3 dropped")
		}}
	},
	"expired": transferLog,

	// Format 6.
	"words":     batchOutputs,
	"payments":  stoppedWorkers,
	"results":   jobResults,
	"schedules": schedules,
	"growing":   transferLog,
	"rooms": func(n *node, name string) section {
		l := current(n, must(collections.NewKeyedLock(n.Network, name)))
		return section{func() string {
			_, held := l.Holder("7")
			return fmt.Sprint("held ", held)
		}, func() { check(l.ReleaseLease(n.ctx, collections.LeaseToken(n.note(name)))) }}
	},
}

type transfer struct{ Account, Note string }

func transfers(n *node, l *collections.Log[transfer]) string {
	info := must(l.Info(n.ctx))
	text := fmt.Sprintf("offsets %d to %d, keeps %d bytes for %v, unread %t\n", info.Oldest, info.Next, info.KeepBytes, info.KeepFor, info.KeepUnread)
	for _, c := range info.Cursors {
		text += fmt.Sprintf("cursor %s at %d, lost %d, estimated %t\n", c.Name, c.Offset, c.Lost, c.Estimated)
	}
	for _, w := range info.Workers {
		text += fmt.Sprintf("workers %s at %d, by %q, stop %t, %d failed, %d dropped\n",
			w.Name, w.Offset, w.OrderBy, w.StopAtDeadLetter, w.Jobs.Failed, w.Jobs.Dropped)
	}
	all := items(n, l)
	contents := lines(all, func(item collections.Item[transfer]) string {
		return fmt.Sprint(item.Offset, millis(item.Time), item.Value)
	})
	return text + fmt.Sprintf("%d items: %s\n", len(all), digest(contents)) + sources(n, l)
}

func transferLog(n *node, name string) section {
	l := openLog[transfer](n, name)
	return section{func() string { return transfers(n, l) }, func() { must(l.Append(n.ctx, transfer{Note: "new"})) }}
}

// numberedSales opens a map whose source "gaps" has used the even numbers up to 8400, and has forgotten the lowest ones.
func numberedSales(n *node, name string) section {
	m := openCounts(n, name)
	count := func(source string, previous, number uint64) (collections.Outcome[int], error) {
		return m.Add(collections.WithSequenceAfter(n.ctx, source, previous, number), source, 1)
	}
	return section{func() string { return entries(m) + sources(n, m) }, func() {
		equal("a used number is a duplicate", must(count("gaps", 0, 8000)).Duplicate, true)
		equal("the sum after an unused number", must(count("gaps", 0, 8001)).Value, 4201)
		equal("the sum after the number of a deleted source", must(count("deleted", 0, 1)).Value, 2)
		failsWith("a forgotten number", errorOf(count("gaps", 0, 3)), collections.ErrSequenceForgotten)
		failsWith("a number after a missing one", errorOf(count("file", 3, 4)), collections.ErrSequenceMissing)
	}}
}

// itemFees opens a worker group whose writes to a map have the identities of their items. The item "ann" is completed, "bob" has
// failed after its write, "cay" has failed before its write, and "dee" is new.
func itemFees(n *node, name string) section {
	l, m := openLog[transfer](n, name), openCounts(n, name)
	return section{func() string { return transfers(n, l) + entries(m) + sources(n, m) }, func() {
		saved := collections.ItemIdentity(n.note(name))
		equal("a write with a saved identity is a duplicate", must(m.Add(saved.ExactlyOnce(n.ctx, "fee"), "bob", 1)).Duplicate, true)
		workers := l.Workers("settle")
		must(workers.RetryFailed(n.ctx))
		for range 3 {
			job := found(workers.TakeLease(n.ctx, time.Hour, time.Minute))
			must(m.Add(job.Identity.ExactlyOnce(n.ctx, "fee"), job.Item.Value.Account, 1))
			check(workers.CompleteLease(n.ctx, job.Token))
		}
		equalLines(entries(m), "map[ann:1 bob:1 cay:1 dee:1]")
	}}
}

// batchOutputs opens a log and a map with writes that each cover a range of sequence numbers: 1 to 5 in the log, and 1 to 2 in the map.
func batchOutputs(n *node, name string) section {
	in, out, m := openLog[transfer](n, "input of "+name), openLog[transfer](n, name), openCounts(n, name)
	return section{func() string { return transfers(n, in) + transfers(n, out) + entries(m) + sources(n, m) }, func() {
		for number := uint64(1); number <= 6; number++ {
			must(m.Add(collections.WithSequence(n.ctx, "count", number), "new", 1))
			must(out.AppendFrom(n.ctx, "forward", number, transfer{}))
		}
		equalLines(entries(m), "map[new:4 once:2 twice:4]")
		equal("the number of items", len(items(n, out)), 6)
	}}
}

// stoppedWorkers opens a log that is full of unread items. Item 23 has the same key as the dead letter 22, and waits for it.
func stoppedWorkers(n *node, name string) section {
	l := openLog[transfer](n, name)
	return section{func() string { return transfers(n, l) }, func() {
		failsWith("Append", errorOf(l.Append(n.ctx, transfer{Note: strings.Repeat("x", 20<<10)})), collections.ErrLogFull)
		workers := l.Workers("pay", collections.OrderBy("Account"))
		for _, offset := range []uint64{24, 22, 23} {
			job := found(workers.TakeLease(n.ctx, time.Hour, time.Minute))
			equal("the next item", job.Item.Offset, offset)
			check(workers.CompleteLease(n.ctx, job.Token))
			must(workers.RetryFailed(n.ctx))
		}
	}}
}

// jobResults opens a paused queue with results.
func jobResults(n *node, name string) section {
	q, replica := openJobs(n, name)
	return section{func() string {
		s, p := must(q.Stats(n.ctx)), replica.Policy()
		text := fmt.Sprintf("paused %t, %d results, %d dropped, keeps %d bytes for %v\n", s.Paused, s.Results, s.ResultsDropped, p.MaxResultBytes, p.ResultTTL)
		return text + lines(strings.Fields("cleared purged evicted large plain paid follow-up failed retried"), func(key string) string {
			j := must(q.Status(n.ctx, key))
			return fmt.Sprintf("%s is %v, %d attempts, %q, finished %d, %s", key, j.State, j.Attempts, j.LastError, millis(j.FinishedAt), digest(string(j.Result)))
		})
	}, func() {
		check(q.Client().SetPaused(n.ctx, false))
		equal("the next job", found(q.Client().TakeLease(n.ctx, decades, time.Minute)).Entry.Key, "retried")
		for key, added := range map[string]int{"paid": 0, "cleared": 1} {
			equal("jobs added with the unique key "+key, must(q.EnqueueAll(n.ctx, jobs.New("", jobs.UniqueFor(key, decades)))), added)
		}
	}}
}

func schedules(n *node, name string) section {
	q := openQueue(n, name)
	return section{func() (text string) {
		for _, s := range must(q.Schedules(n.ctx)) {
			text += fmt.Sprintf("%s: %q in %q, every %v, catches up %d, error %q; job %s %s %s after %v, unique %t for %v\n", s.Name, s.Cron,
				s.TimeZone, s.Every, s.CatchUp, s.Error, s.Job.Priority, s.Job.Key, s.Job.Value, s.Job.Delay, s.Job.Unique, s.Job.UniqueFor)
			switch {
			case s.Paused:
				text += fmt.Sprintf("  paused after the tick %d\n", millis(s.Last))
			case s.Cron != "":
				text += fmt.Sprintf("  next at %s\n", s.Next.In(must(time.LoadLocation(s.TimeZone))).Format(time.TimeOnly))
			}
		}
		return text
	}, func() {
		equal("the paused schedule has enqueued a job", q.Has("sweep"), false)
		must(q.SetSchedulePaused(n.ctx, "paused", false))
		n.await("the resumed schedule enqueues a job", func() bool { return q.Has("sweep") })
	}}
}

// declinedWrites opens a map with a write for the batch 1 to 2, and with a conditional write that was declined for the item "ann". The
// item is completed, so that write must stay without effect although its condition is true now.
func declinedWrites(n *node, name string) section {
	l, m := openLog[string](n, name), openCounts(n, name)
	return section{func() string { return entries(m) + sourcesInOrder(collect(m.Sources(n.ctx))) }, func() {
		equal("the first number of the batch is a duplicate", must(m.Add(collections.WithSequence(n.ctx, "batch", 1), "batch", 1)).Duplicate, true)
		workers := l.Workers("swap")
		check(workers.Seek(n.ctx, collections.Oldest()))
		job := found(workers.TakeLease(n.ctx, decades, time.Minute))
		equal("the item", job.Item.Value, "ann")
		_, err := m.CompareAndSwap(job.Identity.ExactlyOnce(n.ctx, "swap"), "ann", 1, 2)
		failsWith("the declined write", err, collections.ErrSequenceForgotten)
		equalLines(entries(m), "map[ann:1 batch:1 bob:2 first:1]")
	}}
}
