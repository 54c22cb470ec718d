package groups_test

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"testing"

	"github.com/mosaik-go/mosaik/testnet"
)

// envelope is a generic type with binary methods.
type envelope[T any] struct{ body T }

func (e envelope[T]) MarshalBinary() ([]byte, error)  { return json.Marshal(e.body) }
func (e *envelope[T]) UnmarshalBinary(b []byte) error { return json.Unmarshal(b, &e.body) }

func envelopeProgram[T ~int64]() joinFunc {
	type command = map[envelope[T]]int // its description ends with a number
	return programOf(func(n int64, _ string) command { return command{{T(n)}: 1} },
		func(c command) string { return fmt.Sprint(slices.Collect(maps.Keys(c))[0].body) })
}

// A type argument of the commands can be renamed in a rolling restart, which can be rolled back at any time.
func TestRenamedTypeArgument(t *testing.T) {
	type (
		cents  int64
		amount int64
	)
	before, after := envelopeProgram[cents](), envelopeProgram[amount]()
	simulated(t, 3, func(t *testing.T, net *testnet.Sim) {
		c := newDurableGroup(t, net)
		for i, programs := range [][]joinFunc{
			{before, before, before}, {before, after, before}, {after, after, before}, {after, after, after}, {before, before, before},
		} {
			c.start(programs...)
			c.pay(10*(i+1), "")
			c.crash()
		}
	})
}
