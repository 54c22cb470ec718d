package stored

import (
	"bytes"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/tickets/jwt"
)

// format3 has jobs in unmanaged queues, queues of lock waiters, edits that preserve TTLs and fields, and changed keys.
var format3 = map[string]opener{
	"jobs": unmanagedJobs, "jobs as a state": unmanagedJobs,
	"sums": editedSums, "sums as a state": editedSums,
	"lock": heldLock, "lock as a state": heldLock,
	"latest": boundedList, "latest as a state": boundedList,
	"fields": func(n *node, name string) section {
		m := must(collections.NewMap[string, struct{ Cents int }](n.Network, name))
		return exported(n, m, func() {
			before := export(n, m)
			must(m.Put(n.ctx, "a", struct{ Cents int }{3}))
			equalLines(export(n, m), replace(before, `"Cents":2`, `"Cents":3`))
		})
	},
	"changed secret":  numberSet(collections.WithChangedSecret("old", "new")),
	"changed key":     openJournal(oldKey.Changed(newKey)),
	"former key":      openJournal(newKey.Derive("a").Formerly(oldKey.Derive("a"))),
	"key with quotes": openJournal(groups.KeyFrom("\"cafe\u0301\"\n")),
	"ticket": func(n *node, name string) section { // The group's id depends on the signature of the validator.
		key, office := must(jwt.PrivateKey("EdDSA", bytes.Repeat([]byte{1}, 32))), jwt.Issuer("office")
		check(n.Discovery().AddTicket(must(must(jwt.NewIssuer(key, office)).Issue(n.ID(), time.Hour))))
		validator := must(jwt.NewValidator(jwt.Keys(must(key.Public())), office))
		return openJournal(groups.KeyOf(validator), groups.RequireTicket(validator))(n, name)
	},
}

var oldKey, newKey = groups.KeyFrom("the old secret"), groups.KeyFrom("the new secret")

// unmanagedJobs opens a queue without a policy. Each of its claims has a limit of two attempts, which has created the dead letter.
func unmanagedJobs(n *node, name string) section {
	q := openQueue(n, name)
	return section{func() string {
		return lines(slices.Collect(q.Jobs()), func(j collections.JobInfo[int, string, string]) string {
			return fmt.Sprintf("%v %v, %d attempts, by %q, until %d", j.Entry, j.State, j.Attempts, j.Worker, millis(j.Until))
		})
	}, func() {
		job := must(q.Take(n.ctx, time.Minute))
		equal("the next job", job.Entry().Key, "tried once")
		equal("its attempt", job.Attempt(), 2)
		check(job.Done(n.ctx))
		equal("Retry finds the dead letter", must(q.Retry(n.ctx, "set aside")).OK, true)
	}}
}

func editedSums(n *node, name string) section {
	m := must(collections.NewMap[string, float64](n.Network, name))
	return exported(n, m, func() {
		before := export(n, m)
		must(m.Add(n.ctx, "expires", 1))
		equalLines(export(n, m), replace(before, `"value":6,`, `"value":7,`))
	})
}

func boundedList(n *node, name string) section {
	v := must(collections.NewVec[int](n.Network, name))
	return exported(n, v, func() {
		must(v.PushBack(n.ctx, 6))
		equal("the length", v.Len(), 3)
	})
}

func numberSet(opts ...collections.Option) opener {
	return func(n *node, name string) section {
		s := must(collections.NewSet[int](n.Network, name, opts...))
		return exported(n, s, func() { must(s.Add(n.ctx, 9)) })
	}
}

// A journal is a state machine that appends each command to a text.
type journal struct{ text []byte }

func (*journal) Signature() id.ID                 { return id.Of("stored journal") }
func (j *journal) Query(struct{}) string          { return string(j.text) }
func (j *journal) Snapshot() (groups.View, error) { return groups.BytesView(j.text), nil }

func (j *journal) Restore(r io.Reader) (err error) {
	j.text, err = io.ReadAll(r)
	return err
}

func (j *journal) Apply(_ groups.ApplyContext, line string) string {
	j.text = fmt.Appendln(j.text, line)
	return ""
}

func openJournal(key groups.Key, opts ...groups.Option) opener {
	return func(n *node, _ string) section {
		return groupSection(n, must(groups.Join(n.Network, key, func() *journal { return new(journal) }, opts...)), "new")
	}
}
