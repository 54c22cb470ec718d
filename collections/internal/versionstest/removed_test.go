package versionstest

import (
	"bytes"
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/mosaik-go/mosaik/collections"
)

type basket[I any] struct{ Items []I }

func TestRemovedFieldRejectsNoWrite(t *testing.T) {
	type withID struct {
		SKU string
		ID  uid
	}
	stored := basket[item[string]]{[]item[string]{{"tea", 1, "gift"}, {"jam", 1, "sale"}}}
	simulate(t, "beside a new field with binary methods", func(t *testing.T, l *lab) {
		release[basket[onlySKU]](l, 0)
		old, m := release[basket[item[string]]](l, 0), release[basket[withID]](l, 1)
		for _, want := range [][]withID{{{SKU: "tea"}, {SKU: "jam"}, {"egg", someUID}}, {{SKU: "jam"}}, {{"tea", someUID}}} {
			must(old.Delete(l.ctx, "k"))
			must(old.Put(l.ctx, "k", stored))
			check(update(l, m, func(v *basket[withID]) { v.Items = want }))
			expect(l, m, basket[withID]{want})
		}
	})
	simulate(t, "after a later addition and a rollback", func(t *testing.T, l *lab) {
		type priced struct {
			SKU          string
			Count, Cents int
		}
		must(release[basket[item[string]]](l, 0).Put(l.ctx, "k", stored))
		m, next := release[basket[oldItem]](l, 1), release[basket[priced]](l, 2)
		editAndAppend := func(v *basket[oldItem]) {
			v.Items[len(v.Items)-1].Count++
			v.Items = append(v.Items, oldItem{strings.Repeat("x", len(v.Items)), 1})
		}
		check(update(l, m, editAndAppend))
		check(update(l, next, func(v *basket[priced]) { v.Items[2].Cents = 5 }))
		l.expectRejected(update(l, m, editAndAppend), "Cents") // it has not removed this field
	})
}

type (
	withName     struct{ Name string }
	withPassword struct{ Name, Password string }
	withHash     struct{ Name, Hash string }
)

// releaseWithPassword declares withName first, so that withHash is accepted as another extension of that type.
func releaseWithPassword(l *lab) *collections.Map[string, withPassword] {
	release[withName](l, 0)
	return release[withPassword](l, 0)
}

func exportOf[V any](l *lab, m *collections.Map[string, V]) string {
	check(m.Strong(l.ctx))
	var text bytes.Buffer
	check(m.Export(l.ctx, &text))
	return text.String()
}

func TestReplacedField(t *testing.T) {
	simulate(t, "", func(t *testing.T, l *lab) {
		old := releaseWithPassword(l)
		must(old.Put(l.ctx, "k", withPassword{"Ann", "secret"}))
		m := release[withHash](l, 1)
		must(m.Put(l.ctx, "k", withHash{"Ann", "2bb8"}))
		script := release[collections.JSON](l, 2)
		expect(l, script, `{"Hash":"2bb8","Password":"secret","Name":"Ann"}`)
		expect(l, old, withPassword{"Ann", "secret"})
		for _, text := range []string{exportOf(l, old), exportOf(l, m), exportOf(l, script)} {
			if !containsAll(text, "secret", "2bb8") {
				t.Errorf("an export lacks the field of one program: %s", text)
			}
		}
		l.expectRejected(second(m.Import(l.ctx, strings.NewReader(exportOf(l, m)))), "Password")

		// This is the manual's way to erase the field.
		must(old.Put(l.ctx, "not rewritten", withPassword{"Bob", "secret"}))
		for key := range old.Keys() {
			must(old.Update(l.ctx, key, func(u withPassword, exists bool) (withPassword, bool) {
				u.Password = ""
				return u, exists
			}))
		}
		if text := exportOf(l, script); strings.Contains(text, "secret") || !containsAll(text, "2bb8", "Bob") {
			t.Errorf("after the erasure, a script exports %s", text)
		}
		expect(l, script, `{"Hash":"2bb8","Password":"","Name":"Ann"}`)
		must(m.Import(l.ctx, strings.NewReader(exportOf(l, script))))
	})
}

