package stored

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/id"
)

// format4 has logs, managed queues, deduplication, parts and entry files.
var format4 = map[string]opener{
	"events": trimmedLog,
	"jobs":   managedJobs,
	"locks": func(n *node, name string) section {
		l := current(n, must(collections.NewKeyedLock(n.Network, name)))
		return section{func() string { return fmt.Sprint(maps.Collect(l.Holders())) }, func() {
			token := collections.LeaseToken(n.note(name))
			check(l.ReleaseLease(n.ctx, token))
			lease := must(l.Acquire(n.ctx, "order 7"))
			equal("the fencing token grows", lease.Token() > token.FencingToken(), true)
			check(lease.Release(n.ctx))
		}}
	},
	"sums": func(n *node, name string) section { // The source has used the numbers 1, 2, 4 and 9.
		m := openCounts(n, name)
		return section{func() string {
			s, last := m.Status(), found(m.LastSequence(n.ctx, "sales.csv"))
			return fmt.Sprintf("quota %d, deduplicates %t, sequence %d\n%s", s.Quota, s.Deduplicates, last, export(n, m))
		}, func() {
			unnamed := collect(m.Sources(n.ctx))[0].Name // Format 4 stores only its hash.
			equal("the source has no name", strings.HasPrefix(unnamed, "#"), true)
			add := func(number uint64, isDuplicate bool) {
				out := must(m.Add(collections.WithSequence(n.ctx, "sales.csv", number), "sold", 1))
				equal(fmt.Sprint("number ", number, " is a duplicate"), out.Duplicate, isDuplicate)
			}
			for _, number := range []uint64{1, 3, 4, 9} {
				add(number, number != 3)
			}
			equal("the source is deleted by its hash", must(m.DeleteSource(n.ctx, unnamed)), true)
			add(9, false)
		}}
	},
	"documents": func(n *node, name string) section {
		m := must(collections.NewMap[string, any](n.Network, name))
		return exported(n, m, func() {
			same := json.RawMessage(`{"c": {"d": true}, "b": [1.5, 1000, null], "a": "é"}`)
			equal("an equal document matches", must(m.CompareAndSwap(n.ctx, "object", same, 1)).OK, true)
		})
	},
	"large values": func(n *node, name string) section {
		m := current(n, must(collections.NewMap[int, string](n.Network, name)))
		return section{func() (text string) {
			for key, value := range m.All() {
				text += fmt.Sprintln(key, digest(value))
			}
			return text
		}, func() { must(m.Put(n.ctx, 9, strings.Repeat("x", 200<<10))) }}
	},
	"large items": func(n *node, name string) section {
		l := openLog[booking](n, name)
		return section{
			func() string { return bookings(n, l) },
			func() { equal("the next offset", must(l.Append(n.ctx, booking{})).First, 22) },
		}
	},
	"archive": func(n *node, _ string) section {
		return groupSection(n, must(groups.Join(n.Network, groups.KeyFrom("of the archive"), func() *shelf { return new(shelf) })), "new")
	},
	"third secret": numberSet(collections.CreatedWith(collections.WithSecret("first")), collections.WithSecret("third")),
}

type booking struct {
	Account int
	Note    string
}

func bookings(n *node, l *collections.Log[booking]) string {
	return lines(items(n, l), func(item collections.Item[booking]) string {
		return fmt.Sprintf("item %d at %d: %d, %s", item.Offset, millis(item.Time), item.Value.Account, digest(item.Value.Note))
	})
}

func policy(p collections.JobPolicy) string {
	return fmt.Sprintf("policy %v %v %v %v %v %v %v", p.MaxAttempts, p.Backoff, p.MaxBackoff, p.Multiplier, p.Jitter, p.FailedTTL, p.MaxFailed)
}

