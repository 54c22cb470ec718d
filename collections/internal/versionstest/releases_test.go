package versionstest

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"reflect"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/jobs"
)

type (
	withLogins struct{ Logins int }
	withFax    struct {
		Logins int
		Fax    string
	}
	withBlocked struct {
		Logins  int
		Blocked bool
	}
)

func TestProgramsAddDifferentFields(t *testing.T) {
	simulate(t, "replicas", func(t *testing.T, l *lab) {
		release[withLogins](l, 0)
		old, next := release[withFax](l, 0), release[withBlocked](l, 1)
		must(next.Put(l.ctx, "k", withBlocked{1, true}))
		check(update(l, old, func(v *withFax) { v.Fax = "555" }))
		check(update(l, next, func(v *withBlocked) { v.Logins++ }))
		expect(l, old, withFax{2, "555"})
		expect(l, next, withBlocked{2, true})

		must(release[collections.JSON](l, 2).Put(l.ctx, "k", `{"Logins":3}`)) // writes the latest program's type
		expect(l, old, withFax{3, "555"})
		expect(l, next, withBlocked{3, false})
	})
	simulate(t, "the first write precedes the replica", func(t *testing.T, l *lab) {
		release[withLogins](l, 0)
		old := release[withFax](l, 0)
		must(old.Put(l.ctx, "k", withFax{1, "555"}))
		must(must(collections.NewMap[string, withBlocked](l.Node(1), "m")).Put(l.ctx, "k", withBlocked{2, true}))
		expect(l, old, withFax{2, "555"})
	})
	simulate(t, "concurrent clients", func(t *testing.T, l *lab) {
		base := release[withLogins](l, 0)
		a, b := must(collections.NewMapClient[string, withFax](l.Node(1), "m")), must(collections.NewMapClient[string, withBlocked](l.Node(2), "m"))
		check(errors.Join(a.When().Online(l.ctx), b.When().Online(l.ctx)))
		var declaring sync.WaitGroup
		declaring.Go(func() { check(a.Declare(l.ctx)) })
		declaring.Go(func() { check(b.Declare(l.ctx)) })
		declaring.Wait()
		must(a.Put(l.ctx, "k", withFax{1, "555"}))
		must(b.Put(l.ctx, "k", withBlocked{2, true}))
		expect(l, release[withFax](l, 0), withFax{2, "555"})
		if types := base.Status().Values; containsAll(types[len(types)-1], "Fax", "Blocked") {
			t.Errorf("JSON writers would erase a field with the last of %q", types)
		}
	})
}

type (
	Meta     struct{ Owner string }
	Metadata struct{ Owner string }
)

func TestEmbeddedStructs(t *testing.T) {
	type embeds struct {
		Meta
		Cents int
	}
	type renamed struct {
		Metadata
		Cents int
	}
	type tagged struct {
		Metadata `mosaik:"Meta"`
		Cents    int
	}
	simulate(t, "", func(t *testing.T, l *lab) {
		must(release[embeds](l, 0).Put(l.ctx, "k", embeds{Meta{"ann"}, 5}))
		expect(l, release[tagged](l, 1), tagged{Metadata{"ann"}, 5})
		m := must(collections.NewMap[string, renamed](l.Node(2), "m"))
		l.expectRejected(second(m.Put(l.ctx, "k", renamed{})), "Metadata", `mosaik:"Meta"`)
	})
}

type (
	onlySKU struct{ SKU string }
	oldItem struct {
		SKU   string
		Count int
	}
	item[F any] struct {
		SKU   string
		Count int
		Added F
	}
)

func TestOldReleaseAppendsItem(t *testing.T) {
	type oldOrder struct{ Items []oldItem }
	type order struct {
		Items []item[uid]
		Paid  bool
	}
	simulate(t, "", func(t *testing.T, l *lab) {
		old, next := release[oldOrder](l, 0), release[order](l, 1)
		must(next.Put(l.ctx, "k", order{[]item[uid]{{"tea", 1, someUID}}, true}))
		check(update(l, old, func(o *oldOrder) { o.Items = append(o.Items, oldItem{"milk", 1}) }))
		want := order{[]item[uid]{{"tea", 1, someUID}, {"milk", 1, uid{}}}, true}
		expect(l, next, want)
		if !must(next.CompareAndSwap(l.ctx, "k", want, order{Paid: true})).OK {
			t.Error("CompareAndSwap fails with the value that Get has returned")
		}
		must(release[collections.JSON](l, 2).Put(l.ctx, "k", `{"Items":[{"SKU":"tea"}]}`))
		expect(l, next, order{Items: []item[uid]{{SKU: "tea"}}})
	})
}

