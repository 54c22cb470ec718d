package codec

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"
	_ "time/tzdata"

	"pgregory.net/rapid"

	"github.com/mosaik-go/mosaik/internal/base/stateform"
)

// nullByte is like uuid.NullUUID: it cannot decode its zero value. Nor can it decode the number 13.
type nullByte struct {
	n     byte
	valid bool
}

const undecodable = 13

func (b nullByte) MarshalBinary() ([]byte, error) {
	if !b.valid {
		return nil, nil
	}
	return []byte{b.n}, nil
}

func (b *nullByte) UnmarshalBinary(src []byte) error {
	if len(src) != 1 || src[0] == undecodable {
		return errors.New("invalid nullByte")
	}
	*b = nullByte{src[0], true}
	return nil
}

// counted has a registered codec.
type counted struct{ n byte }

func init() {
	Register[counted]("byte", func(c *counted) ([]byte, error) { return []byte{c.n}, nil },
		func(src []byte, c *counted) error { c.n = src[0]; return nil })
}

// vertex and edge let generated values have cycles.
type vertex struct {
	Label string
	Next  *vertex
	Named map[string]*vertex
	Edge  edge
}

type edge interface{ isEdge() }

type weight struct {
	Value int8
	To    *vertex
}

func (*vertex) isEdge() {}
func (weight) isEdge()  {}

var (
	edges     = WithUnion(Member[edge, *vertex](0), Member[edge, weight](300))
	edgeType  = reflect.TypeFor[edge]()
	berlin, _ = time.LoadLocation("Europe/Berlin")
	zones     = []*time.Location{time.UTC, time.Local, berlin, time.FixedZone("CET", 3600), time.FixedZone("", -9000)}
)

// drawStateType draws a struct in which some types occur in several places.
func drawStateType(t *rapid.T) reflect.Type {
	known := []reflect.Type{
		drawType(t, 2, false), timeType, edgeType, reflect.TypeFor[nullByte](), reflect.TypeFor[counted](), reflect.TypeFor[*vertex](),
	}
	var fields []reflect.StructField
	for i := range rapid.IntRange(1, 6).Draw(t, "fields") {
		part := rapid.SampledFrom(known).Draw(t, "part")
		part = rapid.SampledFrom([]reflect.Type{
			part, reflect.PointerTo(part), reflect.SliceOf(part), reflect.MapOf(reflect.TypeFor[string](), part), reflect.ArrayOf(2, part),
			reflect.StructOf([]reflect.StructField{{Name: "B", Type: part}, {Name: "A", Type: reflect.TypeFor[int8]()}}),
		}).Draw(t, "container")
		known = append(known, part, part)
		fields = append(fields, reflect.StructField{Name: fmt.Sprint("F", 9-i), Type: part})
	}
	return reflect.StructOf(fields)
}

// stateDrawer draws values whose pointers may be equal, and may point to fields and elements.
type stateDrawer struct {
	*rapid.T
	pointers    map[reflect.Type][]reflect.Value
	budget      int // of further pointers
	undecodable bool
	inCopy      bool // the value is drawn for a map or an interface, which will copy it
}

func (d *stateDrawer) drawIn(inCopy bool, v reflect.Value) {
	defer func(was bool) { d.inCopy = was }(d.inCopy)
	d.inCopy = inCopy
	d.draw(v)
}

func (d *stateDrawer) upTo(n int) int { return rapid.IntRange(0, n).Draw(d.T, "choice") }

func (d *stateDrawer) draw(v reflect.Value) {
	if pointer := v.Addr(); !d.inCopy {
		d.pointers[pointer.Type()] = append(d.pointers[pointer.Type()], pointer)
	}
	switch t := v.Type(); {
	case d.upTo(5) == 5: // zero
	case t == timeType:
		v.Set(reflect.ValueOf(standardValues[t](d.T).(time.Time).In(zones[d.upTo(len(zones)-1)])))
	case t == reflect.TypeFor[nullByte]():
		b := nullByte{byte(d.upTo(40)), true}
		d.undecodable = d.undecodable || b.n == undecodable
		v.Set(reflect.ValueOf(b))
	case t == reflect.TypeFor[counted]():
		v.Set(reflect.ValueOf(counted{byte(d.upTo(2))}))
	case t == edgeType:
		member := reflect.New([]reflect.Type{reflect.TypeFor[*vertex](), reflect.TypeFor[weight]()}[d.upTo(1)]).Elem()
		d.drawIn(true, member)
		v.Set(member)
	case standardValues[t] != nil:
		drawValue(d.T, v)
	case t.Kind() == reflect.String:
		v.SetString([]string{"a", "é", "é"[:1], "\x00\xff"}[d.upTo(3)])
	case t.Kind() == reflect.Pointer:
		if known := d.pointers[t]; len(known) > 0 && (d.budget == 0 || d.upTo(2) == 2) {
			v.Set(known[d.upTo(len(known)-1)])
			return
		}
		d.budget = max(d.budget-1, 0)
		v.Set(reflect.New(t.Elem()))
		d.drawIn(false, v.Elem())
	case t.Kind() == reflect.Map:
		v.Set(reflect.MakeMap(t))
		for range d.upTo(3) {
			key, value := reflect.New(t.Key()).Elem(), reflect.New(t.Elem()).Elem()
			d.drawIn(true, key)
			if !v.MapIndex(key).IsValid() {
				d.drawIn(true, value)
				v.SetMapIndex(key, value)
			}
		}
	case t.Kind() == reflect.Slice:
		n := d.upTo(3)
		v.Set(reflect.MakeSlice(t, n, n+d.upTo(1)))
		isBytes := t.Elem().Kind() == reflect.Uint8 || t.Elem().Kind() == reflect.Int8
		for i := range n {
			d.drawIn(isBytes, v.Index(i))
		}
	case t.Kind() == reflect.Array:
		for i := range v.Len() {
			d.draw(v.Index(i))
		}
	case t.Kind() == reflect.Struct:
		for _, f := range v.Fields() {
			d.draw(f)
		}
	default:
		drawValue(d.T, v)
	}
}