func TestFieldAfterRollback(t *testing.T) {
	simulate(t, "", func(t *testing.T, l *lab) {
		old := releaseWithPassword(l)
		must(old.Put(l.ctx, "k", withPassword{"Ann", "first"}))
		next := release[withHash](l, 1)
		must(next.Put(l.ctx, "k", withHash{"Ann", "2bb8"}))
		check(next.Close())
		must(old.Put(l.ctx, "k", withPassword{"Ann", "second"}))
		c := must(collections.NewMapClient[string, collections.JSON](l.Node(2), "m"))
		if got, _, err := c.Get(l.ctx, "k"); err != nil || !containsAll(string(got), "second") {
			t.Errorf("a script reads %s, %v", got, err)
		}
	})
}

func TestFieldsOfProgramsSideBySide(t *testing.T) {
	type withZone struct{ Name, Password, Zone string }
	simulate(t, "", func(t *testing.T, l *lab) {
		must(releaseWithPassword(l).Put(l.ctx, "k", withPassword{"Ann", "secret"}))
		must(release[withHash](l, 1).Put(l.ctx, "k", withHash{"Ann", "2bb8"}))
		check(update(l, release[withZone](l, 0), func(v *withZone) { v.Zone = "north" }))
		script := release[collections.JSON](l, 2)
		if got, _ := script.Get("k"); !containsAll(string(got), "secret", "2bb8", "north") {
			t.Errorf("a script reads %s", got)
		}
	})
}

