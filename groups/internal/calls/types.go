package calls

import (
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/wire"
)

// Outcomes holds the results of calls and reads.
type Outcomes struct {
	Acked  []Ack
	Failed []Failed
	Reads  []ReadReady
}

// Call is one local Execute or Feed. Payload holds Count commands in the driver's encoding, and the engine reads only
// its type prefix; see [wire.Types]. A call is atomic in the log, so its commands have consecutive user indices. The
// driver must not modify a Call between Submit and its completion.
type Call struct {
	Count   int
	Payload []byte        // the payload of a Feed must not be modified even after completion
	Types   wire.Types    // types that Payload is encoded for; updated by the engine on FailedOutdated
	Feed    bool          // complete the call when the leader has appended it, or when it is applied if that is sooner
	Since   time.Duration // time at which the call was made; zero means the time of Submit
	Trace   *wire.Trace   // nil if the call is not traced
	Host    any           // the driver's own data, returned with the call
}

// Failure is the reason why a call finished without being applied on this member.
type Failure uint8

const (
	// With the following failures, the call was not applied and never will be.
	FailedOffline    Failure = iota + 1 // no leader within Patience
	FailedTooLarge                      // exceeds the size limit of a call
	FailedOverloaded                    // the session window is full
	FailedCanceled                      // Cancel came before it was sent
	FailedClosed                        // the group closed before it was sent
	FailedFenced                        // the log no longer accepts commands
	FailedOutdated                      // the payload must be re-encoded for the call's Types
	// FailedUnknown means that the call was sent. It may have been applied or may still be applied, at most once.
	FailedUnknown
)

// Index is a user index: the number of commands in a log prefix. The first command has index 1.
type Index = uint64

// Load is a number of calls and the total size of their payloads in bytes.
type Load struct{ Calls, Bytes int }

// Ack completes a Feed call that the leader has appended at user indices First to First+Count-1. The indices are final
// unless the leader changes before the commit.
type Ack struct {
	Call  *Call
	First Index
}

// Failed reports a failed call.
type Failed struct {
	Call   *Call
	Reason Failure
}

// Read is one strong read.
type Read struct {
	Host any // the driver's own data, returned with the read

	// DirectTimedOut reports that the driver tried to confirm the read itself and received no response in time. The
	// next round then includes all voters.
	DirectTimedOut bool

	since time.Duration
}

// ReadReady is the result of a read. The local state can serve the read once RaftIndex is applied. OK is false if no
// leader confirmed the read within Patience.
type ReadReady struct {
	Read      *Read
	OK        bool
	RaftIndex uint64
}
