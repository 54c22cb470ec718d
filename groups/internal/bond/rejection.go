package bond

import (
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/backoff"
	"github.com/mosaik-go/mosaik/internal/net/link"
)

// Rejection describes why there is no bond to a peer.
type Rejection struct {
	Code   link.Code
	Reason string // details; may be empty
	Remote bool   // whether the peer rejected the bond
}

// String describes the rejection.
func (r Rejection) String() string {
	if r.Code == link.CodeGroupFailed && r.Remote {
		return "the group failed on that node"
	}
	return r.Code.DisconnectReason(r.Reason, r.Remote)
}

// Permanent reports whether the rejection lasts until one of the nodes gets different settings or a different ticket.
func (r Rejection) Permanent() bool {
	switch r.Code {
	case link.CodeGroupNotAllowed, link.CodeGroupSchemaMismatch, link.CodeGroupInvalidProof, link.CodeGroupInvalidHandshake:
		return true
	default:
		return false
	}
}

// PeerRejection is the latest rejection for a peer, with its backoff state.
type PeerRejection struct {
	Rejection
	Peer          id.PeerID
	backoff.State // the backoff is cut short if the peer connects or its entry changes

	reportedAt   time.Time // time of the last report about this peer
	reportedCode string    // label of the code in that report
}

// minReportInterval limits the rate of reports per peer, because a peer can send any number of rejections.
const minReportInterval = time.Second

// shouldReport reports whether the rejection should be passed to the sink, and records the report. It suppresses
// repetitions and the codes that only mean that a peer is joining or leaving.
func (r *PeerRejection) shouldReport(now time.Time) bool {
	switch r.Code {
	case link.CodeShutdown, link.CodeGroupNotFound, link.CodeUnknownPeer, link.CodeGroupFailed:
		return false
	}
	label := r.Code.Label()
	if label == r.reportedCode || now.Sub(r.reportedAt) < minReportInterval {
		return false
	}
	r.reportedAt, r.reportedCode = now, label
	return true
}

// backoffFor returns the backoff policy for a rejection code. The delays are short for transient causes and long for
// causes that an operator must fix.
func backoffFor(code link.Code) backoff.Policy {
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

// maxFailedPeers limits the number of rejections that are kept for unlisted peers on which the group has failed.
const maxFailedPeers = 64

// nextRejection returns the record for a new rejection. before is the previous record for the peer, or nil.
func nextRejection(before *PeerRejection, peer id.PeerID, r Rejection, now time.Time) *PeerRejection {
	next := &PeerRejection{Rejection: r, Peer: peer}
	if before != nil {
		next.reportedAt, next.reportedCode = before.reportedAt, before.reportedCode
		if before.Code == r.Code {
			next.State = before.State
		}
	}
	next.RecordFailure(backoffFor(r.Code), now)
	return next
}

// truncateReason truncates a reason to the limit of the wire format.
func truncateReason(reason string) string { return reason[:min(len(reason), maxReason)] }