func TestOldReleaseEditsAndAppends(t *testing.T) {
	stored, mixed := []item[int]{{"tea", 1, 20}}, []oldItem{{"tea", 2}, {"milk", 1}}
	simulate(t, "map", func(t *testing.T, l *lab) {
		old, next := release[[]oldItem](l, 0), release[[]item[int]](l, 1)
		client := must(collections.NewMapClient[string, []oldItem](l.Node(2), "m"))
		keyed := collections.WithIdempotencyKey(l.ctx, "first")
		must(old.Put(keyed, "k", mixed))
		must(next.Put(l.ctx, "k", stored))
		l.expectRejected(update(l, old, func(v *[]oldItem) { *v = mixed }), "Added", "separate writes")
		l.expectRejected(second(client.Put(l.ctx, "k", mixed)), "Added", "separate writes")
		if !must(old.Put(keyed, "k", mixed)).Duplicate || must(old.PutIfAbsent(l.ctx, "k", mixed)).OK {
			t.Error("a write without an effect has changed the entry")
		}
		expect(l, next, stored)

		l.expectRejected(second(old.Put(l.ctx, "k", mixed[:1])), "Added")
		must(old.Put(l.ctx, "k", []oldItem{{"tea", 1}, {"milk", 1}}))
		must(old.Put(l.ctx, "k", []oldItem{{"tea", 1}, {"milk", 3}}))
		expect(l, next, []item[int]{{"tea", 1, 20}, {"milk", 3, 0}})
	})
	simulate(t, "list", func(t *testing.T, l *lab) {
		old := must(collections.NewVec[[]oldItem](l.Node(0), "v"))
		must(old.PushBack(l.ctx, nil))
		must(must(collections.NewVec[[]item[int]](l.Node(1), "v")).PushBack(l.ctx, stored))
		check(old.Strong(l.ctx))
		l.expectRejected(second(old.Set(l.ctx, 1, mixed)), "Added")
		l.expectRejected(second(old.Tx(l.ctx, func(ctx context.Context, tx *collections.Vec[[]oldItem]) error {
			must(tx.Remove(ctx, 0))
			return second(tx.Set(ctx, 0, mixed))
		})), "Added")
		l.expectRejected(second(old.Tx(l.ctx, func(ctx context.Context, tx *collections.Vec[[]oldItem]) error {
			must(tx.Clear(ctx))
			return second(tx.PushBack(ctx, []oldItem{{"tea", 1}}))
		})), "clears the list")
	})
	simulate(t, "the field was removed on purpose", func(t *testing.T, l *lab) {
		must(release[[]item[int]](l, 0).Put(l.ctx, "k", stored))
		next := release[[]oldItem](l, 1)
		check(update(l, next, func(v *[]oldItem) { *v = mixed }))
		expect(l, next, mixed)
	})
}

// A new element may be the modification of a removed one, so the replacement takes two writes.
func TestOldReleaseReplacesElement(t *testing.T) {
	type oldShirt struct{ SKU, Color string }
	type shirt struct{ SKU, Color, Size string }
	simulate(t, "", func(t *testing.T, l *lab) {
		old, next := release[[]oldShirt](l, 0), release[[]shirt](l, 1)
		must(next.Put(l.ctx, "k", []shirt{{"a", "red", "S"}, {"b", "blue", "M"}}))
		l.expectRejected(update(l, old, func(v *[]oldShirt) { *v = append((*v)[1:], oldShirt{"c", "red"}) }), "Size")
		check(update(l, old, func(v *[]oldShirt) { *v = (*v)[1:] }))
		check(update(l, old, func(v *[]oldShirt) { *v = append(*v, oldShirt{"c", "red"}) }))
		expect(l, next, []shirt{{"b", "blue", "M"}, {"c", "red", ""}})
	})
}

