package stored

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/mosaik-go/mosaik/codec"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/id"
)

// format2 has a collection of each kind, and groups with each codec.
var format2 = map[string]opener{
	"ledger": func(n *node, name string) section {
		g := must(groups.Join(n.Network, format2Key.Derive(name), func() *ledger { return &ledger{make(map[string]int64)} }))
		return section{func() string {
			r := must(g.Query(n.ctx, struct{}{}, groups.Strong))
			return fmt.Sprintf("%d commands\n%s", r.Index, r.Value)
		}, func() { must(g.Execute(n.ctx, payment{From: "ann", To: "bob", Cents: 1})) }}
	},
	"numbers":  history(7, must(codec.For[int]())),
	"bytes":    history([]byte{7}, codec.Raw[[]byte]()),
	"messages": history(wrapperspb.String("new"), must(codec.For[*wrapperspb.StringValue]())),
	"events":   history(event{Name: "new"}, must(codec.CBOR[event]())),
	"operations": history[operation](remove{"new"},
		must(codec.Union[operation](codec.Member[operation, add](1), codec.Member[operation, remove](2)))),

	"map": func(n *node, _ string) section {
		type place struct{ Row, Column int }
		type price struct {
			Cents int64
			From  string
			Tags  []string
		}
		m := must(collections.NewMap[place, price](n.Network, "prices"))
		return exported(n, m, func() { equal("the old value", must(m.Put(n.ctx, place{0, -7}, price{Cents: 1})).Value.Cents, 7) })
	},
	"short-log": func(n *node, _ string) section {
		m := openCounts(n, "counters")
		return exported(n, m, func() { equal("the sum", must(m.Add(n.ctx, "counter 0", 1)).Value, 2161) })
	},
	"set": func(n *node, _ string) section {
		s := must(collections.NewSet[string](n.Network, "members"))
		return exported(n, s, func() { must(s.Add(n.ctx, "new")) })
	},
	"vec": func(n *node, _ string) section {
		v := must(collections.NewVec[string](n.Network, "songs"))
		return exported(n, v, func() { must(v.PushBack(n.ctx, "new")) })
	},
	"cell": func(n *node, _ string) section {
		c := must(collections.NewCell[map[string][]int](n.Network, "settings"))
		return exported(n, c, func() { must(c.Store(n.ctx, map[string][]int{"new": {1}})) })
	},
	"once": func(n *node, _ string) section {
		o := must(collections.NewOnce[string](n.Network, "winner"))
		return exported(n, o, func() { equal("the value", must(o.Store(n.ctx, "bob")).Value, "ann") })
	},
	"queue": func(n *node, _ string) section { // an unmanaged queue that is one entry below its capacity of 200
		q := must(collections.NewPriorityQueue[float64, int, string](n.Network, "jobs"))
		return exported(n, q, func() {
			must(q.Push(n.ctx, 50, 1000, "fits"))
			must(q.Push(n.ctx, 51, 1001, "evicts"))
			equal("the length", q.Len(), 200)
			equal("the first key", must(q.PopMax(n.ctx)).Value.Key, 150)
		})
	},
	"lock": func(n *node, _ string) section {
		l := must(collections.NewLock(n.Network, "printer"))
		return exported(n, l, func() { acquireAbove(n, l, 50) })
	},
	"held-lock": func(n *node, _ string) section { return heldLock(n, "vault") },
}

var format2Key = groups.KeyFrom("what was released")

// acquireAbove acquires and releases a lock, whose fencing token must exceed that of the archive.
func acquireAbove(n *node, l *collections.Lock, token uint64) {
	lease := must(l.Acquire(n.ctx))
	equal("the fencing token grows", lease.Token() > token, true)
	check(lease.Release(n.ctx))
}

// heldLock opens a lock that the killed process holds for decades.
func heldLock(n *node, name string) section {
	l := current(n, must(collections.NewLock(n.Network, name)))
	return section{func() string { return fmt.Sprintln(l.Holder()) }, func() {
		ctx, cancel := context.WithTimeout(n.ctx, time.Second)
		defer cancel()
		failsWith("Acquire", errorOf(l.Acquire(ctx)), context.DeadlineExceeded)
	}}
}

type payment struct {
	From, To string
	Cents    int64
	Note     *string
}

// A ledger is a state machine with snapshots.
type ledger struct{ balances map[string]int64 }

func (*ledger) Signature() id.ID            { return id.Of("stored ledger v1") }
func (l *ledger) Query(struct{}) string     { return string(must(json.MarshalIndent(l.balances, "", " "))) }
func (l *ledger) Restore(r io.Reader) error { return json.NewDecoder(r).Decode(&l.balances) }
func (l *ledger) Snapshot() (groups.View, error) {
	return groups.BytesView(must(json.Marshal(l.balances))), nil
}

func (l *ledger) Apply(_ groups.ApplyContext, p payment) string {
	l.balances[p.From] -= p.Cents
	l.balances[p.To] += p.Cents
	return ""
}

type (
	event struct {
		Name string
		At   time.Time
	}
	operation interface{ operation() }
	add       struct {
		N   int
		Key string
	}
	remove struct{ Key string }
)

func (add) operation()    {}
func (remove) operation() {}

// A recorder is a state machine without snapshots. It prints each command with its index, term and time.
type recorder[C any] struct {
	name string
	text strings.Builder
}

func (r *recorder[C]) Signature() id.ID      { return id.Of("stored journal of " + r.name) }
func (r *recorder[C]) Query(struct{}) string { return r.text.String() }

func (r *recorder[C]) Apply(ctx groups.ApplyContext, command C) string {
	text := fmt.Sprint(command)
	if len(text) > 200 {
		text = fmt.Sprintf("%d characters %s", len(text), id.Of(text).Short())
	}
	fmt.Fprintf(&r.text, "%d term %d at %d: %s\n", ctx.Index, ctx.Term, ctx.Time.UnixMilli(), text)
	return ""
}

// history opens a recorder, to which write adds the given command.
func history[C any](command C, c codec.Codec[C]) opener {
	return func(n *node, name string) section {
		g := must(groups.Join(n.Network, format2Key.Derive(name), func() *recorder[C] { return &recorder[C]{name: name} }, groups.WithCodec(c)))
		return groupSection(n, g, command)
	}
}

// groupSection returns a section for a group whose query returns its text.
func groupSection[C any](n *node, g *groups.Group[C, struct{}, string], command C) section {
	return section{
		func() string { return must(g.Query(n.ctx, struct{}{}, groups.Strong)).Value },
		func() { must(g.Execute(n.ctx, command)) },
	}
}
