package machinetest_test

import (
	"encoding/json"
	"io"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/groups/machinetest"
	"github.com/mosaik-go/mosaik/id"
)

type machine = groups.Machine[int, string, any]

// behavior defines a state machine. All functions are optional.
type behavior struct {
	init     func(*state)
	apply    func(*state, int) any
	query    func(*state) any
	snapshot func(*state) (groups.View, error)
	restore  func(*state, io.Reader) error
	batch    func(*state, []int, []any)
	parts    bool
}

// state is a state machine without snapshots. The default snapshot of the types that embed it has its exported fields.
type state struct {
	N    int
	List []int `json:",omitempty"`
	Map  map[int]int

	b       behavior
	mu      sync.Mutex
	ctx     groups.ApplyContext
	hidden  int
	buffer  []byte
	history string
	parts   *groups.Parts
}

func (*state) Signature() id.ID                               { return id.Of("test") }
func (s *state) Continue(history string, _ []groups.Ancestor) { s.history = history }

func (s *state) Apply(ctx groups.ApplyContext, n int) any {
	s.ctx = ctx
	if s.b.apply == nil {
		s.N += n
		return s.N
	}
	return s.b.apply(s, n)
}

func (s *state) Query(string) any {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.b.query == nil {
		return s.N
	}
	return s.b.query(s)
}

type snapshotter struct{ *state }

func (s snapshotter) Snapshot() (groups.View, error) {
	if s.b.snapshot != nil {
		return s.b.snapshot(s.state)
	}
	return jsonView(s.state)
}

func (s snapshotter) Restore(r io.Reader) error {
	if s.b.restore != nil {
		return s.b.restore(s.state, r)
	}
	return json.NewDecoder(r).Decode(s.state)
}

func jsonView(v any) (groups.View, error) {
	data, err := json.Marshal(v)
	return groups.BytesView(data), err
}

// lazyView encodes a value each time that it is written.
type lazyView struct {
	value   any
	release func()
}

func (v lazyView) WriteTo(w io.Writer) (int64, error) { return 0, json.NewEncoder(w).Encode(v.value) }
func (v lazyView) Release()                           { v.release() }

type batcher struct{ s *state }

func (b batcher) ApplyBatch(ctx groups.ApplyContext, cmds []int, results []any) {
	b.s.ctx = ctx
	b.s.b.batch(b.s, cmds, results)
}

type keeper struct{ s *state }

func (k keeper) UseParts(p *groups.Parts) { k.s.parts = p }

// check checks the state machine with the commands 1 to count.
func (b behavior) check(snapshots bool, count int, opts ...machinetest.Option) error {
	commands := make([]int, count)
	for i := range commands {
		commands[i] = i + 1
	}
	return machinetest.Check(func() machine {
		s := &state{b: b, Map: map[int]int{}}
		if b.init != nil {
			b.init(s)
		}
		switch {
		case b.parts && snapshots:
			return struct {
				snapshotter
				keeper
			}{snapshotter{s}, keeper{s}}
		case b.parts:
			return struct {
				*state
				keeper
			}{s, keeper{s}}
		case b.batch != nil && snapshots:
			return struct {
				snapshotter
				batcher
			}{snapshotter{s}, batcher{s}}
		case b.batch != nil:
			return struct {
				*state
				batcher
			}{s, batcher{s}}
		case snapshots:
			return snapshotter{s}
		}
		return s
	}, commands, []string{"q"}, opts...)
}

// needs restricts the modes in which a case runs.
type needs struct{ snapshots, bubble bool }

// eachMode runs a test with and without snapshots, inside and outside a bubble.
func eachMode(t *testing.T, name string, n needs, test func(t *testing.T, snapshots bool)) {
	for mode, snapshots := range map[string]bool{"/snapshots": true, "/no snapshots": false} {
		if n.snapshots && !snapshots {
			continue
		}
		run := func(t *testing.T) { test(t, snapshots) }
		t.Run(name+mode+"/bubble", func(t *testing.T) { synctest.Test(t, run) })
		if !n.bubble {
			t.Run(name+mode+"/real time", run)
		}
	}
}
