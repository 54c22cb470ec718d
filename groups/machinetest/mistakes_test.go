package machinetest_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/big"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik/codec"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/groups/machinetest"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

func wantError(t *testing.T, err error, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if err == nil || !strings.Contains(err.Error(), part) {
			t.Fatalf("want an error with %q, got: %v", part, err)
		}
	}
}

// firstKey depends on the order of a map with two keys, which is the least likely to vary.
func firstKey() int { return slices.Collect(maps.Keys(map[int]bool{1: true, 2: true}))[0] }

// third returns an Apply that calls do for command 3, and ignores the other commands.
func third(do func(*state) any) func(*state, int) any {
	return func(s *state, n int) any {
		if n != 3 {
			return nil
		}
		return do(s)
	}
}

func put(s *state, n int) any { s.Map[n] = n; return nil }

func TestMistakes(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	const order, clock, omits, writes = "map iteration order", "reads the wall clock", "snapshot omits state", "Query modifies"
	const aliased, batch = "result shares memory", "ApplyBatch differs"
	var always needs
	snapshots, bubble := needs{snapshots: true}, needs{bubble: true}
	global := map[int]int{}
	returns := func(value func() any) behavior { return behavior{apply: third(func(*state) any { return value() })} }
	for _, tc := range []struct {
		name    string
		needs   needs
		command int
		cause   string
		behavior
	}{
		{"map order in a result", always, 3, order, returns(func() any { return firstKey() })},
		{"map order in every command", always, 1, order, behavior{apply: func(*state, int) any { return firstKey() }}},
		{"map order in the state", always, 3, order, behavior{apply: third(func(s *state) any { s.N = firstKey(); return nil })}},
		{"map order in state that no query reads", snapshots, 3, order, behavior{apply: third(func(s *state) any { return put(s, firstKey()) })}},
		{"map order in a query", always, 2, order, behavior{apply: put, query: func(s *state) any { return slices.Collect(maps.Keys(s.Map)) }}},
		{"map order in the first query", always, 0, order, behavior{query: func(*state) any { return firstKey() }}},
		{"map order in an error", always, 3, order, returns(func() any { return fmt.Errorf("key %d", firstKey()) })},
		{"map order in a type", always, 3, order, returns(func() any { return []any{1, 1.0}[firstKey()-1] })},
		{"map order beside an embedded time", always, 3, order, returns(func() any {
			return &struct {
				time.Time
				n *big.Int
			}{n: big.NewInt(int64(firstKey()))}
		})},
		{"random id", always, 3, "random numbers", returns(func() any { return fmt.Sprintf("%b", rand.Int()) })},
		{"random seed", always, 3, "random numbers", behavior{
			init: func(s *state) { s.hidden = rand.N(1000) }, apply: third(func(s *state) any { return s.hidden }),
		}},

		{"time", always, 3, clock, returns(func() any { return time.Now() })},
		{"milliseconds", always, 3, clock, returns(func() any { return time.Now().UnixMilli() })},
		{"clock in a query", always, 0, clock, behavior{query: func(*state) any { return time.Now().UnixMilli() }}},
		{"seconds", bubble, 3, clock, returns(func() any { return time.Now().Unix() })},
		{"date", bubble, 3, clock, returns(func() any { return time.Now().Format(time.DateOnly) })},
		{"weekday", bubble, 3, clock, returns(func() any { return time.Now().Weekday() })},
		{"year", bubble, 3, clock, returns(func() any { return time.Now().Year() })},
		{"deadline", bubble, 3, clock, behavior{apply: third(func(s *state) any { return time.Since(s.ctx.Time) > time.Hour })}},
		{"uptime", bubble, 3, clock, behavior{
			init:  func(s *state) { s.hidden = int(time.Now().Unix()) },
			apply: third(func(s *state) any { return int(time.Now().Unix())-s.hidden > 60 }),
		}},

		{"shared map", always, 1, "instances share state", behavior{
			init: func(s *state) { s.Map = global }, apply: put, query: func(s *state) any { return len(s.Map) },
		}},
		{"global counter", always, 3, "instances share", returns(func() any { global[0]++; return global[0] })},
		{"global set", always, 3, "instances share", returns(func() any { seen := global[0]; global[0] = 1; return seen })},

		{"omitted counter", snapshots, 2, omits, behavior{apply: func(s *state, n int) any { s.hidden++; s.Map[n] = s.hidden; return nil }}},
		{"omitted field that shows late", snapshots, 5, omits, behavior{apply: func(s *state, _ int) any { s.hidden++; return s.hidden == 5 }}},
		{"Restore keeps initial entries", snapshots, 3, omits, behavior{
			init: func(s *state) { s.Map[0] = 1 }, apply: third(func(s *state) any { clear(s.Map); return nil }),
		}},
		{"map order in Restore", snapshots, 2, omits, behavior{restore: func(s *state, r io.Reader) error {
			err := json.NewDecoder(r).Decode(s)
			if s.N == 3 {
				s.N *= firstKey()
			}
			return err
		}}},
		{"map order in the snapshot", snapshots, 2, "not canonical", behavior{
			apply: put, snapshot: func(s *state) (groups.View, error) { return jsonView(slices.Collect(maps.Keys(s.Map))) },
		}},
		{"view of the live state", snapshots, 1, "view shares memory", behavior{
			snapshot: func(s *state) (groups.View, error) { return lazyView{s, func() {}}, nil },
		}},
		{"reused snapshot buffer", snapshots, 1, "view shares memory", behavior{snapshot: func(s *state) (groups.View, error) {
			s.buffer = append(s.buffer[:0], byte(s.N))
			return groups.BytesView(s.buffer), nil
		}}},
		{"Snapshot writes", snapshots, 2, "Snapshot modifies", behavior{
			snapshot: func(s *state) (groups.View, error) { s.N = 0; return jsonView(s) },
		}},
		{"Snapshot fails", snapshots, 0, "Snapshot failed: EOF", behavior{snapshot: func(*state) (groups.View, error) { return nil, io.EOF }}},
		{"nil view", snapshots, 0, "the view is nil", behavior{snapshot: func(*state) (groups.View, error) { return nil, nil }}},
		{"Restore fails", snapshots, 0, "Restore failed: EOF", behavior{restore: func(*state, io.Reader) error { return io.EOF }}},

		{"Query counts", always, 0, writes, behavior{query: func(s *state) any { s.N++; return s.N }}},
		{"Query consumes", always, 1, writes, behavior{query: func(s *state) any { n := s.N; s.N = 0; return n }}},
		{"Query affects a later result", always, 3, writes, behavior{
			query: func(s *state) any { s.hidden = 1; return nil }, apply: third(func(s *state) any { return s.hidden }),
		}},
		{"Query inserts a key", snapshots, 0, writes, behavior{query: func(s *state) any { return put(s, 1) }}},
		{"Apply returns the state", always, 2, aliased, behavior{apply: func(s *state, n int) any { put(s, n); return s.Map }}},
		{"Query returns the state", always, 3, aliased, behavior{
			apply: third(func(s *state) any { s.N++; return nil }), query: func(s *state) any { return &s.N },
		}},

		{"Apply panics", always, 3, "Apply panicked: boom\n  at github.com/mosaik-go/mosaik/groups/machinetest_test.TestMistakes", returns(func() any { panic("boom") })},
		{"Query panics", always, 2, `Query("q") panicked`, behavior{query: func(s *state) any { return 1 / (s.N - 3) }}},
		{"newMachine panics", always, 0, "newMachine panicked", behavior{init: func(*state) { panic("boom") }}},
		{"panic after Restore", snapshots, 1, omits, behavior{
			apply:    put,
			snapshot: func(*state) (groups.View, error) { return jsonView(new(state)) },
		}},

		{"ApplyBatch omits results", always, 1, batch, behavior{batch: func(*state, []int, []any) {}}},
		{"ApplyBatch uses one index", always, 2, batch, behavior{
			apply: func(s *state, _ int) any { return s.ctx.Index },
			batch: func(s *state, _ []int, results []any) {
				for i := range results {
					results[i] = s.ctx.Index
				}
			},
		}},
		{"ApplyBatch retains its slice", always, 1, batch, behavior{
			apply: func(s *state, n int) any { s.List = []int{n}; return nil },
			batch: func(s *state, cmds []int, _ []any) { s.List = cmds[len(cmds)-1:] },
			query: func(s *state) any { return s.List },
		}},

		{"map order in a part", snapshots, 3, order, behavior{parts: true, apply: third(func(s *state) any {
			s.parts.Put(0, []byte{byte(firstKey())})
			return nil
		})}},
		{"reused part buffer", snapshots, 2, "passed to Parts.Put", behavior{parts: true, apply: func(s *state, n int) any {
			s.buffer = append(s.buffer[:0], byte(n))
			s.parts.Put(uint64(n), s.buffer)
			return nil
		}}},
	} {
		where := fmt.Sprintf("machinetest: command %d (%[1]d): ", tc.command)
		if tc.command == 0 {
			where = "machinetest: before the first command: "
		}
		eachMode(t, tc.name, tc.needs, func(t *testing.T, snapshots bool) {
			clear(global)
			wantError(t, tc.check(snapshots, 5), where, tc.cause)
		})
		if tc.name == "map order in Restore" {
			continue // it shows at only one index, which most sampled runs skip
		}
		t.Run(tc.name+"/many commands", func(t *testing.T) {
			tier.Need(t, tier.CI, "all cases together take several seconds")
			synctest.Test(t, func(t *testing.T) {
				clear(global)
				wantError(t, tc.check(true, 100), where, tc.cause)
			})
		})
	}
}