// drawState returns a pointer to a state, and whether a part of it cannot be decoded.
func drawState(t *rapid.T, typ reflect.Type) (reflect.Value, bool) {
	d, v := stateDrawer{T: t, pointers: map[reflect.Type][]reflect.Value{}, budget: 12}, reflect.New(typ)
	d.draw(v.Elem())
	return v, d.undecodable
}

// stateText formats all that a program can observe of a state, except whether slices and maps are nil or empty. Unless exact is
// set, it omits zones and sharing, and follows at most 4 pointers in a row.
type stateText struct {
	strings.Builder
	exact   bool
	numbers map[any]int
}

func textOf(pointer reflect.Value, exact bool) string {
	s := stateText{exact: exact, numbers: map[any]int{}}
	s.write(pointer.Elem(), 4)
	return s.String()
}

func (s *stateText) write(v reflect.Value, depth int) {
	s.WriteString("(")
	defer s.WriteString(")")
	if s.exact && v.CanAddr() && v.Type().Size() > 0 {
		at := [2]any{v.Type(), v.Addr().UnsafePointer()}
		if n, ok := s.numbers[at]; ok {
			fmt.Fprint(s, "#", n)
			return
		}
		s.numbers[at] = len(s.numbers)
	}
	switch t := v.Type(); {
	case t == timeType && s.exact:
		at := v.Interface().(time.Time)
		fmt.Fprint(s, at, at.AddDate(0, 6, 0), at.Location(), at.Location() == time.Local)
	case t == timeType:
		fmt.Fprint(s, v.Interface().(time.Time).UTC())
	case t == reflect.TypeFor[netip.Prefix](): // all invalid prefixes have one text
		fmt.Fprint(s, v.Interface().(netip.Prefix).Addr(), v.Interface())
	case standardValues[t] != nil:
		copied := reflect.New(t)
		copied.Elem().Set(v)
		fmt.Fprint(s, copied.Interface())
	case t.Kind() == reflect.Interface && !v.IsNil():
		fmt.Fprint(s, v.Elem().Type())
		s.write(v.Elem(), depth)
	case t.Kind() == reflect.Pointer && !v.IsNil():
		if depth > 0 || s.exact {
			s.write(v.Elem(), depth-1)
		}
	case t.Kind() == reflect.Map:
		keys := map[string]reflect.Value{}
		for key := range v.Seq() {
			var text stateText
			text.write(key, 0)
			keys[text.String()] = key
		}
		for _, key := range slices.Sorted(maps.Keys(keys)) {
			s.WriteString(key)
			s.write(v.MapIndex(keys[key]), depth)
		}
	case t.Kind() == reflect.Slice || t.Kind() == reflect.Array:
		for i := range v.Len() {
			s.write(v.Index(i), depth)
		}
	case t.Kind() == reflect.Struct:
		for _, f := range v.Fields() {
			s.write(f, depth)
		}
	case v.CanFloat() && v.Float() == 0: // as a map key, -0 becomes 0
	default:
		fmt.Fprintf(s, "%#v", v)
	}
}

