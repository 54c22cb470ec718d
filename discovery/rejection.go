package discovery

import (
	"time"

	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/net/transport"
)

// warnRepeatInterval is the minimum time between two warnings of the same kind. The counters still record every
// occurrence.
const warnRepeatInterval = time.Minute

// countRejection counts a rejection in the metrics and the status.
func (s *store) countRejection(reason string) {
	s.metrics.rejected.WithLabelValues(reason).Inc()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.rejected[reason]++
}

// isRejection reports whether a close code means that the peer was rejected, as opposed to a normal close or a
// connection failure.
func isRejection(code link.Code) bool {
	switch code {
	case link.CodeSuccess, link.CodeShutdown, link.CodeUnneeded, link.CodeUnexpectedClose, link.CodeCancelled, link.CodeTimeout:
		return false
	default:
		return true
	}
}

// onRejected records that a peer rejected this node.
func (d *Discovery) onRejected(p PeerID, cause *link.CloseError) {
	s := d.store
	s.mu.Lock()
	s.rejectedByPeers[cause.Code.Label()]++
	warn := cause.Code != link.CodeOverloaded && s.shouldWarnLocked("rejected by "+cause.Code.Label())
	s.mu.Unlock()
	if warn {
		d.log.Warn("rejected by a peer", "peer", p, "reason", cause.Reason())
	}
}

// raiseIncarnation is called when a peer treats this node as departed. That happens if an earlier run departed with the
// same incarnation.
func (d *Discovery) raiseIncarnation() {
	if !d.closed() {
		d.host.ExceedIncarnation(transport.Incarnation(d.store.local().Start()+1), transport.SilentForever)
	}
}

// checkClockDrift records a peer whose wall clock differs by more than MaxClockDrift. Both sides of a link run this
// check.
func (d *Discovery) checkClockDrift(p PeerID, peerTime time.Time) {
	offset := peerTime.Sub(d.env.Clock())
	ahead := offset > 0
	offset = max(offset, -offset)
	if offset <= d.cfg.MaxClockDrift {
		return
	}
	s := d.store
	s.mu.Lock()
	s.drift = &DriftStatus{Peer: p, Off: offset, Ahead: ahead, At: time.Now()}
	warn := s.shouldWarnLocked("drift")
	s.mu.Unlock()
	if warn {
		d.log.Warn("clock drift between a peer and this node; tickets may expire too early or too late",
			"peer", p, "off", offset, "ahead", ahead)
	}
}

// shouldWarnLocked reports whether a warning of this kind may be logged now. The set of kinds is bounded, because kinds
// never contain data from peers.
func (s *store) shouldWarnLocked(kind string) bool {
	now := time.Now()
	if last, ok := s.warnedAt[kind]; ok && now.Sub(last) < warnRepeatInterval {
		return false
	}
	s.warnedAt[kind] = now
	return true
}
