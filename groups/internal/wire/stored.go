package wire

import "github.com/mosaik-go/mosaik/internal/base/wirefmt"

const (
	kindStored             byte = 64
	kindReadIndexAnnounced byte = 65 // a ReadIndex followed by its term
)

// Stored announces that the leader's log is durable up to an index, and that the recipient and the leader are a quorum for those
// entries. If the leader sends an append at the same time, it uses Raft.Stored instead.
type Stored struct {
	HistoryID HistoryID
	Member    uint64 // the voter; its node may have joined again as another member
	Term      uint64
	Index     uint64 // raft index
}

func (*Stored) kind() byte           { return kindStored }
func (m *Stored) History() HistoryID { return m.HistoryID }

// Fields implements [wirefmt.Message].
func (m *Stored) Fields(c *wirefmt.Coder) {
	c.Array(m.HistoryID[:])
	wirefmt.Uint(c, &m.Member)
	wirefmt.Uint(c, &m.Term)
	wirefmt.Uint(c, &m.Index)
}
