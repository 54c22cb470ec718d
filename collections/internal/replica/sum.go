package replica

import (
	"errors"
	"math"

	"github.com/mosaik-go/mosaik/codec"
	"github.com/mosaik-go/mosaik/internal/base/jsonvalue"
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
		if (y > 0 && sum < x) || (y < 0 && sum > x) || math.IsInf(float64(sum), 0) || math.IsNaN(float64(sum)) {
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
	next, had := t.cell(op.key)
	res.OK, res.Value = had, next.Value
	next.Value, res.Problem = r.sum(next.Value, op, typ)
	if res.Problem != None {
		return
	}
	if !had {
		next.expires = r.expiry(op.ttl)
	}
	t.set(r, op.key, next, res)
	res.Value = next.Value
}

// sum returns the value that an Add makes of a row's value, which is zero for a missing row.
func (r *Replica) sum(old Value, op *operation, typ uint16) (Value, Problem) {
	own, data := r.schema.Type(typ), old.Data
	if old.Type != 0 && old.Type != typ {
		var err error
		if data, err = ConvertValue(r.schema.Type(old.Type), data, own); err != nil {
			return Value{}, Undecodable
		}
	}
	if own == jsonvalue.Type && !r.Deduplicates() { // see json.go
		return Value{}, NotNumbers
	}
	data, problem := Sum(own, data, op.value, op.to)
	return Value{data, typ}, problem
}

// CheckAdds is the first operation of a command that continues with Add operations. It fails the whole command if one of them
// would fail. It needs Format6. The number is stored in logs and must not change.
const CheckAdds Action = 83

// checkAdds executes a CheckAdds for the operations that follow it.
func (r *Replica) checkAdds(ops []Op, typ uint16) (problem Problem) {
	sums := make(map[string]Value)
	for i := 0; i < len(ops) && ops[i].Act == Add && problem == None; i++ {
		op := ops[i].plain()
		old, repeated := sums[op.key]
		if !repeated {
			old, _ = r.rows.has(op.key)
		}
		sums[op.key], problem = r.sum(old, &op, typ)
	}
	return problem
}
