package codec_test

import (
	"errors"
	"strings"
	"sync"
	"testing"

	"github.com/mosaik-go/mosaik/codec"
)

// expr and stmt are mutually recursive unions.
type (
	expr interface{ expr() }
	stmt interface{ stmt() }

	number int64
	sum    struct{ Left, Right expr }
	block  struct {
		Steps []stmt
		Last  expr
	}
	let struct {
		Name  string
		Value expr
	}
	print struct{ Values map[string]expr }
)

func (number) expr() {}
func (*sum) expr()   {}
func (block) expr()  {}
func (let) stmt()    {}
func (print) stmt()  {}

func language() []codec.Option {
	return []codec.Option{
		codec.WithUnion(codec.Member[expr, number](0), codec.Member[expr, *sum](1), codec.Member[expr, block](7)),
		codec.WithUnion(codec.Member[stmt, let](0), codec.Member[stmt, print](1000)),
	}
}

func TestUnions(t *testing.T) {
	t.Parallel()
	var program expr = block{
		Steps: []stmt{
			let{"x", &sum{number(1), &sum{number(2), number(3)}}},
			print{map[string]expr{"a": number(1), "b": block{Last: number(-1)}}},
		},
		Last: number(5),
	}
	roundTrip(t, program, language()...)
	roundTrip[stmt](t, let{"y", number(0)}, language()...)
	roundTrip(t, []expr{number(1)}, language()...)
	roundTrip(t, new(expr(number(1))), language()...) // an optional expr
	roundTrip(t, (*expr)(nil), language()...)
}

// Union is equivalent to For with WithUnion.
func TestUnionEqualsForWithUnion(t *testing.T) {
	t.Parallel()
	short, err := codec.Union(shapeBuilder()...)
	if err != nil {
		t.Fatal(err)
	}
	long := codec.Must(codec.For[shape](codec.WithUnion(shapeBuilder()...)))
	if short.Name() != long.Name() || short.Fingerprint() != long.Fingerprint() {
		t.Errorf("%v and %v", short, long)
	}
	var v shape = group{circle(1), &square{2, "x"}}
	raw, err := short.Append(nil, &v)
	var back shape
	if err == nil {
		err = long.Decode(raw, &back)
	}
	if err != nil || !same(back, v) {
		t.Errorf("%v, %v", back, err)
	}
}

func TestRejectedUnions(t *testing.T) {
	t.Parallel()
	checkRejected[shape](t, "has no members", codec.WithUnion[shape]())
	checkRejected[shape](t, "does not implement it", codec.WithUnion(codec.Member[shape, int](0)))
	checkRejected[shape](t, "codec_test.square does not implement it", codec.WithUnion(codec.Member[shape, square](0)))
	checkRejected[shape](t, "does not implement it", codec.WithUnion(codec.Member[shape, shape](0)))
	checkRejected[shape](t, "was not created by Member", codec.WithUnion(codec.Case[shape]{}))
	checkRejected[shape](t, "same tag 1", codec.WithUnion(codec.Member[shape, circle](1), codec.Member[shape, nothing](1)))
	checkRejected[shape](t, "two tags, 1 and 2", codec.WithUnion(codec.Member[shape, circle](1), codec.Member[shape, circle](2)))
	checkRejected[int](t, "needs an interface type, not int", codec.WithUnion(codec.Member[int, int](0)))
	checkRejected[shape](t, "given twice", codec.WithUnion(shapeBuilder()...), codec.WithUnion(shapeBuilder()...))
	checkRejected[expr](t, ".(codec_test.block).Steps[]: interface codec_test.stmt has no encoding", language()[0])
	checkRejected[any](t, ".(chan int): chan int has no encoding", codec.WithUnion(codec.Member[any, chan int](0)))
}

// A non-pointer member is copied into the interface, so a later Decode does not overwrite it.
func TestUnionValuesAreCopies(t *testing.T) {
	t.Parallel()
	c, err := codec.Union(codec.Member[any, benchSet](0), codec.Member[any, []string](1))
	if err != nil {
		t.Fatal(err)
	}
	encode := func(v any) []byte {
		raw, err := c.Append(nil, &v)
		if err != nil {
			t.Fatal(err)
		}
		return raw
	}
	var a, b any
	if err := errors.Join(c.Decode(encode(benchSet{"a", []byte("1")}), &a), c.Decode(encode(benchSet{"b", nil}), &b)); err != nil {
		t.Fatal(err)
	}
	if !same(a, benchSet{"a", []byte("1")}) || !same(b, benchSet{"b", nil}) {
		t.Errorf("decoded %v and %v", a, b)
	}
}

// A codec is safe for concurrent use, including its pooled scratch space.
func TestConcurrentUse(t *testing.T) {
	t.Parallel()
	c := codec.Must(codec.For[mixed](codec.WithUnion(shapeBuilder()...)))
	var wg sync.WaitGroup
	for g := range 8 {
		wg.Go(func() {
			v := mixedValue()
			v.Everything.L = strings.Repeat("x", g)
			v.Sets[v.Everything.L] = map[uint16]struct{}{uint16(g): {}}
			for range 200 {
				raw, err := c.Append(nil, &v)
				var back mixed
				if err == nil {
					err = c.Decode(raw, &back)
				}
				if err != nil || !same(back, v) {
					t.Errorf("%+v decoded as %+v, %v", v, back, err)
					return
				}
			}
		})
	}
	wg.Wait()
}
