package codec_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"math/big"
	"reflect"
	"strconv"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/mosaik-go/mosaik/codec"
)

// fataler is a test or a property.
type fataler interface {
	Helper()
	Fatal(...any)
}

func save[T any](t fataler, v *T, opts ...codec.Option) []byte {
	t.Helper()
	s, err := codec.StateOf(v, opts...)
	if err != nil {
		t.Fatal(err)
	}
	var out bytes.Buffer
	frozen, err := s.Freeze()
	if err == nil {
		_, err = frozen.WriteTo(&out)
	}
	if err != nil {
		t.Fatal(err)
	}
	return out.Bytes()
}

func restore[T any](saved []byte, v *T, opts ...codec.Option) error {
	s, err := codec.StateOf(v, opts...)
	if err != nil {
		return err
	}
	return s.Restore(bytes.NewReader(saved))
}

type ledgerV1 struct {
	Height   uint32
	Accounts map[uint16]accountV1
	Blocks   [][]accountV1
	Tree     *treeV1
}

type accountV1 struct {
	Name    string
	Balance int8
	Limit   *uint8
}

type treeV1 struct {
	N     int16
	Left  *treeV1
	Right []*treeV1
}

// ledgerV2 has each change that leaves the bytes of a saved state alone.
type ledgerV2 struct {
	Tree   *treeV2
	Blocks [][]accountV2
	Owners map[int64]accountV2 `mosaik:"Accounts"`
	Height int64
	Fees   map[string]accountV2
	Blob   [1 << 17]byte
}

type accountV2 struct {
	Limit   *uint64
	Balance int64
	Name    string
	Opened  time.Time
	Kind    picky
	Debt    big.Int
	Payload payload
}

type treeV2 struct {
	Note  string
	Up    *treeV2
	Right []*treeV2
	Left  *treeV2
	N     int
}

func drawTree(t *rapid.T, depth int) *treeV1 {
	if depth == 0 || rapid.Bool().Draw(t, "nil") {
		return nil
	}
	tree := &treeV1{N: rapid.Int16Range(-1, 1).Draw(t, "n"), Left: drawTree(t, depth-1)}
	for range rapid.IntRange(0, 2).Draw(t, "children") {
		tree.Right = append(tree.Right, drawTree(t, depth-1))
	}
	return tree
}

// A state survives an upgrade and a rollback, and both versions save the same bytes.
func TestStateAcrossVersions(t *testing.T) {
	account := rapid.OneOf(rapid.Just(accountV1{}), rapid.Make[accountV1]())
	exact := codec.Must(codec.For[ledgerV1]())
	rapid.Check(t, func(rt *rapid.T) {
		v1 := ledgerV1{rapid.Uint32().Draw(rt, "height"), rapid.MapOfN(rapid.Uint16(), account, 0, 3).Draw(rt, "accounts"),
			rapid.SliceOfN(rapid.SliceOfN(account, 0, 2), 0, 2).Draw(rt, "blocks"), drawTree(rt, 3)}
		saved := save(rt, &v1)
		v2, back := ledgerV2{Height: 99, Tree: &treeV2{}}, ledgerV1{Height: 99}
		if err := errors.Join(restore(saved, &v2), restore(saved, &back)); err != nil {
			rt.Fatal(err)
		}
		if again := save(rt, &v2); !bytes.Equal(again, saved) {
			rt.Fatalf("version 1 saves\n%q\nand version 2\n%q", saved, again)
		}
		if !bytes.Equal(mustEncode(t, exact, back), mustEncode(t, exact, v1)) {
			rt.Fatalf("got %+v, want %+v", back, v1)
		}
	})
}

func TestUnusedFieldThatRecurses(t *testing.T) {
	type flat struct{ Price, FilledAt int }
	type linked struct {
		Price, FilledAt int
		Parent          *linked
	}
	before := save(t, &struct{ Open, Done []flat }{[]flat{{Price: 1}}, []flat{{2, 3}}})
	after := save(t, &struct{ Open, Done []linked }{[]linked{{Price: 1}}, []linked{{2, 3, nil}}})
	if !bytes.Equal(before, after) {
		t.Errorf("version 1 saves\n%q\nand version 2\n%q", before, after)
	}
}

