//go:build linux

package faultrun

import (
	"bufio"
	"encoding/binary"
	"io"
	"maps"
	"slices"

	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/id"
)

// The three state machines. Each stores integers in cells, which are initially zero, and logs the ids of the commands
// that it applies.
const (
	registerGroup = iota // write, swap
	counterGroup         // add
	mapGroup             // put, remove
	numKinds
)

var kindNames = [numKinds]string{"register", "counter", "map"}

// Operations on a cell.
const (
	opWrite  = iota + 1 // stores New and returns the previous value
	opSwap              // stores New if the cell holds Old; returns the previous value
	opAdd               // adds New and returns the sum
	opPut               // like opWrite; New is never zero
	opRemove            // clears the cell and returns the previous value
)

type command struct {
	ID       uint64
	Op       uint8
	Key      uint32
	Old, New int64
	Pad      []byte `json:"-" mosaik:"Pad"` // only increases the size
}

// apply returns the new value of a cell and the result of the command.
func (c command) apply(current int64) (next, result int64) {
	switch c.Op {
	case opSwap:
		if current != c.Old {
			return current, current
		}
		return c.New, current
	case opAdd:
		return current + c.New, current + c.New
	case opRemove:
		return 0, current
	default:
		return c.New, current
	}
}

type query struct {
	Key uint32
	All bool // return the full state
}

type response struct {
	Value int64
	Other int64       `json:",omitempty"` // the second cell of a transaction, or the attempt number of a job
	All   *groupState `json:",omitempty"`
}

// groupState is the full state of a state machine or collection.
type groupState struct {
	Log   []uint64
	Cells map[uint32]int64
}

type stateMachine struct {
	kind  int
	state groupState
}

func newStateMachine(kind int) func() *stateMachine {
	return func() *stateMachine { return &stateMachine{kind, groupState{Cells: make(map[uint32]int64)}} }
}

func (m *stateMachine) Signature() id.ID { return id.Of("fault run " + kindNames[m.kind]) }

func (m *stateMachine) Apply(_ groups.ApplyContext, c command) response {
	now, a := c.apply(m.state.Cells[c.Key])
	m.state.Cells[c.Key] = now
	if now == 0 {
		delete(m.state.Cells, c.Key)
	}
	m.state.Log = append(m.state.Log, c.ID)
	return response{Value: a}
}

func (m *stateMachine) Query(q query) response {
	if !q.All {
		return response{Value: m.state.Cells[q.Key]}
	}
	return response{All: &groupState{slices.Clone(m.state.Log), maps.Clone(m.state.Cells)}}
}

// snapshotter is a state machine that supports snapshots, so that its group compacts the log.
type snapshotter struct{ *stateMachine }

func newSnapshotter(kind int) func() snapshotter {
	return func() snapshotter { return snapshotter{newStateMachine(kind)()} }
}

func (s snapshotter) Signature() id.ID { return id.Of("fault run, with images, " + kindNames[s.kind]) }

func (s snapshotter) Snapshot() (groups.View, error) {
	b := binary.AppendUvarint(nil, uint64(len(s.state.Log)))
	for _, cmdID := range s.state.Log {
		b = binary.AppendUvarint(b, cmdID)
	}
	b = binary.AppendUvarint(b, uint64(len(s.state.Cells)))
	for _, key := range slices.Sorted(maps.Keys(s.state.Cells)) {
		b = binary.AppendUvarint(b, uint64(key))
		b = binary.AppendVarint(b, s.state.Cells[key])
	}
	return groups.BytesView(b), nil
}

func (s snapshotter) Restore(r io.Reader) error {
	in := bufio.NewReader(r)
	n, err := binary.ReadUvarint(in)
	for ; n > 0 && err == nil; n-- {
		var cmdID uint64
		cmdID, err = binary.ReadUvarint(in)
		s.state.Log = append(s.state.Log, cmdID)
	}
	if err != nil {
		return err
	}
	n, err = binary.ReadUvarint(in)
	for ; n > 0 && err == nil; n-- {
		var key uint64
		if key, err = binary.ReadUvarint(in); err == nil {
			s.state.Cells[uint32(key)], err = binary.ReadVarint(in)
		}
	}
	return err
}
