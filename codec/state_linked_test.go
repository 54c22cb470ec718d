package codec_test

import (
	"bytes"
	"errors"
	"io"
	"reflect"
	"runtime"
	"strconv"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/structpb"

	"github.com/mosaik-go/mosaik/codec"
	"github.com/mosaik-go/mosaik/internal/base/stateform"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

func saveIn[T any](form stateform.Form, v *T, opts ...codec.Option) (string, error) {
	var out strings.Builder
	s, err := codec.StateOf(v, opts...)
	if err != nil {
		return "", err
	}
	frozen, err := s.Freeze()
	if err == nil {
		_, err = frozen.WriteTo(&stateform.Writer{Writer: &out, Form: form})
	}
	return out.String(), err
}

func digestOf[T any](t *testing.T, v *T) string {
	t.Helper()
	digest, err := saveIn(stateform.Digest, v)
	if err != nil {
		t.Fatal(err)
	}
	return digest
}

// restored saves a state, and restores it as another type.
func restored[To, From any](t *testing.T, from *From, opts ...codec.Option) *To {
	t.Helper()
	to := new(To)
	if err := restore(save(t, from, opts...), to, opts...); err != nil {
		t.Fatal(err)
	}
	return to
}

type listNode struct {
	N          int
	Prev, Next *listNode
}

// Stored snapshots have this format.
func TestLinkedStateFormat(t *testing.T) {
	type state struct {
		Head, Unused *listNode
		Due          time.Time
		Keys         map[string]*listNode
	}
	node := &listNode{N: 1}
	node.Next = node
	want := "mosaik state 2\n\x37{Head ?{N i64, Next #1}, Due time, Keys map[string]?#2}" +
		"\x01\x00\x01X\x78\x00\x00" + "\x0b\x04\x02\x80\x80\x80\x80\x04\x01\x01\xff\x04" + "\x02\x02\x04"
	v := state{Head: node, Due: time.Unix(1, 0).In(time.FixedZone("X", 60)), Keys: map[string]*listNode{"\xff": node}}
	if got := string(save(t, &v)); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestLongListInState(t *testing.T) {
	length := tier.Pick(100_000, 100_000, 5_000_000)
	head := new(listNode) // the variable is part of the cycle
	last := head
	for i := 1; i < length; i++ {
		last.Next = &listNode{N: i, Prev: last}
		last = last.Next
	}
	got := restored[listNode](t, head)
	if digestOf(t, got) != digestOf(t, head) {
		t.Error("the digests differ")
	}
	n := 1
	for at := got; at.Next != nil && at.Next.Prev == at && at.Next.N == n; at = at.Next {
		n++
	}
	if n != length {
		t.Errorf("the list is intact up to %d of %d", n, length)
	}
	last.Prev.N, last.N = last.N, last.Prev.N
	if digestOf(t, got) == digestOf(t, head) {
		t.Error("the digest ignores the order at the end of the list")
	}
}

type mapTrie map[byte]mapTrie

func TestNestingWithoutPointers(t *testing.T) {
	chain := func(levels int) *mapTrie {
		trie := mapTrie{}
		for range levels - 1 {
			trie = mapTrie{'a': trie, 'b': nil}
		}
		return &trie
	}
	for _, levels := range []int{codec.MaxDepth, codec.MaxDepth + 1, 1 << 16} {
		n := 1
		for at := *restored[mapTrie](t, chain(levels)); len(at) > 0; at = at['a'] {
			n++
		}
		if n != levels {
			t.Errorf("got %d levels, want %d", n, levels)
		}
	}
	_, err := saveIn(stateform.Exact, chain(1<<16+1))
	checkErrorText(t, err, codec.ErrValue, "nested deeper than 65536; link the levels with pointers")
	endless := mapTrie{}
	endless['a'] = endless
	_, err = saveIn(stateform.Exact, &endless)
	checkErrorText(t, err, codec.ErrValue, "contains itself")
}

func TestPointersIntoObjectsAndSlices(t *testing.T) {
	type list struct{ Len, Sentinel listNode }
	type book struct{ Orders []listNode }
	type state struct {
		Best  *listNode // precedes its container
		List  *list
		Books map[string]book
	}
	orders := make([]listNode, 2, 5)
	v := state{Best: &orders[1], List: new(list), Books: map[string]book{"a": {make([]listNode, 3)}, "b": {orders}, "c": {orders}}}
	v.List.Sentinel.Next, v.Best.N, v.Best.Prev = &v.List.Sentinel, 7, &v.List.Len
	got := restored[state](t, &v)
	b, c := got.Books["b"].Orders, got.Books["c"].Orders
	if got.List.Sentinel.Next != &got.List.Sentinel || got.Best != &b[1] || got.Best != &c[1] || got.Best.Prev != &got.List.Len {
		t.Errorf("got %+v", got)
	}
	if cap(b) != 5 || !reflect.DeepEqual(*got, v) || !bytes.Equal(save(t, got), save(t, &v)) {
		t.Errorf("got %+v with the capacity %d", got, cap(b))
	}

	type wider struct {
		Note       string
		Next, Prev *wider
		N          int64
	}
	next := restored[struct {
		Books map[string]struct{ Added, Orders []wider }
		List  *struct{ Sentinel, Added, Len wider }
		Best  *wider
	}](t, &v)
	if next.Best != &next.Books["b"].Orders[1] || next.Best.N != 7 || next.Best.Prev != &next.List.Len {
		t.Errorf("another version of the type has %+v", next)
	}
}

// Only the element leads to the object that has its slice.
func TestPointerToChildOfUnlistedParent(t *testing.T) {
	type family struct {
		Parent   *family
		Children []family
	}
	parent := &family{Children: make([]family, 1)}
	child := &parent.Children[0]
	child.Parent = parent
	if got := *restored[*family](t, &child); got.Parent == nil || got != &got.Parent.Children[0] {
		t.Errorf("got %+v", got)
	}
}

// Stored snapshots have this format.
func TestFormatOfHomes(t *testing.T) {
	type state struct {
		Last *int
		All  []int
	}
	v := state{All: append(make([]int, 0, 5), 1, 2)}
	v.Last = &v.All[1]
	want := "mosaik state 2\n\x16{Last ?i64, All []i64}\x00" + "\x05\x01\x02\x021." + "\x04\x00\x01\x02\x03" + "\x04\x04\x02\x02\x04" + "\x01\x04"
	if got := string(save(t, &v)); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestPointersIntoTheVariable(t *testing.T) {
	type side struct {
		Len      int
		Sentinel listNode
	}
	type state struct {
		Root  listNode
		Sides [2]side
		Best  *int
	}
	v := state{Sides: [2]side{1: {Len: 3}}}
	v.Best = &v.Sides[1].Len
	if got := restored[state](t, &v); got.Best != &got.Sides[1].Len || *got.Best != 3 {
		t.Errorf("got %+v", got)
	}
	checkErrorText(t, restore(save(t, &v), new(struct {
		Sides [2]*side
		Best  *int
	})), codec.ErrLoss, "pointer to the field Sides.1.Len")
	v.Root.Next = &listNode{N: 1, Prev: &v.Root}
	v.Sides[1].Sentinel.Next = &v.Sides[1].Sentinel
	got := restored[state](t, &v)
	if got.Root.Next.Prev != &got.Root || got.Sides[1].Sentinel.Next != &got.Sides[1].Sentinel || !bytes.Equal(save(t, got), save(t, &v)) {
		t.Errorf("got %+v", got)
	}
}

// Another version of the type reads shared objects, and has the same digest.
func TestLinkedStateAcrossVersions(t *testing.T) {
	type order struct {
		Open    int8
		Removed picky
	}
	type wider struct {
		Note string
		Open int64
	}
	type before struct {
		ByID          map[uint8]*order
		Queue, Frozen []*order
	}
	o := &order{Open: -5}
	old := before{map[uint8]*order{200: o}, []*order{o, nil}, []*order{o}}
	next := restored[struct {
		Frozen []*struct{ Open int }
		Queue  []*wider
		ByID   map[int]*wider
		Added  *time.Time
	}](t, &old)
	if next.ByID[200] != next.Queue[0] || next.Queue[0].Open != -5 || next.Frozen[0].Open != -5 || digestOf(t, next) != digestOf(t, &old) {
		t.Errorf("got %+v", next)
	}
	values := restored[struct {
		ByID          map[int]wider
		Queue, Frozen []wider
	}](t, &old)
	if values.ByID[200].Open != -5 || !reflect.DeepEqual(values.Queue, []wider{{Open: -5}, {}}) {
		t.Errorf("got %+v", values)
	}
	next.Queue[0].Note = "x"
	checkErrorText(t, restore(save(t, next), new(before)), codec.ErrLoss, "Note")
}

// A version that adds an interface writes what the version before it writes.
func TestUnusedInterfaceInState(t *testing.T) {
	type state struct {
		N       int
		Pending benchCommand
	}
	got := save(t, &state{N: 1}, codec.WithUnion(codec.Member[benchCommand, benchSet](0)))
	if want := save(t, &struct{ N int }{1}); !bytes.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestUnknownZoneKeepsOffset(t *testing.T) {
	berlin, err := time.LoadLocation("Europe/Berlin")
	if err != nil {
		t.Fatal(err)
	}
	want := []time.Time{time.Date(2027, time.January, 1, 0, 0, 0, 0, berlin), time.Date(2027, time.July, 1, 0, 0, 0, 0, berlin)}
	var got []time.Time
	err = restore(bytes.ReplaceAll(save(t, &want), []byte("Berlin"), []byte("Nobody")), &got)
	if err != nil || got[0].String() != want[0].String() || got[1].String() != want[1].String() {
		t.Errorf("got %v, %v", got, err)
	}
}

// optionalID is like uuid.NullUUID. It also cannot decode the ID "bad".
type optionalID struct{ id string }

func (o optionalID) MarshalBinary() ([]byte, error) { return []byte(o.id), nil }

func (o *optionalID) UnmarshalBinary(src []byte) error {
	if len(src) == 0 || string(src) == "bad" {
		return errors.New("invalid ID")
	}
	o.id = string(src)
	return nil
}

type ticket struct{ Assignee optionalID }

func TestUndecodablePartsOfState(t *testing.T) {
	// v0.15 has written this, and could not read it.
	stored := "mosaik state 1\n\x2a[]{Assignee binary(codec_test.optionalID)}\x02\x01a\x00"
	var got []ticket
	if err := restore([]byte(stored), &got); err != nil || !reflect.DeepEqual(got, []ticket{{optionalID{"a"}}, {}}) {
		t.Errorf("got %v, %v", got, err)
	}
	type state struct {
		Tickets map[int]ticket
		A, B    *ticket
	}
	bad := ticket{optionalID{"bad"}}
	for want, v := range map[string]*state{
		"Tickets[].Assignee: codec_test.optionalID cannot decode its own output: invalid ID": {Tickets: map[int]ticket{1: bad}},
		" A.Assignee: ":                   {A: &bad},
		"(*codec_test.ticket).Assignee: ": {A: &bad, B: &bad},
	} {
		_, err := saveIn(stateform.Exact, v)
		checkErrorText(t, err, codec.ErrValue, want)
	}
}

// wipedSecret has a registered decoder that erases its input.
type wipedSecret struct{ text string }

func init() {
	marshal := func(w *wipedSecret) ([]byte, error) { return []byte(w.text), nil }
	codec.Register[wipedSecret]("wiping", marshal, func(src []byte, w *wipedSecret) error {
		w.text = string(src)
		clear(src)
		return nil
	})
}

// A snapshot decodes each opaque part as a check, which must not change the bytes that it saves.
func TestDecoderCannotChangeSnapshot(t *testing.T) {
	saved, err := saveIn(stateform.Exact, &[]wipedSecret{{"secret"}})
	if err != nil || !strings.HasSuffix(saved, "secret") {
		t.Errorf("got %q, %v", saved, err)
	}
}

func TestDeepMessageInState(t *testing.T) {
	deep := new(structpb.Struct)
	for range 100 {
		deep = &structpb.Struct{Fields: map[string]*structpb.Value{"a": structpb.NewStructValue(deep)}}
	}
	if got := restored[*structpb.Struct](t, &deep); !proto.Equal(*got, deep) {
		t.Errorf("got %v", *got)
	}
}

func TestStateWithoutPortableForm(t *testing.T) {
	_, err := saveIn(stateform.Portable, &map[string]int{"\xff": 1})
	checkErrorText(t, err, codec.ErrValue, "upgrade or remove the members")
}

// Each level doubles the number of paths.
func TestManyPathsToAnObject(t *testing.T) {
	root := new(listNode)
	for range 30 {
		root = &listNode{Prev: root, Next: root}
	}
	if got := restored[listNode](t, root); got.Prev != got.Next || digestOf(t, got) != digestOf(t, root) {
		t.Errorf("got %+v", got)
	}
}

func TestFreezeAllocatesLittle(t *testing.T) {
	state := map[string]int64{}
	for i := range 50_000 {
		state["user-"+strconv.Itoa(i)] = int64(i)
	}
	s, _ := codec.StateOf(&state)
	for _, maxRatio := range []float64{4.5, 1.2} { // the second call knows the size
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		frozen, _ := s.Freeze()
		runtime.ReadMemStats(&after)
		size, _ := frozen.WriteTo(io.Discard)
		if ratio := float64(after.TotalAlloc-before.TotalAlloc) / float64(size); ratio > maxRatio {
			t.Errorf("Freeze allocates %.1f times the size of the snapshot, want at most %.1f", ratio, maxRatio)
		}
	}
}

// A struct and its first field have one address.
func TestObjectsAtOneAddress(t *testing.T) {
	type state struct {
		Node  *listNode
		N, M  *int
		Again *listNode
	}
	node := &listNode{N: 4}
	if got := restored[state](t, &state{node, &node.N, &node.N, node}); got.Node != got.Again || got.N != got.M || got.N != &got.Node.N {
		t.Errorf("got %+v", got)
	}
}

// boxed is a generic type with binary methods.
type boxed[T any] struct{ optionalID }

func (b boxed[T]) MarshalBinary() ([]byte, error)    { return b.optionalID.MarshalBinary() }
func (b *boxed[T]) UnmarshalBinary(src []byte) error { return b.optionalID.UnmarshalBinary(src) }

func mayDiffer[T any](v T) bool {
	s, _ := codec.StateOf(&v)
	frozen, _ := s.Freeze()
	request := &stateform.Writer{Writer: io.Discard}
	_, _ = frozen.WriteTo(request)
	return request.MayDiffer
}

// Members compare their snapshots unless correct ones can differ.
func TestSnapshotsThatMayDiffer(t *testing.T) {
	got := []bool{mayDiffer([]string{"a"}), mayDiffer(boxed[int]{}),
		mayDiffer([]string{"\xff"}), mayDiffer([]*int{}), mayDiffer(time.Time{}), mayDiffer(boxed[ticket]{})}
	if want := []bool{false, false, true, true, true, true}; !reflect.DeepEqual(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
	if digestOf(t, &boxed[ticket]{optionalID{"a"}}) != digestOf(t, &boxed[listNode]{optionalID{"a"}}) {
		t.Error("the digest depends on the name of a type argument")
	}
}
