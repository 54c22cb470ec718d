package wire

import "github.com/mosaik-go/mosaik/internal/base/wirefmt"

const kindMergeOrder byte = 62

// MergeOrder notifies the members of two conflicting histories that an operator wants them to merge. It is sent only to
// peers whose condition includes [DetectsConflicts].
type MergeOrder struct {
	Own   HistoryID // the sender's history
	Other HistoryID
}

func (*MergeOrder) kind() byte { return kindMergeOrder }

// Fields implements [wirefmt.Message].
func (m *MergeOrder) Fields(c *wirefmt.Coder) {
	c.Array(m.Own[:])
	c.Array(m.Other[:])
}
