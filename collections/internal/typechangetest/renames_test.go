package typechangetest

import (
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/codec"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/testnet"
)

type (
	withCents struct {
		Owner string
		Cents int
	}
	withBoth struct {
		Owner          string
		Cents, Balance int
	}
	withBalance struct {
		Owner   string
		Balance int
	}
)

func TestRenamedField(t *testing.T) {
	advice := []string{"Balance", `mosaik:"Cents"`, "one release"}
	for name, node := range map[string]int{"on the same node": 0, "on another node": 1} {
		simulate(t, name, func(t *testing.T, net *testnet.Sim) {
			ctx, old := t.Context(), open[withCents](net, 0)
			must(old.Put(ctx, "k", withCents{"ann", 500}))
			m, client := open[withBalance](net, node), must(collections.NewMapClient[string, withBalance](net.Node(2), "m"))
			add := func(a withBalance, _ bool) (withBalance, bool) { a.Balance += 10; return a, true }
			err := second(m.Put(ctx, "k", withBalance{})) // a new replica has no schema yet
			expectMismatch(t, "Put", err, advice...)
			if !errors.Is(err, collections.ErrNotApplied) {
				t.Errorf("Put returns %v, want ErrNotApplied", err)
			}
			expectMismatch(t, "Update", second(m.Update(ctx, "k", add)), advice...)
			expectMismatch(t, "Strong", m.Strong(ctx), advice...)
			expectMismatch(t, "Online", m.When().Online(ctx), advice...)
			_, _, err = client.Get(ctx, "k")
			expectMismatch(t, "a client's Get", err, advice...)
			expectMismatch(t, "a client's Update", second(client.Update(ctx, "k", add)), advice...)
			expectMismatch(t, "a client's Declare", client.Declare(ctx), advice...)
			for c := range m.Watch(ctx, 0) {
				t.Fatalf("Watch yields %v", c)
			}
			if got, ok := m.Get("k"); ok {
				t.Errorf("Get returns %v", got)
			}
			for _, got := range m.All() {
				t.Errorf("All yields %v", got)
			}
			time.Sleep(time.Minute) // the handle must not declare its type in the background
			if got, types := read(t, old), old.Status().Values; got.Cents != 500 || len(types) != 1 {
				t.Errorf("the map has %v and the types %q", got, types)
			}
			must(open[withBoth](net, 0).Put(ctx, "k2", withBoth{Balance: 7})) // this release permits the type
			if got := read(t, m); got.Owner != "ann" {
				t.Errorf("the permitted type reads %v", got)
			}
		})
	}
	simulate(t, "Once", func(t *testing.T, net *testnet.Sim) {
		must(must(collections.NewOnce[withCents](net.Node(0), "o")).Store(t.Context(), withCents{"ann", 500}))
		expectMismatch(t, "Wait", second(must(collections.NewOnce[withBalance](net.Node(1), "o")).Wait(t.Context())), advice...)
	})
	simulate(t, "log", func(t *testing.T, net *testnet.Sim) {
		must(must(collections.NewLog[withCents](net.Node(0), "l")).Append(t.Context(), withCents{"ann", 500}))
		var err error
		for _, err = range must(collections.NewLog[withBalance](net.Node(1), "l")).Read(t.Context(), collections.Oldest(), collections.Next()) {
			break
		}
		expectMismatch(t, "Read", err, advice...)
	})
}

func TestFieldReplacedInTwoReleases(t *testing.T) {
	simulate(t, "", func(t *testing.T, net *testnet.Sim) {
		ctx, first := t.Context(), open[withCents](net, 0)
		must(first.Put(ctx, "k", withCents{"ann", 500}))
		check(open[withCents](net, 1).Strong(ctx))
		check(open[withCents](net, 2).Strong(ctx))
		time.Sleep(time.Minute) // until all members vote
		net.Isolate(2)
		time.Sleep(5 * time.Second)
		must(open[withBoth](net, 1).Update(ctx, "k", func(a withBoth, _ bool) (withBoth, bool) {
			return withBoth{Owner: a.Owner, Balance: a.Cents}, true
		}))

		time.AfterFunc(time.Second, net.Heal)
		last := open[withBalance](net, 2) // its replica lacks the second type
		out, err := last.Update(ctx, "k", func(a withBalance, _ bool) (withBalance, bool) { a.Balance += 10; return a, true })
		if err != nil || out.Value.Balance != 510 {
			t.Errorf("got %v, %v", out.Value, err)
		}
	})
}

