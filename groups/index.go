package groups

import "fmt"

// Index is the position of a command in the history of a group. The first committed command has index 1, and zero is
// the position before it. Internal Raft entries are not counted.
type Index uint64

// Range is an inclusive range of indices. The commands of one call always occupy a contiguous range.
type Range struct{ First, Last Index }

// Len returns the number of indices in the range. It is zero for the zero value.
func (r Range) Len() int {
	if r.First == 0 || r.Last < r.First {
		return 0
	}
	return int(r.Last-r.First) + 1
}

// Contains reports whether i lies in the range.
func (r Range) Contains(i Index) bool { return r.First <= i && i <= r.Last }

// String returns "first-last", or a single number if the range contains one index.
func (r Range) String() string {
	if r.First == r.Last {
		return fmt.Sprint(uint64(r.First))
	}
	return fmt.Sprintf("%d-%d", uint64(r.First), uint64(r.Last))
}

// Result is the state machine's result for a command or a query. For a command, Index is the index of the command. For
// a query, Index is the number of commands that had been applied to the state that it read.
type Result[R any] struct {
	Value R
	Index Index
}

// Batch holds the results of [Group.ExecuteMany], in the order of the commands, and the indices of the commands.
type Batch[R any] struct {
	Values []R
	Range  Range
}

// Consistency selects the consistency level of a query.
type Consistency uint8

const (
	// Weak reads the local state without contacting other members, so it also works offline. It waits only while the
	// state machine is busy or replays the stored log, and for up to ten seconds while a new member synchronizes; see
	// [Group.Query]. The result may be arbitrarily stale, but is never older than a result that this member has returned since
	// it started.
	Weak Consistency = iota
	// Strong reads are linearizable: the result reflects every command that was acknowledged to any caller before the
	// query started. The member requests a read index from the leader, which confirms its leadership with a quorum
	// (ReadIndex, section 6.4 of Ongaro's dissertation). The request of one of three voters is such a confirmation itself.
	// The member then reads its local state once it has applied that index.
	Strong
)

// String returns "weak" or "strong".
func (c Consistency) String() string {
	switch c {
	case Weak:
		return "weak"
	case Strong:
		return "strong"
	default:
		return fmt.Sprintf("consistency %d", uint8(c))
	}
}