func untypedState(t *rapid.T, pointer reflect.Value) *State {
	s, err := stateOf(pointer.Type().Elem(), pointer.UnsafePointer(), []Option{edges})
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func saveAs(t *rapid.T, pointer reflect.Value, form stateform.Form) ([]byte, error) {
	var out bytes.Buffer
	frozen, err := untypedState(t, pointer).Freeze()
	if err == nil {
		_, err = frozen.WriteTo(&stateform.Writer{Writer: &out, Form: form})
	}
	return out.Bytes(), err
}

func restoreNew(t *rapid.T, typ reflect.Type, saved []byte) reflect.Value {
	v := reflect.New(typ)
	if err := untypedState(t, v).Restore(bytes.NewReader(saved)); err != nil {
		t.Fatalf("%q: %v", saved, err)
	}
	return v
}

// A snapshot restores to an equal state that saves to the same bytes, or fails before anything is written.
func TestSnapshotRestoresOrFails(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		typ := drawStateType(t)
		state, mustFail := drawState(t, typ)
		saved, err := saveAs(t, state, stateform.Exact)
		if mustFail != errors.Is(err, ErrValue) || mustFail && len(saved) > 0 {
			t.Fatalf("%s: got %q, %v", textOf(state, true), saved, err)
		}
		if mustFail {
			return
		}
		restored := restoreNew(t, typ, saved)
		if got, want := textOf(restored, true), textOf(state, true); got != want {
			t.Fatalf("got\n%s\nwant\n%s", got, want)
		}
		if again, err := saveAs(t, restored, stateform.Exact); !bytes.Equal(again, saved) {
			t.Fatalf("saved\n%q\nand then\n%q, %v", saved, again, err)
		}
		// Damage must not cause a panic.
		saved[rapid.IntRange(0, len(saved)-1).Draw(t, "offset")] = rapid.Byte().Draw(t, "damage")
		if !bytes.Contains(saved, []byte("counted")) { // its decoder trusts the input
			_ = untypedState(t, reflect.New(typ)).Restore(bytes.NewReader(saved))
		}
	})
}

// unshare gives some pointers of v a separate copy, and changes the zones of times.
func unshare(t *rapid.T, v reflect.Value, depth int) {
	switch typ := v.Type(); {
	case typ == timeType:
		v.Set(reflect.ValueOf(v.Interface().(time.Time).In(rapid.SampledFrom(zones).Draw(t, "zone"))))
	case !v.CanSet() || standardValues[typ] != nil || depth == 0:
	case typ.Kind() == reflect.Pointer && !v.IsNil() && rapid.Bool().Draw(t, "copy"):
		copied := reflect.New(typ.Elem())
		copied.Elem().Set(v.Elem())
		unshare(t, copied.Elem(), depth-1)
		v.Set(copied)
	case typ.Kind() == reflect.Slice || typ.Kind() == reflect.Array:
		for i := range v.Len() {
			unshare(t, v.Index(i), depth-1)
		}
	case typ.Kind() == reflect.Struct:
		for _, f := range v.Fields() {
			unshare(t, f, depth)
		}
	}
}

// The forms that members compare do not depend on sharing and zones, but on all else.
func TestComparedForms(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		typ := drawStateType(t)
		state, mustFail := drawState(t, typ)
		other, _ := drawState(t, typ)
		digest, err := saveAs(t, state, stateform.Digest)
		if mustFail != (err != nil) {
			t.Fatalf("%s: got %v", textOf(state, true), err)
		}
		otherDigest, _ := saveAs(t, other, stateform.Digest)
		if !mustFail && textOf(state, false) != textOf(other, false) && bytes.Equal(digest, otherDigest) {
			t.Fatalf("equal digests for\n%s\n%s", textOf(state, true), textOf(other, true))
		}
		portable, err := saveAs(t, state, stateform.Portable)
		if err == nil && (!bytes.HasPrefix(portable, []byte(treeFormat)) || textOf(restoreNew(t, typ, portable), false) != textOf(state, false)) {
			t.Fatalf("the portable form of %s is %q", textOf(state, true), portable)
		}
		unshare(t, state.Elem(), 4)
		for form, want := range map[stateform.Form][]byte{stateform.Digest: digest, stateform.Portable: portable} {
			if got, _ := saveAs(t, state, form); !bytes.Equal(got, want) {
				t.Fatalf("form %d: got %q, want %q", form, got, want)
			}
		}
	})
}

// Large maps are sorted by another method than small ones.
func TestSortOfLargeMap(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		prefix := rapid.SliceOfN(rapid.Byte(), 0, 20).Draw(t, "prefix")
		tails := rapid.SliceOfN(rapid.SliceOfN(rapid.ByteMax(1), 0, 12), minRankedEntries, 2*minRankedEntries).Draw(t, "tails")
		var buf []byte
		var entries []mapEntry
		for _, tail := range tails {
			start := len(buf)
			buf = append(append(buf, prefix...), tail...)
			entries = append(entries, mapEntry{key: start, value: len(buf)})
		}
		sortEntries(buf, entries)
		if !slices.IsSortedFunc(entries, func(a, b mapEntry) int { return compareKeys(buf, a, b) }) {
			t.Fatal("the entries are not sorted")
		}
	})
}
