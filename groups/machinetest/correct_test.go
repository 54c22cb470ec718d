package machinetest_test

import (
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"math"
	"math/big"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/mosaik-go/mosaik/codec"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/groups/machinetest"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

func TestCorrectMachines(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	// either returns values that are equal but represented differently.
	either := func(a, b any) behavior {
		return behavior{apply: third(func(*state) any { return []any{a, b}[firstKey()-1] })}
	}
	type private struct{ at map[int]time.Time }
	now := time.Unix(1e9, 0)
	cycle := map[int]any{}
	cycle[0] = &cycle
	locked := new(sync.Mutex)
	locked.Lock()
	sized := timestamppb.New(now)
	proto.Size(sized)
	openViews := 0
	for name, b := range map[string]behavior{
		"counter":   {},
		"pointers":  {apply: func(_ *state, n int) any { return map[*int]*int{&n: new(n), new(0): nil} }},
		"maps":      {apply: put, query: func(s *state) any { return maps.Clone(s.Map) }},
		"errors":    either(io.EOF, fmt.Errorf("%w", io.EOF)),
		"nil error": either((*json.SyntaxError)(nil), (*json.SyntaxError)(nil)),
		"NaN":       either(map[float64]float64{math.NaN(): math.NaN()}, map[float64]float64{math.NaN(): -math.NaN()}),
		"times":     either(private{map[int]time.Time{0: now}}, private{map[int]time.Time{0: now.In(time.FixedZone("", 3600))}}),
		"big.Int":   either(new(big.Int), new(big.Int).Sub(big.NewInt(7), big.NewInt(7))),
		"big.Rat":   either(new(big.Rat), big.NewRat(0, 3)),
		"protobuf":  either(sized, timestamppb.New(now)),
		"mutexes":   either(locked, new(sync.Mutex)),
		"functions": either([]any{func() {}, make(chan int)}, []any{func() {}, make(chan int)}),
		"cycles":    either(cycle, cycle),
		"nil after a restore": {
			apply: func(s *state, _ int) any { s.List = []int{}; return nil }, query: func(s *state) any { return s.List },
		},
		"append-only result": {apply: func(s *state, n int) any { s.List = append(s.List, n); return s.List }},
		"invisible cache":    {query: func(s *state) any { s.hidden = s.N; return s.hidden }},
		"group time":         {apply: func(s *state, _ int) any { s.N = int(s.ctx.Time.Unix()); return s.ctx }},
		"Historian":          {query: func(s *state) any { return s.history[:1] }},
		"copy-on-write": {
			apply: func(s *state, n int) any {
				if s.hidden > 0 {
					s.Map = maps.Clone(s.Map)
				}
				return put(s, n)
			},
			snapshot: func(s *state) (groups.View, error) {
				s.hidden++
				openViews++
				return lazyView{&state{Map: s.Map}, func() { s.hidden--; openViews-- }}, nil
			},
		},
		"ApplyBatch": {
			apply: func(s *state, n int) any { s.N += n * int(s.ctx.Index); return s.ctx.Time },
			batch: func(s *state, cmds []int, results []any) {
				for i, n := range cmds {
					results[i] = s.Apply(s.ctx, n)
					s.ctx.Index++
				}
			},
		},
		"PartKeeper": {parts: true, apply: func(s *state, n int) any {
			s.parts.Put(uint64(n), []byte{byte(n)})
			s.parts.Delete(uint64(n - 2))
			return s.parts
		}},
	} {
		eachMode(t, name, needs{snapshots: b.parts}, func(t *testing.T, snapshots bool) {
			if err := b.check(snapshots, 4); err != nil {
				t.Error(err)
			}
			if openViews != 0 {
				t.Errorf("%d views were not released", openViews)
			}
		})
	}
}

// retainer keeps its latest command and modifies it.
type retainer[T any] struct{ latest []T }

func newRetainer[T any]() *retainer[T] { return new(retainer[T]) }

func (*retainer[T]) Signature() id.ID { return id.Of("retainer") }
func (r *retainer[T]) Query(int) []T  { return r.latest }

func (r *retainer[T]) Apply(_ groups.ApplyContext, cmd []T) []T {
	slices.Reverse(cmd)
	r.latest = cmd
	return cmd
}

func TestRetainedCommandsWithCurrentTimes(t *testing.T) {
	commands := [][]int64{{1, time.Now().Unix()}, {2, 3}}
	if err := machinetest.Check(newRetainer[int64], commands, []int{0}); err != nil || commands[0][0] != 1 {
		t.Errorf("error %v, commands %v", err, commands)
	}
}

// negatingCodec encodes the commands 1 to 3, and decodes them as negative numbers.
type negatingCodec struct{ codec.Codec[int] }

func (negatingCodec) Decode(src []byte, n *int) error { *n = -int(src[0]); return nil }

func (negatingCodec) Append(dst []byte, n *int) ([]byte, error) {
	if *n > 3 {
		return dst, codec.ErrValue
	}
	return append(dst, byte(*n)), nil
}

func TestCommandsPassThroughCodec(t *testing.T) {
	b := behavior{apply: func(s *state, n int) any {
		if n != -int(s.ctx.Index) {
			t.Fatalf("command %d is %d", s.ctx.Index, n)
		}
		return nil
	}}
	if err := b.check(true, 3, machinetest.WithCodec[int](negatingCodec{})); err != nil {
		t.Error(err)
	}
}

func TestManyChecksInOneBubble(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := behavior{apply: func(*state, int) any { return time.Now().YearDay() }}
		for range 200 {
			wantError(t, b.check(false, 1), "reads the wall clock")
		}
	})
}

func TestWorkIsLinearInCommands(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const commands = 400
		snapshots := 0
		b := behavior{snapshot: func(s *state) (groups.View, error) { snapshots++; return jsonView(s) }}
		if err := b.check(true, commands); err != nil || snapshots > 20*commands {
			t.Errorf("error %v, %d snapshots", err, snapshots)
		}
	})
}

// BenchmarkCheck checks a map that grows with each command and has JSON snapshots.
func BenchmarkCheck(b *testing.B) {
	for _, count := range []int{10, 32, 100, 400} {
		b.Run(fmt.Sprint(count), func(b *testing.B) {
			for b.Loop() {
				if err := (behavior{apply: put}).check(true, count); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
