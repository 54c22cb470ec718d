// Package timeouts declares the waits that grow on slow links and slow disks. Its test checks
// docs/internals/timeouts.md against them.
package timeouts

import (
	"cmp"
	"time"
)

// Wait is a fixed time, which allows for busy hosts, plus a number of round trips and of disk syncs.
type Wait struct {
	Fixed      time.Duration // zero if each use has its own fixed time
	RoundTrips float64
	Syncs      int
	Max        time.Duration // limits the total; zero means no limit
}

// For returns the duration of the wait on fast disks.
func (w Wait) For(rtt time.Duration) time.Duration { return w.ForDisk(rtt, 0) }

// ForDisk returns the duration of the wait, given the round-trip time and the sync latency.
func (w Wait) ForDisk(rtt, sync time.Duration) time.Duration {
	d := w.Fixed + time.Duration(w.RoundTrips*float64(rtt)) + time.Duration(w.Syncs)*sync
	return min(d, cmp.Or(w.Max, d))
}

// Latency returns the round-trip time that groups and requests allow for, given the measured one. The fixed times cover a fast
// link, and a peer cannot extend a wait without limit.
func Latency(rtt time.Duration) time.Duration {
	if rtt < 20*time.Millisecond {
		return 0
	}
	return min(rtt, 3*time.Second)
}

const (
	// response is the number of round trips for one response. A lost packet is retransmitted after one round trip, and again
	// after two more.
	response = 4
	// SyncsPerWrite allows for one write. An announced sync latency is rounded down by up to a half, and varies.
	SyncsPerWrite = 3
)

// The waits of connections.
var (
	Response     = Wait{RoundTrips: response}              // any single response
	TCPHandshake = Wait{Fixed: time.Second, RoundTrips: 2} // how long a QUIC dial waits for it
	Dial         = Wait{RoundTrips: 1 + response}          // the handshake after the peer has accepted a TCP connection
	Redial       = Wait{RoundTrips: 6}                     // the handshakes of TCP, TLS and the hello
)

// The waits of groups.
var (
	BondHandshake   = Wait{Fixed: 5 * time.Second, RoundTrips: 2}
	BondDrain       = Wait{Fixed: time.Second, RoundTrips: response}           // the next write to a link that drains
	ElectionTurn    = Wait{RoundTrips: 1.5}                                    // a pre-vote and the delivery of the vote requests
	DurableResponse = Wait{RoundTrips: response, Syncs: 2 * SyncsPerWrite}     // follows a write on both sides
	GroupChange     = Wait{RoundTrips: 2 * response, Syncs: 2 * SyncsPerWrite} // an election and a commit
	BackupHold      = Wait{RoundTrips: 2}                                      // its release, with one retransmission
)

// The waits of collections. A member reports the sum of the round-trip time and the sync latency to its clients, so a wait of a
// client for a quorum must have as many syncs as round trips.
var (
	SilentMember    = Wait{Fixed: 800 * time.Millisecond, RoundTrips: 2}  // any byte, while calls are in progress
	StalledMember   = Wait{RoundTrips: response, Syncs: response}         // any call that needs a quorum
	ClientHandshake = Wait{Fixed: 10 * time.Second, RoundTrips: response} // the first frame, or the acceptance of a session
	OpenSession     = Wait{RoundTrips: 6}                                 // includes fetching the member's entry
	Commands        = Wait{RoundTrips: 4, Syncs: 4}                       // two commands and a retransmission of each
	InitialLease    = Wait{RoundTrips: 2 * response, Syncs: 2 * response} // the grant of a lock and its first renewal
	WaiterTurn      = Wait{RoundTrips: 1, Syncs: 4}                       // a waiter learns of a write, and responds with its own
)

// The waits of run-time collections, in addition to Request.
var (
	ReadDefinitions = Wait{Syncs: 2 * SyncsPerWrite}  // includes an election
	ApplyDefinition = Wait{Syncs: 10 * SyncsPerWrite} // a bootstrap, and the commands that configure the collection
)

// The waits of streams, functions, the HTTP server and the command.
var (
	StreamResponse = Wait{RoundTrips: response, Max: 15 * time.Second}
	Hedge          = Wait{RoundTrips: 1.5}
	Request        = Wait{RoundTrips: 8, Max: 20 * time.Second} // a new connection, a stream, and a call that needs a quorum
)

// BackupReceiver is how long a node waits for the receiver of a backup to read more data. An uploader pauses for minutes while it
// repeats a part, and an interrupted backup starts from the beginning.
const BackupReceiver = 10 * time.Minute

// StreamSubTag is the tag of the node of "mosaik stream sub". That command's output may be a pager that nobody reads,
// so a producer disconnects it after streams.DefaultStallTimeout, unless the producer has its own StallTimeout.
const StreamSubTag = "mosaik-stream-sub"