func TestFirstCommandDespiteSampling(t *testing.T) {
	b := behavior{apply: func(s *state, n int) any { s.N = n / 37; return &s.N }}
	wantError(t, b.check(false, 50), "command 37 ", "got:  *int(&1)", "want: *int(&0)")
}

func TestSecondsInRealTime(t *testing.T) {
	b := behavior{apply: third(func(*state) any { return time.Now().Add(time.Hour).Unix() })}
	wantError(t, b.check(false, 3), "command 3 ", "reads the wall clock")
}

func TestIntervalReachesExpiry(t *testing.T) {
	b := behavior{apply: func(s *state, _ int) any { return s.ctx.Time.Hour() >= 2 && firstKey() == 1 }}
	wantError(t, b.check(false, 3, machinetest.WithInterval(time.Hour)), "command 2 ")
}

func TestLargeValuesShowTheirDifference(t *testing.T) {
	padding := strings.Repeat("x", 1000)
	err := behavior{apply: func(*state, int) any { return fmt.Sprint(padding, firstKey(), padding) }}.check(false, 1)
	wantError(t, err, "x1x", "x2x")
	if len(err.Error()) > len(padding) {
		t.Errorf("the values are not shortened: %v", err)
	}
}

func TestInvalidArguments(t *testing.T) {
	var b behavior
	wantError(t, b.check(false, 0), "no commands")
	wantError(t, machinetest.Check[machine](nil, []int{1}, nil), "newMachine is nil")
	wantError(t, machinetest.Check(func() machine { return nil }, []int{1}, nil), "state machine is nil")
	wantError(t, machinetest.Check(func() *state { return nil }, []int{1}, nil), "state machine is nil")
	wantError(t, b.check(false, 1, machinetest.WithInterval(-1)), "negative")
	wantError(t, b.check(false, 1, machinetest.WithCodec[int](nil)), "codec is nil")
	wantError(t, b.check(false, 1, machinetest.WithCodec(codec.Must(codec.For[string]()))), "command type is int")
	wantError(t, b.check(false, 4, machinetest.WithCodec[int](negatingCodec{})), "encode command 4")
	if err := machinetest.Check(newRetainer[chan int], [][]chan int{nil}, nil); !errors.Is(err, codec.ErrType) {
		t.Errorf("a command type without an encoding: %v", err)
	}
	if err := (behavior{parts: true}).check(false, 1); !errors.Is(err, groups.ErrNotSnapshotter) {
		t.Errorf("a PartKeeper without snapshots: %v", err)
	}
}

// byteSnapshots has snapshot methods that a group does not recognize.
type byteSnapshots struct{ machine }

func (byteSnapshots) Snapshot() ([]byte, error) { return nil, nil }
func (byteSnapshots) Restore([]byte) error      { return nil }

func TestSnapshotWithWrongSignature(t *testing.T) {
	wantError(t, machinetest.Check(func() machine { return byteSnapshots{} }, []int{1}, nil), "needs Snapshot() (groups.View, error)")
}
