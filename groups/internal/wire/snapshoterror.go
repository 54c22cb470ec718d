package wire

import "github.com/mosaik-go/mosaik/internal/wirefmt"

const kindSnapshotError byte = 21

// MaxSnapshotError bounds the text of a SnapshotError, in bytes.
const MaxSnapshotError = 256

// SnapshotError says why the sender could not write out its state, which a member needs. Drivers send it, engines do not.
type SnapshotError struct{ Text string }

func (*SnapshotError) kind() byte { return kindSnapshotError }

// Fields implements [wirefmt.Message].
func (m *SnapshotError) Fields(c *wirefmt.Cursor) { c.Text(&m.Text, MaxSnapshotError) }
