package replica

import (
	"errors"
	"math"

	"github.com/mosaik-go/mosaik/codec"
)

// adders maps the TypeString of each number type to a function that adds two encoded numbers. An empty string counts as
// zero.
var adders = make(map[string]func(a, b string) (string, Problem))

func init() {
	adding[uint8]()
	adding[uint16]()
	adding[uint32]()
	adding[uint64]()
	adding[int8]()
	adding[int16]()
	adding[int32]()
	adding[int64]()
	adding[float32]()
	adding[float64]()
}

type number interface {
	uint8 | uint16 | uint32 | uint64 | int8 | int16 | int32 | int64 | float32 | float64
}

func adding[N number]() {
	c := codec.Must(codec.For[N]())
	decode := func(text string, n *N) error {
		if text == "" {
			return nil
		}
		return c.Decode([]byte(text), n)
	}
	adders[TypeText(c.Name(), codec.Description(c))] = func(a, b string) (string, Problem) {
		var x, y N
		if errors.Join(decode(a, &x), decode(b, &y)) != nil {
			return "", NotNumbers
		}
		sum := x + y
		// A float sum must be finite: processors produce different NaN bits, so the replicas could diverge.
		if y > 0 && sum < x || y < 0 && sum > x || math.IsInf(float64(sum), 0) || math.IsNaN(float64(sum)) {
			return "", Overflow
		}
		out, err := c.Append(nil, &sum)
		if err != nil {
			return "", NotNumbers
		}
		return string(out), None
	}
}

// Sum returns the encoded sum of two encoded numbers of the type typ, which is a TypeString. An empty string counts as
// zero. The problem is None, NotNumbers or Overflow.
func Sum(typ, a, b string) (string, Problem) {
	add := adders[typ]
	if add == nil {
		return "", NotNumbers
	}
	return add(a, b)
}

// add adds a number to the value of a row and keeps its expiry. The result has the sum or, on failure, the existing
// value.
func (t *Table) add(r *Replica, op *operation, typ uint16, a *Answer) {
	old, had := t.cell(op.key)
	own, was := r.schema.Type(typ), old.Data
	if a.OK, a.Value = had, old.Value; had && old.Type != typ {
		var err error
		if was, err = Seen(r.schema.Type(old.Type), was, own); err != nil {
			a.Problem = Unfit
			return
		}
	}
	now := cell{Value{"", typ}, old.expires}
	if now.Data, a.Problem = Sum(own, was, op.value); a.Problem != None {
		return
	}
	if !had {
		now.expires = r.expiry(op.ttl)
	}
	t.set(r, op.key, now, a)
	a.Value = now.Value
}
