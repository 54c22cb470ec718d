package engine

import (
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/link"
	"github.com/mosaik-go/mosaik/internal/names"
	"github.com/mosaik-go/mosaik/internal/transport"
	"github.com/mosaik-go/mosaik/streams/internal/wire"
)

// A consumer that does not allow a producer any more cancels the subscription with a code alone. The producer then asks
// for the reason, so that its status has it too.

// whysMost is how many consumers are asked at a time. The status of the others is less precise.
const whysMost = 16

// denied records that a consumer does not allow this node to produce for it, and asks it why.
func (s *Service) denied(k *Sink, consumer id.PeerID) {
	key := turnedKey{k.cfg.Stream, consumer}
	r := Refusal{Peer: consumer, Code: link.CodeStreamNotAllowed, Detail: deniedDetail, Remote: true}
	s.post(func() {
		s.note(key.stream, r)
		if s.whys[key] || len(s.whys) >= whysMost || s.rt.Context().Err() != nil {
			return
		}
		s.whys[key] = true
		s.rt.Tasks.Go(func() {
			answer, err := transport.Request(s.rt.Context(), s.host, consumer, wire.DeniedProtocol, key.stream[:], wire.MaxDetail)
			s.post(func() {
				delete(s.whys, key)
				if err != nil || len(answer) == 0 {
					return // an older program, or the consumer has changed its mind
				}
				if r := s.turned[key]; r != nil && r.Code == link.CodeStreamNotAllowed {
					r.Detail = names.Line(string(answer), wire.MaxDetail)
				}
			})
		})
	})
}

// deniedDetail is what is known without an answer.
const deniedDetail = "the consumer does not accept the tickets or tags of this node; its status says why"

// serveDenied answers denied: why this node's consumers do not allow the peer.
func (s *Service) serveDenied(c transport.Stream) {
	transport.Respond(c, func(stream id.ID) (reason []byte) {
		s.inLoop(func() {
			_, sources := s.everything()
			for _, src := range sources {
				if t := src.subs[c.Peer()]; src.cfg.Stream == stream && t != nil && t.denied != "" {
					reason = []byte(names.Line(t.denied, wire.MaxDetail))
				}
			}
		})
		return reason
	})
}