func TestStaleMemberAcceptsWriteWithoutLoss(t *testing.T) {
	simulate(t, "", func(t *testing.T, l *lab) {
		other, old := release[[]oldItem](l, 0), release[[]oldItem](l, 1)
		must(release[[]item[int]](l, 2).Put(l.ctx, "k", []item[int]{{"tea", 1, 20}}))
		check(old.Strong(l.ctx))
		time.Sleep(time.Minute) // until all members vote
		l.Isolate(1)
		time.Sleep(5 * time.Second)
		must(other.Put(l.ctx, "k", nil))
		time.AfterFunc(time.Second, l.Heal)
		if _, err := old.Put(l.ctx, "k", []oldItem{{"tea", 2}, {"milk", 1}}); err != nil {
			t.Error(err)
		}
	})
}

func TestElementLosesFieldAndGainsBinaryOne(t *testing.T) {
	type replaced[F any] struct {
		SKU string
		ID  F
	}
	simulate(t, "", func(t *testing.T, l *lab) {
		release[[]onlySKU](l, 0)
		old := release[[]oldItem](l, 0)
		must(old.Put(l.ctx, "k", []oldItem{{"tea", 1}}))
		next := release[[]replaced[uid]](l, 1)
		must(next.Put(l.ctx, "other", []replaced[uid]{{"tea", someUID}}))
		check(update(l, release[[]replaced[*uid]](l, 2), func(v *[]replaced[*uid]) { *v = append(*v, replaced[*uid]{"milk", &someUID}) }))
		expect(l, old, []oldItem{{"tea", 1}, {"milk", 0}})
	})
}

func TestJobsOutliveRelease(t *testing.T) {
	simulate(t, "", func(t *testing.T, l *lab) {
		check(must(collections.NewPriorityQueue[int, string, any](l.Node(0), "q")).When().Online(l.ctx))
		time.Sleep(10 * time.Second)
		must(must(jobs.Connect[oldItem](l.Node(1), "q")).Enqueue(l.ctx, oldItem{"tea", 1}))
		var got []item[uid]
		_ = must(jobs.Connect[item[uid]](l.Node(2), "q")).Run(l.within(time.Minute), jobs.Pool{Workers: 1}, func(_ context.Context, j *jobs.Job[item[uid]]) error {
			got = append(got, j.Value())
			return nil
		})
		if !slices.Equal(got, []item[uid]{{"tea", 1, uid{}}}) {
			t.Errorf("the worker got %v", got)
		}
	})
}

func TestJSONValueLacksBinaryField(t *testing.T) {
	simulate(t, "", func(t *testing.T, l *lab) {
		must(must(collections.NewVec[any](l.Node(0), "v")).PushBack(l.ctx, json.RawMessage(`{"sku":"tea"}`)))
		v := must(collections.NewVec[item[uid]](l.Node(1), "v"))
		check(v.When().Online(l.ctx))
		// With an idempotency key, the replicas decide whether the type can hold the value.
		if got, err := v.Remove(collections.WithIdempotencyKey(l.ctx, "pop"), 0); err != nil || got.Value != (item[uid]{SKU: "tea"}) {
			t.Errorf("Remove returns %+v, %v", got, err)
		}
	})
}

func TestImportOfOwnExport(t *testing.T) {
	simulate(t, "", func(t *testing.T, l *lab) {
		must(release[oldItem](l, 0).Put(l.ctx, "k", oldItem{"tea", 1}))
		var export bytes.Buffer
		check(release[item[uid]](l, 1).Export(l.ctx, &export))
		target := must(collections.NewMap[string, item[uid]](l.Node(1), "copy"))
		must(target.Import(l.ctx, &export))
		expect(l, target, item[uid]{SKU: "tea", Count: 1})
		l.expectRejected(second(target.Import(l.ctx, bytes.NewBufferString(`{"key":"k","value":{"Added":"AAAA"}}`))), "line 1", "field Added")
	})
}

type commandCount[C any] struct{ n int }

