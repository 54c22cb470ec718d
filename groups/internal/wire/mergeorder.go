package wire

import "github.com/mosaik-go/mosaik/internal/base/wirefmt"

const kindMergeOrder byte = 62

// MergeOrder notifies the members of two conflicting histories that an operator wants to merge one into the other.
type MergeOrder struct{ Keep, Drop HistoryID }

func (*MergeOrder) kind() byte { return kindMergeOrder }

// Fields implements [wirefmt.Message].
func (m *MergeOrder) Fields(c *wirefmt.Coder) {
	c.Array(m.Keep[:])
	c.Array(m.Drop[:])
}