// Stored snapshots have this format.
func TestStateFormat(t *testing.T) {
	state := ledgerV1{Height: 3, Accounts: map[uint16]accountV1{7: {Name: "a", Balance: -1}}, Tree: &treeV1{N: 1}}
	want := "mosaik state 1\n\x48{Accounts map[u64]{Balance i64, Name string}, Height u64, Tree ?{N u64}}\x01\x07\x01\x01a\x03\x01\x01"
	if got := string(save(t, &state)); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestStateWithUnions(t *testing.T) {
	set := codec.Member[benchCommand, benchSet](0)
	before, after := codec.WithUnion(set), codec.WithUnion(set, codec.Member[benchCommand, benchDelete](1))
	for _, state := range [][]benchCommand{nil, {benchSet{}}} {
		var got []benchCommand
		saved := save(t, &state, after)
		if err := restore(saved, &got, before); err != nil || !reflect.DeepEqual(got, state) || !bytes.Equal(saved, save(t, &state, before)) {
			t.Errorf("%q is restored as %v, %v", saved, got, err)
		}
	}
	err := restore(save(t, &[]benchCommand{benchSet{}, benchDelete{}}, after), new([]benchCommand), before)
	checkErrorText(t, err, codec.ErrLoss, "union member")
}

func TestRestoreDropsNothing(t *testing.T) {
	for want, state := range map[string]*ledgerV2{
		"data in Tree.Note":  {Tree: &treeV2{Note: "x", N: 1}},
		"overflows uint32":   {Height: -1},
		"data in Fees":       {Height: 1, Fees: map[string]accountV2{"": {}}},
		"data in Blocks[][]": {Blocks: [][]accountV2{{{Name: "a", Kind: picky{1}}}}},
	} {
		checkErrorText(t, restore(save(t, state), new(ledgerV1)), codec.ErrLoss, want)
	}
	saved := save(t, &ledgerV1{Height: 300})
	for _, damaged := range [][]byte{nil, []byte(`{"Height":1}`), saved[:20], saved[:len(saved)-1], append(saved, 0)} {
		checkErrorText(t, restore(damaged, new(ledgerV1)), codec.ErrMalformed, "")
	}
}

// Apply may assign to each map that was not nil when the state was saved.
func TestRestoredMaps(t *testing.T) {
	type inner struct{ Set map[int]bool }
	type state struct {
		Top     map[int]bool
		Nested  map[int]map[int]bool
		Structs map[int]inner
		List    []*inner
		Logger  string `mosaik:"-"`
	}
	empty := map[int]bool{}
	want := state{empty, map[int]map[int]bool{1: empty}, map[int]inner{1: {empty}}, []*inner{{empty}, nil}, "kept"}
	got := state{Top: map[int]bool{1: true}, Logger: "kept"}
	if err := restore(save(t, &want), &got); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %#v, %v", got, err)
	}
}

// A field that is encoded like zero is omitted, but is restored as if it had been decoded.
func TestRestoredOpaqueZero(t *testing.T) {
	type state struct {
		N      int
		Refund lazy
	}
	var got state
	saved := save(t, &state{1, lazy{new(byte)}})
	if err := restore(saved, &got); err != nil || got.Refund.digits == nil || !bytes.Equal(saved, save(t, &struct{ N int }{1})) {
		t.Errorf("%q is restored as %+v, %v", saved, got, err)
	}
}

func TestUnusedFieldInKey(t *testing.T) {
	type key struct{ B, A int }
	want, got := map[key]int{{A: 1}: 1, {A: 2}: 2}, map[key]int(nil)
	saved := save(t, &want)
	if err := restore(saved, &got); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %v, %v", got, err)
	}
	if old := save(t, &map[struct{ A int }]int{{1}: 1, {2}: 2}); !bytes.Equal(old, saved) {
		t.Errorf("got %q and %q", old, saved)
	}
}

func TestRestoreStateFromBeforeRegister(t *testing.T) {
	want, got := []payload{{[]int{1}}}, []payload(nil)
	if err := restore(save(t, &want, codec.Unregistered[payload]()), &got); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %v, %v", got, err)
	}
}

func TestFrozenStateIgnoresLaterChanges(t *testing.T) {
	state := map[string]int{"a": 1}
	want := save(t, &state)
	s, _ := codec.StateOf(&state)
	frozen, err := s.Freeze()
	state["a"]++
	for range 2 {
		var got bytes.Buffer
		if _, writeErr := frozen.WriteTo(&got); errors.Join(err, writeErr) != nil || !bytes.Equal(got.Bytes(), want) {
			t.Errorf("got %q, %v, %v", &got, err, writeErr)
		}
	}
}

// BenchmarkState saves and restores a state of 100 MB. "freeze" is the part of saving during which the state must not change.
func BenchmarkState(b *testing.B) {
	type order struct {
		Owner, Memo  string
		Price, Count int64
	}
	state, memo := map[uint64]order{}, strings.Repeat("x", 80)
	for i := range 1_000_000 {
		state[uint64(i)] = order{"owner" + strconv.Itoa(i), memo, int64(i), 1}
	}
	var restored map[uint64]order
	run := func(name string, do func() error) {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				restored = nil
				if err := do(); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
	s, _ := codec.StateOf(&state)
	c := codec.Must(codec.For[map[uint64]order]())
	saved, encoded := save(b, &state), mustEncode(b, c, state)
	text, _ := json.Marshal(state)
	readAll := func(data []byte) []byte { all, _ := io.ReadAll(bytes.NewReader(data)); return all }

	run("freeze/StateOf", func() error { _, err := s.Freeze(); return err })
	run("save/StateOf", func() error {
		frozen, err := s.Freeze()
		if err == nil {
			_, err = frozen.WriteTo(io.Discard)
		}
		return err
	})
	run("save/For", func() error { _, err := c.Append(nil, &state); return err })
	run("save/JSON", func() error { _, err := json.Marshal(state); return err })
	run("restore/StateOf", func() error { return restore(saved, &restored) })
	run("restore/For", func() error { return c.Decode(readAll(encoded), &restored) })
	run("restore/JSON", func() error { return json.Unmarshal(readAll(text), &restored) })
}
