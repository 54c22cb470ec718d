package codec

import (
	"net/netip"
	"testing"

	"pgregory.net/rapid"
)

// These types form two mutually recursive unions.
type (
	term  interface{ isTerm() }
	order interface{ isOrder() }

	literal int64
	both    struct{ Left, Right term }
	group   struct{ Orders []order }
	note    struct{ Text string }
	assign  struct {
		Name  string
		Value term
	}
)

func (literal) isTerm() {}
func (both) isTerm()    {}
func (group) isTerm()   {}
func (note) isTerm()    {}
func (assign) isOrder() {}
func (note) isOrder()   {}

func terms(cases ...Case[term]) Option          { return WithUnion(cases...) }
func orders(cases ...Case[order]) Option        { return WithUnion(cases...) }
func describeType[T any](opts ...Option) string { return MustUntyped(UntypedFor[T](opts...)).String() }

func TestExtends(t *testing.T) {
	t.Parallel()
	plain := terms(Member[term, literal](0), Member[term, both](1))
	first := []Option{terms(Member[term, literal](0), Member[term, both](1), Member[term, group](7)), orders(Member[order, assign](0))}
	second := []Option{
		terms(Member[term, note](3), Member[term, literal](0), Member[term, both](1), Member[term, group](7)),
		orders(Member[order, assign](0), Member[order, note](1)),
	}
	type record struct{ A int }
	type longer struct{ A, B int }
	type renamed struct{ B int }
	type wrapped struct{ A term }
	for _, c := range []struct {
		name        string
		now, before string
		want        bool
	}{
		{"equal", describeType[record](), describeType[record](), true},
		{"added field", describeType[longer](), describeType[record](), false},
		{"removed field", describeType[record](), describeType[longer](), false},
		{"renamed field", describeType[renamed](), describeType[record](), false},
		{"another type", describeType[struct{ A uint }](), describeType[record](), false},
		{"a scalar", describeType[int](), describeType[string](), false},
		{"longer arrays", describeType[[3]int](), describeType[[2]int](), false},
		{"slice instead of array", describeType[[]int](), describeType[[2]int](), false},
		{"other keys", describeType[map[string]int](), describeType[map[int]int](), false},
		{"other binary methods", describeType[netip.Addr](), describeType[netip.Prefix](), false},
		{"added member", describeType[term](terms(Member[term, literal](0), Member[term, both](1), Member[term, note](2))), describeType[term](plain), true},
		{"removed member", describeType[term](plain), describeType[term](terms(Member[term, literal](0), Member[term, both](1), Member[term, note](2))), false},
		{"another tag", describeType[term](terms(Member[term, literal](2), Member[term, both](1))), describeType[term](plain), false},
		{"another payload", describeType[term](terms(Member[term, note](0), Member[term, both](1))), describeType[term](plain), false},
		{"inserted member", describeType[term](second...), describeType[term](first...), true},
		{"inserted member, reversed", describeType[term](first...), describeType[term](second...), false},
		{"within a map of lists", describeType[map[netip.Addr][]*[2]order](second...), describeType[map[netip.Addr][]*[2]order](first...), true},
		{"within a struct", describeType[wrapped](second...), describeType[wrapped](first...), true},
		{"within a struct, reversed", describeType[wrapped](first...), describeType[wrapped](second...), false},
		{"one of two unions", describeType[order](second...), describeType[order](first...), true},
		{"unrelated union", describeType[order](second...), describeType[term](first...), false},
		{"empty description", describeType[record](), "", false},
		{"invalid descriptions", "a text", "another text", false},
	} {
		if c.now == "" || Extends(c.now, c.before) != c.want {
			t.Errorf("%s: %q extends %q: %v", c.name, c.now, c.before, !c.want)
		}
	}
}

// A codec has a description only if its fingerprint is the digest of its String.
func TestDescription(t *testing.T) {
	t.Parallel()
	type record struct{ A int }
	if got := Description(Must(For[record]())); got != "{A i64}" {
		t.Errorf("described as %q", got)
	}
	if got := Description(Must(For[netip.Addr]())); got != "binary(netip.Addr)" {
		t.Errorf("described as %q", got)
	}
	if got := Description(Must(CBOR[record]())) + Description(Raw[[]byte]()) + Description[struct{ A int }](foreign{}); got != "" {
		t.Errorf("described as %q", got)
	}
}

type foreign struct{ Codec[struct{ A int }] }

func (foreign) Fingerprint() [32]byte { return [32]byte{1} }
func (foreign) String() string        { return "{A i64}" }

// The description of any type can be parsed, and does not extend an unrelated type.
func TestEveryDescriptionParses(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		p, q := drawProgram(t), drawProgram(t)
		a, err := parse(p.description)
		if err != nil {
			t.Fatalf("%s: %v", p.description, err)
		}
		b, err := parse(p.description)
		if err != nil || !a.extends(b, map[[2]*shape]bool{}) {
			t.Fatalf("%s does not extend itself", p.description)
		}
		if Extends(p.description, q.description) != (p.description == q.description) {
			t.Fatalf("%s extends %s", p.description, q.description)
		}
	})
}

// Descriptions are read from disk, so they may be corrupt.
func FuzzExtends(f *testing.F) {
	f.Add("<0 {}, 1 f64, 2 {Side u32, Name string}, 3 {From {X i32, Y i32}, To #4}, 4 []#0>", "<0 {}, 4 []#0>")
	f.Add("{Name string, Children []#0, Index map[string]#0, Parent ?#0}", "?#0")
	f.Add("[2][]map[time]binary(a.B[func()])", "{a #99999999999999999999}")
	f.Add("[[[[[[", "map[")
	f.Fuzz(func(t *testing.T, now, before string) {
		if Extends(now, before) && Extends(before, now) && now != before {
			a, errA := parse(now)
			b, errB := parse(before)
			if errA != nil || errB != nil || a.kind != b.kind {
				t.Fatalf("%q and %q extend each other", now, before)
			}
		}
	})
}
