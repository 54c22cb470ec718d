// Package genesis implements two protocols for the histories of a group: the ballot that bootstraps a history, and the
// merge of two separate histories. The package does no I/O and reads no clock. [Ballot] and [Campaign] are the acceptor
// and proposer of a bootstrap. [MergeState] is the merge state that replicas derive from the log, and [Merger] decides
// the leader's next step.
//
// # Merging
//
// [Decide] determines whether two histories merge, and selects the winner. The leader of the loser takes four steps:
//
//   - It freezes the history with a log entry. The history then rejects commands, so its content is final.
//   - It asks the leader of the winning history to absorb it. That leader grants the request with an entry in its own
//     log.
//   - It reproposes its commands in the winning history, in order and with their original sessions and sequence
//     numbers. Each command is therefore accepted once, even after retries or merges through other histories.
//   - Once all commands are committed there, the winner finalizes the merge, and the loser dissolves with a final log
//     entry. Its members join the winning history.
//
// A history can be reproposed only if its log reaches back to the point where the two histories diverged. Otherwise it
// counts as compacted. If it loses nevertheless, the third step is skipped and its members pass its state to the
// application. By default such a merge needs an operator's order.
//
// An attempt that makes no progress is aborted: the history thaws and later retries with a higher attempt number.
// Responses to earlier attempts are ignored. A history grants requests only while it is not frozen. If two frozen
// histories wait for each other, the history with the higher key thaws. Dissolved histories therefore cannot form a
// cycle, because each history in the cycle would have had to grant a request before it froze.
package genesis

import "github.com/mosaik-go/mosaik/groups/internal/wire"

// ID identifies a history.
type ID = wire.HistoryID

// Key ranks the histories of a group for a merge.
type Key struct {
	// Compacted means that the log lacks commands that would have to be reproposed in the other history. A Freeze entry also has it
	// if the commands must not be reproposed.
	Compacted bool
	Forced    uint64 // number of forced forks that led to this history
	Commands  uint64 // number of committed commands
	ID        ID
}

// Outranks compares two histories of which only the keys are known.
func (k Key) Outranks(o Key) bool { return Side{Key: k}.outranks(Side{Key: o}) }