func TestImportDropsNoData(t *testing.T) {
	simulate(t, "", func(t *testing.T, net *testnet.Sim) {
		ctx, source := t.Context(), open[withBoth](net, 0)
		target := must(collections.NewMap[string, withBalance](net.Node(0), "copy"))
		export := func(v withBoth) string {
			var text strings.Builder
			must(source.Put(ctx, "k", v))
			check(source.Export(ctx, &text))
			return text.String()
		}
		_, err := target.Import(ctx, strings.NewReader(export(withBoth{"ann", 555, 1})))
		expectMismatch(t, "Import", err, "line 2", "Cents", "remove the field")
		if !errors.Is(err, collections.ErrNotApplied) || target.Len() != 0 {
			t.Errorf("Import returns %v, and adds %d entries", err, target.Len())
		}
		erased := export(withBoth{"ann", 0, 1})
		must(target.Import(ctx, strings.NewReader(erased)))
		if got := read(t, target); got != (withBalance{"ann", 1}) {
			t.Errorf("got %v", got)
		}

		withNil := strings.NewReplacer("Balance i64", "Balance ?i64", `"Balance":1`, `"Balance":null`).Replace(erased)
		must(target.Import(ctx, strings.NewReader(withNil)))
		if got := read(t, target); got != (withBalance{"ann", 0}) {
			t.Errorf("for a nil pointer, got %v", got)
		}
	})
}

// field is a field of a generated struct. Its value identifies it across renames.
type field struct {
	name  string
	value int
}

// version is a generated struct type.
type version []field

func (v version) row() replica.RowType {
	var fields []string
	for _, f := range v {
		fields = append(fields, f.name+" i64")
	}
	return replica.RowType{Value: replica.TypeString("postcard/1", "{"+strings.Join(fields, ", ")+"}")}
}

func (v version) has(f field) bool {
	return slices.ContainsFunc(v, func(other field) bool { return other.value == f.value })
}

// readAs writes a value of type v, and reads it as another type.
func (v version) readAs(reader version) (got map[string]int) {
	value := make(map[string]int)
	for _, f := range v {
		value[f.name] = f.value
	}
	from, to := v.row().Value, reader.row().Value
	stored := must(must(codec.JSON(replica.SplitType(from))).Append(nil, new(json.RawMessage(must(json.Marshal(value))))))
	var text json.RawMessage
	check(must(codec.JSON(replica.SplitType(to))).Decode([]byte(must(replica.ConvertValue(from, string(stored), to))), &text))
	check(json.Unmarshal(text, &got))
	return got
}

// Each release changes an earlier version at random. It is rejected, or reads the right values from all versions. Only the fields that
// all versions have are renamed, because the renaming of another one equals an addition to a version that lacks it.
func TestRandomTypeChanges(t *testing.T) {
	var accepted, rejected int
	for seed := range uint64(100) {
		r, count := rand.New(rand.NewPCG(seed, 0)), 0
		fresh := func() field { count++; return field{fmt.Sprint("F", count), count} }
		key := fresh() // versions without a common field are incompatible
		store, versions := replica.New(replica.KindTable), []version{{key, fresh(), fresh(), fresh()}}
		declare := func(v version) {
			cmd := replica.Command{Do: store.Schema().Declaration(v.row(), 0, true)}
			if res := store.Apply(replica.LogPosition{Version: store.Applied().Version + 1, Time: 1}, &cmd); res.Problem != replica.None {
				t.Fatalf("seed %d: the declaration of %v has the problem %d", seed, v, res.Problem)
			}
		}
		declare(versions[0])
		for range 6 {
			next := slices.Clone(versions[r.IntN(len(versions))])
			var adds, removes bool
			for range 1 + r.IntN(2) {
				i := r.IntN(len(next))
				inAll := !slices.ContainsFunc(versions, func(v version) bool { return !v.has(next[i]) })
				switch change := r.IntN(4); {
				case change == 0 || next[i] == key:
					next, adds = append(next, fresh()), true
				case change == 1:
					next, removes = slices.Delete(next, i, i+1), true
				case change == 2 && inAll:
					next[i].name, adds, removes = fresh().name, true, true
				default:
					slices.Reverse(next)
				}
			}
			if err := store.Schema().CheckRenames(next.row()); err != nil {
				if !adds || !removes {
					t.Fatalf("seed %d: %v is rejected after %v: %v", seed, next, versions, err)
				}
				rejected++
				continue
			}
			declare(next)
			versions, accepted = append(versions, next), accepted+1
			for _, writer := range versions {
				got := writer.readAs(next)
				for _, f := range next {
					if writer.has(f) && got[f.name] != f.value {
						t.Fatalf("seed %d: %v reads %v from %v", seed, next, got, writer)
					}
				}
			}
		}
	}
	if accepted < 100 || rejected < 50 {
		t.Errorf("%d changes were accepted, and %d were rejected", accepted, rejected)
	}
}

// Earlier releases have declared such types.
func TestDeclaredTypeMayRename(t *testing.T) {
	old, renamed := version{{"Owner", 1}, {"Cents", 2}}, version{{"Owner", 1}, {"Balance", 2}}
	store := replica.New(replica.KindTable)
	store.Apply(replica.LogPosition{Version: 1, Time: 1}, &replica.Command{Do: []replica.Op{replica.DeclareOp(old.row(), 0), replica.DeclareOp(renamed.row(), 0)}})
	if s := store.Schema(); len(s.Types) != 2 || s.CheckRenames(old.row()) != nil || s.CheckRenames(renamed.row()) != nil {
		t.Errorf("one of the types is rejected; the schema has %q", s.Types)
	}
}
