package wire

// Level says how much of the messages a program understands. Members tell each other theirs when they connect, so that a
// group can have members of several releases. Level 0 is that of programs that tell none.
const Level = 2

// Condition is what a Hello says of its sender from level 1 on. A program ignores the bits that it does not know.
type Condition uint64

const (
	ConditionPresent Condition = 1 << iota // set in each condition
	Closing                                // the sender's process ends, and its membership stays
	Stalled                                // the sender's disk confirms no writes
	WantsVote                              // the sender wants a vote, although it has no durable log
	DetectsConflicts                       // the sender's release sets Protected and reads MergeOrder
	Protected                              // the sender's history is on disk and was bootstrapped by a quorum
)

// For returns a message as a program of the given level reads it.
func ForLevel(level int, m Message) Message {
	if h, is := m.(*Hello); is && level < 1 && h.Condition != 0 {
		old := *h
		old.Condition = 0
		return &old
	}
	if f, is := m.(*Forward); is && level < 2 && f.Traced {
		old := *f
		old.Traced = false
		return &old
	}
	return m
}
