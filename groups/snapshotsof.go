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
// The state can have any type that [codec.For] accepts with opts; otherwise [Join] fails. The type may change as a command type may.
// Restore fails rather than drop a field that has data, and makes the maps of the state, even if they were nil. Shared pointers,
// cycles and time zones survive a restore; [codec.State] has the rules. While a member may run v0.15, snapshots keep the format of that
// release, which has none of the three.
//
// Commands and queries wait while the state is copied, and an open snapshot takes twice its size in memory, or about four times with many
// pointers to small values.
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
