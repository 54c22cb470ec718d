package groups

import (
	"errors"
	"fmt"
	"io"

	"github.com/mosaik-go/mosaik/codec"
)

// Snapshots implements [Snapshotter] for a state machine that embeds it. Create it with [SnapshotsOf].
type Snapshots struct {
	state *codec.State
	err   error
}

// SnapshotsOf returns the snapshots of the variable that holds a state machine's whole state:
//
//	type book struct {
//		groups.Snapshots
//		prices map[string]int64
//	}
//
//	func newBook() *book {
//		b := &book{prices: map[string]int64{}}
//		b.Snapshots = groups.SnapshotsOf(&b.prices)
//		return b
//	}
//
// The state can have any type that [codec.For] accepts with opts; otherwise [Join] fails. The type may change as a command type may,
// and equal states give equal bytes, also in a program that has a further field which is still zero. Restore fails rather than drop a
// field that has data.
//
// Restore makes the maps of the state, even if they were nil, and turns two pointers to one value into two values. Snapshot fails for a
// state that is nested deeper than [codec.MaxDepth], such as a long linked list. Commands and queries wait while the state is encoded,
// and an open snapshot takes up to twice its size in memory.
func SnapshotsOf[S any](state *S, opts ...codec.Option) Snapshots {
	s, err := codec.StateOf(state, opts...)
	return Snapshots{s, err}
}

// Snapshot implements [Snapshotter].
func (s Snapshots) Snapshot() (View, error) {
	if err := s.snapshotsError(); err != nil {
		return nil, err
	}
	frozen, err := s.state.Freeze()
	if err != nil {
		return nil, err
	}
	return plainView{frozen}, nil
}

// Restore implements [Snapshotter].
func (s Snapshots) Restore(r io.Reader) error {
	if err := s.snapshotsError(); err != nil {
		return err
	}
	return s.state.Restore(r)
}

func (s Snapshots) snapshotsError() error {
	switch {
	case s.err != nil:
		return fmt.Errorf("the state of SnapshotsOf: %w", s.err)
	case s.state == nil:
		return errors.New("the state machine embeds groups.Snapshots, but its constructor does not set that field with groups.SnapshotsOf")
	}
	return nil
}

// checkSnapshots returns an error if a state machine embeds a Snapshots that cannot work.
func checkSnapshots(machine any) error {
	if m, ok := machine.(interface{ snapshotsError() error }); ok {
		return m.snapshotsError()
	}
	return nil
}
