package replica

import (
	"math/big"
	"testing"

	"pgregory.net/rapid"

	"github.com/mosaik-go/mosaik/codec"
)

// Sum matches arbitrary-precision addition, or reports Overflow.
func TestSum(t *testing.T) {
	t.Parallel()
	sumOf(t, rapid.Uint8())
	sumOf(t, rapid.Int8())
	sumOf(t, rapid.Uint64())
	sumOf(t, rapid.Int64())
}

func sumOf[N uint8 | int8 | uint64 | int64](t *testing.T, numbers *rapid.Generator[N]) {
	c := codec.Must(codec.For[N]())
	typ := TypeString(c.Name(), codec.Description(c))
	text := func(n N) string {
		b, err := c.Append(nil, &n)
		if err != nil {
			t.Fatal(err)
		}
		return string(b)
	}
	exact := func(n N) *big.Int {
		if n < 0 {
			return big.NewInt(int64(n))
		}
		return new(big.Int).SetUint64(uint64(n))
	}
	rapid.Check(t, func(t *rapid.T) {
		a, b := numbers.Draw(t, "a"), numbers.Draw(t, "b")
		want := new(big.Int).Add(exact(a), exact(b))
		got, p := Sum(typ, text(a), text(b), "")
		if fits := exact(a+b).Cmp(want) == 0; fits && (p != None || got != text(a+b)) || !fits && p != Overflow {
			t.Fatalf("%s: %d and %d: %x, problem %d", typ, a, b, got, p)
		}
	})
}