func TestJSONClientWritesBack(t *testing.T) {
	type client = collections.MapClient[string, collections.JSON]
	rename := func(v collections.JSON) collections.JSON {
		return collections.JSON(strings.Replace(string(v), "Ann", "Anne", 1))
	}
	writes := map[string]func(*lab, *client, collections.JSON) error{
		"Put": func(l *lab, c *client, v collections.JSON) error { return second(c.Put(l.ctx, "k", v)) },
		"CompareAndSwap": func(l *lab, c *client, v collections.JSON) error {
			seen, _, _ := c.Get(l.ctx, "k")
			return second(c.CompareAndSwap(l.ctx, "k", seen, v))
		},
		"Update": func(l *lab, c *client, v collections.JSON) error {
			return second(c.Update(l.ctx, "k", func(collections.JSON, bool) (collections.JSON, bool) { return v, true }))
		},
		"Tx": func(l *lab, _ *client, v collections.JSON) error {
			return second(release[collections.JSON](l, 2).Tx(l.ctx, func(tx *collections.Tx[string, collections.JSON]) error {
				tx.Put("k", v)
				return nil
			}))
		},
	}
	read := func(l *lab, c *client) collections.JSON {
		v, _, err := c.Get(l.ctx, "k")
		check(err)
		return v
	}
	for name, write := range writes {
		simulate(t, name+" with a removed field", func(t *testing.T, l *lab) {
			old := releaseWithPassword(l)
			must(old.Put(l.ctx, "k", withPassword{"Ann", "secret"}))
			next := release[withHash](l, 1)
			c := must(collections.NewMapClient[string, collections.JSON](l.Node(2), "m"))
			l.expectRejected(write(l, c, `{"Name":"Ann","Password":"changed"}`), "Password")
			check(write(l, c, rename(read(l, c))))
			check(write(l, c, `{"Name":"Anne","Password":"secret","Hash":"2bb8"}`))
			l.expectRejected(write(l, c, `{"Name":"Anne","Password":"","Hash":"2bb8"}`), "Password")
			expect(l, old, withPassword{"Anne", "secret"})
			expect(l, next, withHash{"Anne", "2bb8"})
		})
		simulate(t, name+" with a later field", func(t *testing.T, l *lab) {
			old := releaseWithPassword(l)
			c := must(collections.NewMapClient[string, collections.JSON](l.Node(2), "m"))
			must(c.Put(l.ctx, "k", `{"Name":"Ann","Password":"secret"}`)) // from now on, the client writes this type
			next := release[withHash](l, 1)
			must(next.Put(l.ctx, "k", withHash{"Ann", "2bb8"}))
			check(write(l, c, rename(read(l, c))))
			expect(l, old, withPassword{"Anne", "secret"})
			expect(l, next, withHash{"Anne", "2bb8"})
		})
	}
	simulate(t, "with a later field and without a removed one", func(t *testing.T, l *lab) {
		type withZone struct{ Name, Hash, Zone string }
		old := releaseWithPassword(l)
		must(old.Put(l.ctx, "k", withPassword{"Ann", "secret"}))
		release[withHash](l, 1)
		c := must(collections.NewMapClient[string, collections.JSON](l.Node(2), "m"))
		must(c.Put(l.ctx, "k", `{"Name":"Ann","Hash":"2bb8"}`))
		must(release[withZone](l, 1).Put(l.ctx, "k", withZone{"Ann", "2bb8", "north"}))
		read(l, c)
		must(c.Put(l.ctx, "k", `{"Name":"Anne","Hash":"2bb8","Zone":"north"}`))
		expect(l, old, withPassword{"Anne", "secret"})
	})
	simulate(t, "after another program's change", func(t *testing.T, l *lab) {
		old := releaseWithPassword(l)
		must(old.Put(l.ctx, "k", withPassword{"Ann", "secret"}))
		release[withHash](l, 1)
		c, keyed := must(collections.NewMapClient[string, collections.JSON](l.Node(2), "m")), collections.WithIdempotencyKey(l.ctx, "rename")
		anne := rename(read(l, c))
		must(c.Put(keyed, "k", anne))
		must(old.Put(l.ctx, "k", withPassword{"Anne", "changed"}))
		if !must(c.Put(keyed, "k", anne)).Duplicate || must(c.CompareAndSwap(l.ctx, "k", anne, rename(anne))).OK {
			t.Error("the repetition is no duplicate, or the condition ignores the changed field")
		}
		expect(l, old, withPassword{"Anne", "changed"})
	})
	simulate(t, "list", func(t *testing.T, l *lab) {
		must(must(collections.NewVec[withName](l.Node(0), "v")).Clear(l.ctx)) // see releaseWithPassword
		old := must(collections.NewVec[withPassword](l.Node(0), "v"))
		must(old.PushBack(l.ctx, withPassword{"Ann", "secret"}))
		must(must(collections.NewVec[withHash](l.Node(1), "v")).PushBack(l.ctx, withHash{}))
		c := must(collections.NewVecClient[collections.JSON](l.Node(2), "v"))
		const anne, ann = `{"Name":"Anne","Password":"secret"}`, `{"Name":"Ann","Password":"secret"}`
		must(c.Set(l.ctx, 0, anne))
		if !must(c.CompareAndSwap(l.ctx, 0, anne, ann)).OK {
			t.Error("CompareAndSwap fails with the value that was written")
		}
		check(old.Strong(l.ctx))
		if got, _ := old.Get(0); got != (withPassword{"Ann", "secret"}) {
			t.Errorf("the list has %v", got)
		}
	})
}

