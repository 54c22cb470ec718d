package wire

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"strings"
	"testing"

	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
)

// The head of a payload takes four bytes if its type is in the list. A self-describing payload can be decoded with any
// list.
func TestPayloadHeadIdentifiesType(t *testing.T) {
	t.Parallel()
	list := Types("").Add("{A u8}").Add("{A u8, B u8}")
	if list.Last() != "{A u8, B u8}" || !list.Has("{A u8}") || list.Has("{B u8}") || !list.valid() {
		t.Fatalf("%q", list)
	}
	for _, x := range []struct {
		written string
		head    int
	}{{"{A u8}", 4}, {"{A u8, B u8}", 4}, {"{B u8}", 4 + 1 + 6}} {
		head := list.Head(x.written)
		if len(head) != x.head {
			t.Errorf("%s has a head of %d bytes", x.written, len(head))
		}
		payload := append(head, 1, 2, 3)
		for in, p := range map[Types][]byte{list: payload, "": list.SelfDescribing(payload), Types("").Add("other"): list.SelfDescribing(payload)} {
			head, commands := CutHead(p)
			if got, ok := in.TypeOf(head); !ok || got != x.written || !bytes.Equal(commands, []byte{1, 2, 3}) {
				t.Errorf("%s decoded as %q, %v with %v", x.written, got, ok, commands)
			}
		}
	}
	if _, ok := Types("").Add("other").TypeOf(list.Head("{A u8}")); ok {
		t.Error("a list has a type that was not added")
	}
	for _, p := range []string{"", "abc", "\x00\x00\x00\x00", "\x00\x00\x00\x00\x05abcd", "\x00\x00\x00\x00\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff"} {
		if head, _ := CutHead([]byte(p)); head != nil {
			t.Errorf("%q has the head %q", p, head)
		}
	}
}

// A list drops its oldest types to stay within its limits.
func TestTypesAreBounded(t *testing.T) {
	t.Parallel()
	var list Types
	for i := range 3 * MaxTypes {
		list = list.Add(fmt.Sprint("type ", i))
		p := Policy{Expect: 1, MaxVoters: 1, Merge: MergeResolve, Revision: 3, Types: list}
		if back, rest, err := DecodePolicy(AppendPolicy(nil, &p)); err != nil || back != p || len(rest) > 0 || !p.Valid() {
			t.Fatalf("%+v decoded as %+v, %v", p, back, err)
		}
	}
	if list.Has("type 0") || !list.Has(fmt.Sprint("type ", 2*MaxTypes)) || list.Last() != fmt.Sprint("type ", 3*MaxTypes-1) {
		t.Errorf("%q", list)
	}
	long := strings.Repeat("x", MaxTypesSize/2)
	list = list.Add(long).Add(long + "y")
	if !list.valid() || list.Last() != long+"y" {
		t.Error("the list is too large")
	}
	for _, bad := range []Types{"\x05abc", "\xff", Types(strings.Repeat("\x01a", MaxTypes+1))} {
		if p := (Policy{Expect: 1, MaxVoters: 1, Types: bad}); p.Valid() {
			t.Errorf("%q is valid", bad)
		}
	}
}

// FuzzTypes uses arbitrary bytes as a list of types, a payload and a type description.
func FuzzTypes(f *testing.F) {
	list := Types("").Add("{A u8}").Add("{A u8, B u8}")
	f.Add([]byte(list), append(list.Head("{A u8}"), 1, 2), "{B u8}")
	f.Add([]byte(list), append(list.Head("{B u8}"), 1, 2), "{A u8}")
	f.Add([]byte("\x05abc"), []byte{0, 0, 0, 0, 0xff, 0xff}, "")
	f.Fuzz(func(t *testing.T, encoded, payload []byte, description string) {
		var list Types
		c := wirefmt.From(append(binary.AppendUvarint(nil, uint64(len(encoded))), encoded...))
		types(&c, &list)
		if c.Err() != nil {
			return
		}
		if list != Types(encoded) || c.Remaining() > 0 || list != "" && !list.Has(list.Last()) {
			t.Fatalf("%q decoded as %q, with current type %q", encoded, list, list.Last())
		}
		head, commands := CutHead(payload)
		if head == nil {
			if commands != nil {
				t.Fatalf("%q has the commands %q and no head", payload, commands)
			}
		} else if written, ok := list.TypeOf(head); ok {
			whole, left := CutHead(list.SelfDescribing(payload))
			if got, ok := Types("").TypeOf(whole); list != "" && (!ok || got != written || !bytes.Equal(left, commands)) {
				t.Fatalf("%q with %q: type %q, %v; self-describing type %q", payload, list, written, ok, got)
			}
		}
		if len(description) > MaxTypesSize/2 {
			return
		}
		next := list.Add(description)
		if head, _ := CutHead(next.Head(description)); !next.valid() || next.Last() != description || len(head) != markSize {
			t.Fatalf("%q.Add(%q) = %q", list, description, next)
		}
	})
}
