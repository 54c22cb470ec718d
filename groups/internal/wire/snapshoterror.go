package wire

import "github.com/mosaik-go/mosaik/internal/base/wirefmt"

const kindSnapshotError byte = 21

// MaxSnapshotError limits the size of SnapshotError.Text in bytes.
const MaxSnapshotError = 256

// SnapshotError reports why the sender could not write a snapshot that the receiver needs. The driver sends it, not the
// engine.
type SnapshotError struct{ Text string }

func (*SnapshotError) kind() byte { return kindSnapshotError }

// Fields implements [wirefmt.Message].
func (m *SnapshotError) Fields(c *wirefmt.Coder) { c.Text(&m.Text, MaxSnapshotError) }
