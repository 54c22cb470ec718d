package wire

import "github.com/mosaik-go/mosaik/internal/base/wirefmt"

const kindFence byte = 60

// Fence asks the leader to fence the history, which then rejects all commands permanently.
type Fence struct{ HistoryID HistoryID }

func (*Fence) kind() byte           { return kindFence }
func (m *Fence) History() HistoryID { return m.HistoryID }

// Fields implements [wirefmt.Message].
func (m *Fence) Fields(c *wirefmt.Coder) { c.Array(m.HistoryID[:]) }
