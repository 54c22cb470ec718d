package wire

// InHistory is a message between members of the same history. All other receivers ignore it.
type InHistory interface {
	Message
	History() HistoryID
}

func (m *Raft) History() HistoryID          { return m.HistoryID }
func (m *Forward) History() HistoryID       { return m.HistoryID }
func (m *Ack) History() HistoryID           { return m.HistoryID }
func (m *Expect) History() HistoryID        { return m.HistoryID }
func (m *Read) History() HistoryID          { return m.HistoryID }
func (m *ReadIndex) History() HistoryID     { return m.HistoryID }
func (m *Join) History() HistoryID          { return m.HistoryID }
func (m *Leave) History() HistoryID         { return m.HistoryID }
func (m *Left) History() HistoryID          { return m.HistoryID }
func (m *Fetching) History() HistoryID      { return m.HistoryID }
func (m *Verdict) History() HistoryID       { return m.HistoryID }
func (m *Repropose) History() HistoryID     { return m.HistoryID }
func (m *Reproposed) History() HistoryID    { return m.HistoryID }
func (m *Audit) History() HistoryID         { return m.HistoryID }
func (m *Audited) History() HistoryID       { return m.HistoryID }
func (m *RecoveryRound) History() HistoryID { return m.HistoryID }
func (m *RecoveryAbort) History() HistoryID { return m.HistoryID }
func (m *LogReport) History() HistoryID     { return m.HistoryID }
func (m *Fork) History() HistoryID          { return m.HistoryID }
func (m *Expel) History() HistoryID         { return m.HistoryID }
func (m *SetPolicy) History() HistoryID     { return m.HistoryID }
func (m *Transfer) History() HistoryID      { return m.HistoryID }