func (*commandCount[C]) Signature() id.ID                   { return id.Of("command count") }
func (c *commandCount[C]) Apply(groups.ApplyContext, C) int { c.n++; return c.n }
func (c *commandCount[C]) Query(struct{}) int               { return c.n }

func unusedCommandField[F any](t *testing.T, used F) {
	simulate(t, fmt.Sprintf("%T", used), func(t *testing.T, l *lab) {
		key := groups.KeyFrom("commands")
		old := must(groups.Join(l.Node(0), key, func() *commandCount[oldItem] { return new(commandCount[oldItem]) }))
		must(old.Execute(l.ctx, oldItem{}))
		next := must(groups.Join(l.Node(1), key, func() *commandCount[item[F]] { return new(commandCount[item[F]]) }))
		check(next.When().Online(l.ctx))
		if res, err := next.Execute(l.ctx, item[F]{SKU: "tea"}); err != nil || res.Value != 2 {
			t.Errorf("a command that does not use the field returns %v, %v", res.Value, err)
		}
		if _, err := next.Execute(l.ctx, item[F]{Added: used}); !errors.Is(err, groups.ErrUnsupportedByMember) {
			t.Errorf("a command that uses the field returns %v", err)
		}
	})
}

func TestUnusedCommandField(t *testing.T) {
	unusedCommandField(t, someUID)
	unusedCommandField(t, netip.MustParseAddrPort("192.0.2.1:80"))
}

type (
	part1 struct {
		Key string
		A   int32
	}
	part2 struct {
		Key string
		A   int64
		ID  uid
	}
	part3 struct {
		B   *string
		Key string
	}
	root1[P any] struct {
		Key   string
		List  []P
		Inner P
		Old   string
	}
	root2[P any] struct {
		Key    string
		List   []*P
		Inner  *P
		ByName map[string]P
		ID     uid
	}
)

// typeOf describes a Go type for the model.
func typeOf(t reflect.Type) *typ {
	kinds := map[reflect.Kind]kind{
		reflect.Int32: narrow, reflect.Int64: wide, reflect.String: text, reflect.Array: binary,
		reflect.Struct: record, reflect.Slice: slice, reflect.Map: table, reflect.Pointer: pointer,
	}
	out := &typ{kind: kinds[t.Kind()]}
	switch out.kind {
	case record:
		for f := range t.Fields() {
			out.fields = append(out.fields, field{f.Name, typeOf(f.Type)})
		}
	case slice, table, pointer:
		out.elem = typeOf(t.Elem())
	}
	return out
}

// programOf opens a handle that writes with Put and Update in turns.
func programOf[V any](l *lab, node int) program {
	m, useUpdate := release[V](l, node), false
	write := func(value any) error {
		var v V
		check(json.Unmarshal([]byte(jsonOf(value)), &v))
		useUpdate = !useUpdate
		if useUpdate {
			return update(l, m, func(old *V) { *old = v })
		}
		return second(m.Put(l.ctx, "k", v))
	}
	read := func() any {
		check(m.Strong(l.ctx))
		v, _ := m.Get("k")
		return treeOf(jsonOf(v))
	}
	return program{typeOf(reflect.TypeFor[V]()), write, read}
}

// TestRandomWritesOfReleases runs the model of TestGeneratedTypes on real nodes, with fixed types.
func TestRandomWritesOfReleases(t *testing.T) {
	histories := [][]func(*lab, int) program{
		{programOf[root1[part1]], programOf[root2[part1]]},
		{programOf[root1[part1]], programOf[root1[part2]], programOf[root2[part3]]},
		{programOf[root2[part2]], programOf[root1[part1]], programOf[root2[part3]]},
	}
	for seed := range tier.Pick(3, 30, 300) {
		simulate(t, fmt.Sprint(seed), func(t *testing.T, l *lab) {
			release[struct{ Key string }](l, 0) // each later type only adds fields to this one
			var programs []program
			for node, open := range histories[seed%len(histories)] {
				programs = append(programs, open(l, node))
			}
			g := &generator{Rand: rand.New(rand.NewPCG(uint64(seed), 0))}
			if err := g.writeInTurns(programs, 40, new(outcomes)); err != nil {
				t.Error(err)
			}
		})
	}
}
