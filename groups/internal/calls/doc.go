// Package calls implements exactly-once calls and strong reads for the consensus engine. A [Session] sends a member's
// calls to the leader, so that the log holds each call once and in order. On the leader, a [Queue] batches the calls of
// all members into log entries. [Reads] implements both sides of the ReadIndex protocol.
//
// The package makes no decisions about membership or leadership, which the engine passes in. Its types are not safe for
// concurrent use.
package calls

import (
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/id"
)

// Env is the environment that the components of one member share.
type Env struct {
	Settings
	Engine Engine
}

// Settings holds the configuration of a member.
type Settings struct {
	Self            id.PeerID
	MaxEntryBytes   int           // limit on the payloads that are batched into one log entry
	MaxCallBytes    int           // limit on one call, if that is higher
	MaxPendingCalls int           // limit on the number of calls in a session
	MaxPendingBytes int           // limit on their total size
	MaxQueueBytes   int           // limit on the calls in the leader's queue; zero means 64 MiB
	Patience        time.Duration // timeout for calls and reads that no leader accepts
	Heartbeat       time.Duration
	Typed           bool // whether payloads start with the type of their commands

	// Rewrite, if not nil, re-encodes a payload for another list of types. It returns nil if those types cannot
	// represent the commands. It must not modify payload.
	Rewrite func(payload []byte, commands int, from, to wire.Types) []byte

	// The following fields inject bugs for the simulator.
	AcceptDuplicates bool // the leader accepts calls that it already has
	AcceptGaps       bool // the leader accepts calls out of order
	JoinSentReads    bool // a read joins a request that has been sent
}

// Engine is the interface through which the components reach the engine.
type Engine interface {
	Now() time.Duration        // the driver's monotonic clock
	HistoryID() wire.HistoryID // ID of the member's history
	Member() uint64            // the member's ID in that history
	Send(to id.PeerID, m wire.Message)
	Out() *Outcomes // results for the driver, delivered with the next flush
}

// TooLarge reports whether a payload exceeds the limit on one call.
func (s *Settings) TooLarge(payload []byte) bool {
	return len(payload) > max(s.MaxCallBytes, s.MaxEntryBytes)
}
