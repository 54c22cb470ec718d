package gojson

import (
	"context"
	"encoding/json"
	"errors"
	"math"
	"math/big"
	"reflect"
	"sync"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"
	"pgregory.net/rapid"
)

type partlyHidden struct {
	Shown  int
	hidden int
	cache  int `json:"-"`
}

type guarded struct {
	mu sync.Mutex
	N  int
}

// dynamicValue is a value for an interface. want is its JSON, or empty if that would lose data.
type dynamicValue struct {
	value any
	want  string
}

func dynamicLeaves() []dynamicValue {
	locked, used := &guarded{N: 1}, durationpb.New(time.Second)
	locked.mu.Lock()
	proto.Size(used)
	type (
		place struct{ Region string }
		left  struct{ place }
		right struct{ place }
		timed struct {
			time.Time
			N int
		}
	)
	return []dynamicValue{
		{nil, `null`}, {"é", `"é"`}, {uint64(math.MaxUint64), `18446744073709551615`}, {struct{}{}, `{}`}, {*big.NewInt(7), `7`},
		{json.RawMessage(`[1]`), `[1]`}, {partlyHidden{Shown: 1, cache: 2}, `{"Shown":1}`}, {locked, `{"N":1}`}, {used, `{"seconds":1}`},
		{struct{ *partlyHidden }{}, `{}`}, {map[weekday]int{1: 8}, `{"1":8}`},

		{"caf\xe9", ""}, {map[string]int{"\xff": 1}, ""}, {errors.New("out of stock"), ""}, {context.DeadlineExceeded, ""},
		{partlyHidden{hidden: 1}, ""}, {struct{ *partlyHidden }{&partlyHidden{hidden: 1}}, ""}, {timed{N: 1}, ""}, {math.NaN(), ""},
		{struct {
			left
			right
		}{}, ""},
	}
}

// A value in an interface is written completely or rejected, wherever it occurs.
func TestAnyIsExactOrRejected(t *testing.T) {
	type row struct{ Field any }
	typed, err := For(reflect.TypeFor[row]())
	if err != nil {
		t.Fatal(err)
	}
	leaves := dynamicLeaves()
	rapid.Check(t, func(t *rapid.T) {
		for _, leaf := range leaves {
			v, want := leaf.value, leaf.want
			for range rapid.IntRange(0, 3).Draw(t, "depth") {
				wrapped := []dynamicValue{{[]any{1, v}, `[1,` + want + `]`}, {map[string]any{"k": v}, `{"k":` + want + `}`},
					{row{v}, `{"Field":` + want + `}`}, {new(v), want}}[rapid.IntRange(0, 3).Draw(t, "wrapper")]
				v, want = wrapped.value, wrapped.want
			}
			asValue, valueErr := MarshalAny(v)
			asField, fieldErr := typed.Marshal(&row{v})
			isRejected := valueErr != nil && fieldErr != nil
			isExact := string(asValue) == want && string(asField) == `{"Field":`+want+`}`
			if (leaf.want == "" && !isRejected) || (leaf.want != "" && !isExact) {
				t.Fatalf("%T: got %s and %v, and in a field %s and %v", leaf.value, asValue, valueErr, asField, fieldErr)
			}
		}
	})
}

func BenchmarkMarshalAny(b *testing.B) {
	v := map[string]any{"id": 12, "name": "order", "tags": []any{"a", "b", 1.5}, "to": map[string]any{"city": "Bern", "zip": "3000"}}
	b.Run("gojson", func(b *testing.B) {
		for b.Loop() {
			MarshalAny(v)
		}
	})
	b.Run("standard", func(b *testing.B) {
		for b.Loop() {
			json.Marshal(v)
		}
	})
}
