package transfer

import (
	"errors"
	"testing"
)

// peekOnly is a state machine that fails if a view counts as a snapshot.
type peekOnly struct{ Snapshotter }

var errCounted = errors.New("the view counts as a snapshot")

func (peekOnly) View() (View, error) { return nil, errCounted }

// The view for a backup is not stored, so it must leave a snapshot due.
func TestOnlyMarkersCountAsSnapshots(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		m := w.member("state", memoryImages(t))
		m.snapshots.machine = peekOnly{m}
		view, err := m.snapshots.View()
		if err != nil {
			t.Fatal(err)
		}
		view.Release()
		m.snapshots.Take(firstMarker(7))
		if err := m.event(t, Written).Err; !errors.Is(err, errCounted) {
			t.Errorf("the marker's snapshot: got %v, want %v", err, errCounted)
		}
	})
}
