package replica

import (
	"errors"
	"math"

	"github.com/mosaik-go/mosaik/codec"
	"github.com/mosaik-go/mosaik/internal/jsonvalue"
)

// adders maps the TypeString of each number type to a function that adds two encoded numbers. An empty string counts as
// zero.
var adders = make(map[string]func(a, b string) (string, Problem))

func init() {
	registerAdder[uint8]()
	registerAdder[uint16]()
	registerAdder[uint32]()
	registerAdder[uint64]()
	registerAdder[int8]()
	registerAdder[int16]()
	registerAdder[int32]()
	registerAdder[int64]()
	registerAdder[float32]()
	registerAdder[float64]()
}

type number interface {
	uint8 | uint16 | uint32 | uint64 | int8 | int16 | int32 | int64 | float32 | float64
}

func registerAdder[N number]() {
	c := codec.Must(codec.For[N]())
	decode := func(text string, n *N) error {
		if text == "" {
			return nil
		}
		return c.Decode([]byte(text), n)
	}
	adders[TypeString(c.Name(), codec.Description(c))] = func(a, b string) (string, Problem) {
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
// zero. A sum of JSON values must also fit the type limit, unless limit is empty. The problem is None, NotNumbers or
// Overflow.
func Sum(typ, a, b, limit string) (string, Problem) {
	if typ == jsonvalue.Type {
		return sumJSON(a, b, limit)
	}
	add := adders[typ]
	if add == nil {
		return "", NotNumbers
	}
	return add(a, b)
}

// add adds a number to the value of a row and keeps its expiry. The result has the sum or, on failure, the existing
// value.
func (t *Table) add(r *Replica, op *operation, typ uint16, res *Result) {
	old, had := t.cell(op.key)
	own, data := r.schema.Type(typ), old.Data
	res.OK, res.Value = had, old.Value
	if had && old.Type != typ {
		var err error
		if data, err = ConvertValue(r.schema.Type(old.Type), data, own); err != nil {
			res.Problem = Undecodable
			return
		}
	}
	if own == jsonvalue.Type && !r.Deduplicates() { // as in earlier releases
		res.Problem = NotNumbers
		return
	}
	next := cell{Value{"", typ}, old.expires}
	next.Data, res.Problem = Sum(own, data, op.value, op.to)
	if res.Problem != None {
		return
	}
	if !had {
		next.expires = r.expiry(op.ttl)
	}
	t.set(r, op.key, next, res)
	res.Value = next.Value
}