// trimmedLog opens a log with cursors, a worker group, and a source that has skipped the number 31.
func trimmedLog(n *node, name string) section {
	l := openLog[booking](n, name)
	workers := l.Workers("settle", collections.OrderBy("Account"))
	return section{func() string {
		info := must(l.Info(n.ctx))
		text := fmt.Sprintf("offsets %d to %d, keeps %d bytes for %v, sequence %d\n",
			info.Oldest, info.Next, info.KeepBytes, info.KeepFor, found(l.LastSequence(n.ctx, "file")))
		for _, c := range info.Cursors {
			text += fmt.Sprintf("cursor %s at %d, lag %d, lost %d\n", c.Name, c.Offset, c.Lag, c.Lost)
		}
		for _, w := range info.Workers {
			text += fmt.Sprintf("workers %s at %d, lag %d, by %s, %d taken, %d delayed, %d failed, %s\n",
				w.Name, w.Offset, w.Lag, w.OrderBy, w.Jobs.Taken, w.Jobs.Delayed, w.Jobs.Failed, policy(w.Policy))
		}
		for _, j := range collect(workers.FailedJobs(n.ctx)) {
			text += fmt.Sprintf("dead letter %d, %d attempts, by %q, %q at %d\n", j.Item.Offset, j.Attempts, j.Worker, j.LastError, millis(j.FailedAt))
		}
		return text + bookings(n, l)
	}, func() {
		saved := must(collections.ParsePosition(n.note(name + " position")))
		equal("the item at a saved position", must(first(l.Tail(n.ctx, saved))).Offset, 46)
		check(l.Cursor("held").CommitLease(n.ctx, collections.LeaseToken(n.note(name+" cursor")), 48))
		check(workers.CompleteLease(n.ctx, collections.LeaseToken(n.note(name+" job"))))
		equal("Retry finds the dead letter", must(workers.Retry(n.ctx, 51)), true)
		must(l.AppendFrom(n.ctx, "file", 30, booking{}))
		equal("the offset after a duplicate", must(l.AppendFrom(n.ctx, "file", 31, booking{})).First, 61)
	}}
}

// managedJobs opens a queue with a policy, and with jobs in each state.
func managedJobs(n *node, name string) section {
	q := openQueue(n, name)
	return section{func() string {
		s := q.Status().Jobs
		text := fmt.Sprintf("managed %t, %d completed, %d failed attempts, %q at %d\n%s\n",
			s.Managed, s.Completed, s.FailedAttempts, s.LastError, millis(s.LastErrorAt), policy(q.Policy()))
		return text + lines(slices.Collect(q.Jobs()), func(j collections.JobInfo[int, string, string]) string {
			return fmt.Sprintf("%d %q %q %v, %d attempts, by %q, until %d, enqueued %d, %q at %d", j.Entry.Priority, j.Entry.Key, j.Entry.Value,
				j.State, j.Attempts, j.Worker, millis(j.Until), millis(j.Enqueued), j.LastError, millis(j.FailedAt))
		})
	}, func() {
		completed := collections.JobSpec[int, string, string]{Key: "unique", UniqueFor: decades}
		equal("jobs added with a completed unique key", must(q.Enqueue(n.ctx, completed)).Value, 0)
		check(q.CompleteLease(n.ctx, collections.LeaseToken(n.note(name+" detached"))))
		replaced := collections.LeaseToken(n.note(name + " replaced"))
		failsWith("the lease of a replaced job", q.ExtendLease(n.ctx, replaced, time.Minute), collections.ErrSuperseded)
		equal("retried dead letters", must(q.RetryFailed(n.ctx)).Value, 1)
	}}
}

// A shelf is a state machine that keeps its last three commands as parts. It ignores empty commands.
type shelf struct {
	parts *groups.Parts
	next  uint64
}

func (*shelf) Signature() id.ID            { return id.Of("stored archive") }
func (s *shelf) UseParts(p *groups.Parts)  { s.parts = p }
func (s *shelf) Restore(r io.Reader) error { return binary.Read(r, binary.BigEndian, &s.next) }

func (s *shelf) Snapshot() (groups.View, error) {
	return groups.BytesView(binary.BigEndian.AppendUint64(nil, s.next)), nil
}

func (s *shelf) Apply(_ groups.ApplyContext, text string) string {
	if text != "" {
		s.parts.Put(s.next, []byte(text))
		s.parts.Delete(s.next - 3)
		s.next++
	}
	return ""
}

func (s *shelf) Query(struct{}) (text string) {
	for key := range s.next {
		part, err := s.parts.Open(key)
		if errors.Is(err, groups.ErrNoPart) {
			continue
		}
		check(err)
		text += fmt.Sprintln(key, digest(string(must(io.ReadAll(io.NewSectionReader(part, 0, part.Size()))))))
		check(part.Close())
	}
	return text
}