func TestJSONHandleCopiesEntry(t *testing.T) {
	type writer interface {
		Put(context.Context, string, collections.JSON, ...collections.PutOption) (collections.Outcome[collections.JSON], error)
	}
	for name, open := range map[string]func(*lab) writer{
		"replica": func(l *lab) writer { return release[collections.JSON](l, 2) },
		"client":  func(l *lab) writer { return must(collections.NewMapClient[string, collections.JSON](l.Node(2), "m")) },
	} {
		simulate(t, name, func(t *testing.T, l *lab) {
			old := releaseWithPassword(l)
			must(old.Put(l.ctx, "other", withPassword{"Bob", "his own"}))
			next, script := release[withHash](l, 1), open(l)
			const ann = `{"Hash":"2bb8","Password":"secret","Name":"Ann"}`
			for _, ctx := range []context.Context{l.ctx, collections.WithIdempotencyKey(l.ctx, "copy")} {
				must(old.Delete(l.ctx, "k"))
				must(script.Put(ctx, "k", ann))
				expect(l, old, withPassword{"Ann", "secret"})
				expect(l, next, withHash{"Ann", "2bb8"})
				if got := must(script.Put(ctx, "k", ann)).Duplicate; got != (ctx != l.ctx) {
					t.Errorf("the repetition has Duplicate = %v", got)
				}
			}
			l.expectRejected(second(script.Put(l.ctx, "other", ann)), "Password")
			l.expectRejected(second(script.Put(l.ctx, "new", `{"Name":"Ann","Pasword":"secret"}`)), "Pasword")
		})
	}
	simulate(t, "a transaction fails", func(t *testing.T, l *lab) {
		const ann = `{"Name":"Ann","Password":"secret"}`
		must(releaseWithPassword(l).Put(l.ctx, "k", withPassword{"Ann", "secret"}))
		must(release[withHash](l, 1).Put(l.ctx, "k", withHash{"Ann", "2bb8"}))
		l.expectRejected(second(release[collections.JSON](l, 2).Tx(l.ctx, func(tx *collections.Tx[string, collections.JSON]) error {
			tx.Put("new", ann)
			return nil
		})), "Password")
	})
}

// phase is an enumeration whose decoder rejects the values above maxPhase, as an earlier release would.
type phase byte

var (
	maxPhase        atomic.Int32 // the replicas decode while the test changes it
	errUnknownPhase = errors.New("unknown phase")
)

func (p phase) MarshalBinary() ([]byte, error) { return []byte{byte(p)}, nil }

func (p *phase) UnmarshalBinary(b []byte) error {
	if len(b) != 1 || int32(b[0]) > maxPhase.Load() {
		return errUnknownPhase
	}
	*p = phase(b[0])
	return nil
}

func TestUndecodableEntryIsNotAbsent(t *testing.T) {
	type account struct {
		Phase phase
		Cents int
	}
	simulate(t, "", func(t *testing.T, l *lab) {
		maxPhase.Store(3)
		m, list := release[account](l, 0), must(collections.NewVec[account](l.Node(0), "v"))
		must(m.Put(l.ctx, "k", account{3, 500}))
		must(list.PushBack(l.ctx, account{3, 500}))
		maxPhase.Store(2)
		l.expectRejected(update(l, m, func(a *account) { a.Cents++ }), errUnknownPhase.Error(), collections.ErrTypeMismatch.Error())
		l.expectRejected(second(m.Tx(l.ctx, func(tx *collections.Tx[string, account]) error {
			a, _ := tx.Get("k")
			tx.Put("k", account{Cents: a.Cents + 1})
			return nil
		})), errUnknownPhase.Error(), collections.ErrTypeMismatch.Error())
		l.expectRejected(second(list.Tx(l.ctx, func(ctx context.Context, tx *collections.Vec[account]) error {
			a, _ := tx.Get(0)
			return second(tx.Set(ctx, 0, account{Cents: a.Cents + 1}))
		})), errUnknownPhase.Error(), collections.ErrTypeMismatch.Error())
		maxPhase.Store(3)
		expect(l, m, account{3, 500})

		maxPhase.Store(2)
		must(m.Tx(l.ctx, func(tx *collections.Tx[string, account]) error { // this write does not depend on the entry
			tx.Put("k", account{2, 500})
			return nil
		}))
	})
}
