package wire

import (
	"github.com/mosaik-go/mosaik/groups/internal/clock"
	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
)

const kindAdvanceTime byte = 70

// AdvanceTime asks the leader to advance the group time to the voters' wall clocks, provided that they agree with To. It
// is sent to the leader.
type AdvanceTime struct {
	HistoryID HistoryID
	To        clock.Time // the sender's wall clock
}

func (*AdvanceTime) kind() byte           { return kindAdvanceTime }
func (m *AdvanceTime) History() HistoryID { return m.HistoryID }

// Fields implements [wirefmt.Message].
func (m *AdvanceTime) Fields(c *wirefmt.Coder) {
	c.Array(m.HistoryID[:])
	groupTime(c, &m.To)
}
