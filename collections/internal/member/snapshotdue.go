package member

import (
	"io"

	"github.com/mosaik-go/mosaik/collections/internal/engine"
	"github.com/mosaik-go/mosaik/internal/bridge/groupformat"
)

var _ groupformat.Machine = (*stateMachine)(nil)

// SnapshotDue implements groupformat.Machine.
func (m *stateMachine) SnapshotDue() func() bool {
	return m.instance.hasShrunk
}

// hasShrunk reports whether a restart would need much more memory than the current state, because it passes through all states
// since the latest snapshot. Other collections may use that memory by then. The items of a log are on disk.
func (i *instance) hasShrunk() bool {
	limit, size := i.Node.Memory.Limit().Bytes, i.stateBytes()
	return limit != 0 && i.Kind != engine.KindLog && i.peakBytes.Load()-size > max(limit/64, size/8)
}

// stateBytes estimates the size of a snapshot of the local replica.
func (i *instance) stateBytes() int64 {
	return i.usage.size.Get() + rowOverhead*i.metrics.elements.Get()
}

// Peek implements groupformat.Machine. It does not cache the copy, which an idle collection would keep.
func (m *stateMachine) Peek() io.WriterTo { return m.clone() }

// noteSnapshot records that the current state is in a snapshot.
func (m *stateMachine) noteSnapshot() {
	m.instance.peakBytes.Store(m.data.Size() + rowOverhead*int64(m.data.Len()))
}
