package bond

import (
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/backoff"
	"github.com/mosaik-go/mosaik/internal/link"
)

// Refusal says why there is no bond to a peer.
type Refusal struct {
	Code   link.Code
	Reason string // more than the code says, may be empty
	Remote bool   // the peer refused
}

// String returns the refusal as text.
func (r Refusal) String() string {
	if r.Code == link.CodeGroupFailed && r.Remote {
		return "the group failed on that node"
	}
	return r.Code.Apart(r.Reason, r.Remote)
}

// Lasting reports whether the two nodes stay apart until one of them is given other settings or another ticket.
func (r Refusal) Lasting() bool {
	switch r.Code {
	case link.CodeGroupNotAllowed, link.CodeGroupSchemaMismatch, link.CodeGroupInvalidProof, link.CodeGroupInvalidHandshake:
		return true
	default:
		return false
	}
}

// PeerRefusal is a refusal that is remembered.
type PeerRefusal struct {
	Refusal
	Peer          id.PeerID
	backoff.State // in a row; the next is made sooner if the peer tries or its entry changes

	told time.Time // when a refusal of the peer was last reported
	what string    // label of its code
}

// reportEvery is the shortest time between two reports about one peer, which can make up as many refusals as it likes.
const reportEvery = time.Second

// report reports whether the refusal is to be reported, and records that. One that only repeats what was reported
// is not, nor is one that says that a peer comes or goes.
func (r *PeerRefusal) report(now time.Time) bool {
	switch r.Code {
	case link.CodeShutdown, link.CodeGroupNotFound, link.CodeUnknownPeer, link.CodeGroupFailed:
		return false
	}
	what := r.Code.Label()
	if what == r.what || now.Sub(r.told) < reportEvery {
		return false
	}
	r.told, r.what = now, what
	return true
}

// pausesFor returns the pauses after refusals of one kind: short for what a moment may change, long for what an
// operator has to repair.
func pausesFor(code link.Code) backoff.Policy {
	switch code {
	case link.CodeGroupNotFound, link.CodeShutdown, link.CodeUnknownPeer, link.CodeGroupFailed:
		return backoff.Exponential(500*time.Millisecond, time.Minute)
	case link.CodeGroupTimeout:
		return backoff.Exponential(time.Second, time.Minute)
	case link.CodeGroupNotAllowed:
		return backoff.Exponential(2*time.Second, time.Minute)
	default:
		return backoff.Exponential(5*time.Second, 5*time.Minute)
	}
}

// failedMost bounds the peers that are remembered because the group failed there, though they are not listed any more.
const failedMost = 64

// remember notes a refusal after those before it, which may be nil.
func remember(before *PeerRefusal, peer id.PeerID, r Refusal, now time.Time) *PeerRefusal {
	next := &PeerRefusal{Refusal: r, Peer: peer}
	if before != nil {
		next.told, next.what = before.told, before.what
		if before.Code == r.Code {
			next.State = before.State
		}
	}
	next.RecordFailure(pausesFor(r.Code), now)
	return next
}

// describe returns what a peer is told and shown about a reason, within the limit of the wire.
func describe(reason string) string {
	if len(reason) > maxReason {
		return reason[:maxReason]
	}
	return reason
}
