package engine

import (
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/names"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/net/transport"
	"github.com/mosaik-go/mosaik/streams/internal/wire"
)

// A consumer that stops allowing a producer cancels the subscription with only a code. The producer then requests the
// reason, so that its status can show it.

// maxReasonRequests limits the number of concurrent requests for a reason. Beyond the limit, the status shows
// deniedDetail.
const maxReasonRequests = 16

// recordDenial records that a consumer does not allow this node as a producer, and requests the reason from it.
func (s *Service) recordDenial(sink *Sink, consumer id.PeerID) {
	key := refusalKey{sink.cfg.Stream, consumer}
	r := Refusal{Peer: consumer, Code: link.CodeStreamNotAllowed, Detail: deniedDetail, Remote: true}
	s.post(func() {
		s.recordRefusal(key.stream, r)
		if s.reasonRequests[key] || len(s.reasonRequests) >= maxReasonRequests || s.rt.Context().Err() != nil {
			return
		}
		s.reasonRequests[key] = true
		s.rt.Tasks.Go(func() {
			response, err := transport.Request(s.rt.Context(), s.host, consumer, wire.DeniedProtocol, key.stream[:], wire.MaxDetail)
			s.post(func() {
				delete(s.reasonRequests, key)
				if err != nil || len(response) == 0 {
					return // the peer is unreachable, or allows this node again
				}
				if r := s.refusals[key]; r != nil && r.Code == link.CodeStreamNotAllowed {
					r.Detail = names.Line(string(response), wire.MaxDetail)
				}
			})
		})
	})
}

// deniedDetail is the detail that the status shows if the consumer's reason is unknown.
const deniedDetail = "the consumer does not accept the tickets or tags of this node; see its status for the reason"

// serveDenied handles wire.DeniedProtocol. It responds with the reason why this node's consumers do not allow the peer.
func (s *Service) serveDenied(c transport.Stream) {
	transport.Respond(c, func(stream id.ID) (reason []byte) {
		s.runInLoop(func() {
			_, sources := s.snapshot()
			for _, src := range sources {
				if sub := src.subs[c.Peer()]; src.cfg.Stream == stream && sub != nil && sub.denied != "" {
					reason = []byte(names.Line(sub.denied, wire.MaxDetail))
				}
			}
		})
		return reason
	})
}
