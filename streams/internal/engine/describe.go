package engine

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/internal/base/humanize"
	"github.com/mosaik-go/mosaik/internal/net/reason"
	"github.com/mosaik-go/mosaik/status"
)

// WaitReason returns why Send would block, or the empty string if it would not.
func (s *Sink) WaitReason() string { return s.waitReason().Text }

func (s *Sink) waitReason() reason.Reason {
	if text := s.typeUnknownReason(); text != "" {
		return reason.New(status.CodeItemTypeUnknown, text)
	}
	if !s.IsOnline() {
		r := offlineReason(len(s.Channels()), "consumer", status.CodeNoConsumer)
		if c, at := s.LastClosed(); c != nil {
			code, detail := c.Reason()
			r.Text += fmt.Sprintf("; the channel to %s was closed %s ago: %s",
				s.svc.node.Names.Describe(c.Consumer), humanize.Duration(time.Since(at)), code.Explain(detail))
		}
		return r
	}
	if c, since := s.BlockedBy(); c != nil {
		return reason.Newf(status.CodeBackpressure, "blocked by the consumer on %s, whose last progress was %s ago",
			s.svc.node.Names.Describe(c.Consumer), humanize.Duration(time.Since(since)))
	}
	return reason.Reason{}
}

// WaitReason returns why the consumer is offline, or the empty string if it is online.
func (s *Source) WaitReason() string { return s.waitReason().Text }

func (s *Source) waitReason() reason.Reason {
	if s.IsOnline() {
		return reason.Reason{}
	}
	return offlineReason(len(s.Channels()), "producer", status.CodeNoProducer)
}

// offlineReason returns the reason for an online condition that n peers of the given role do not meet. noPeers is the
// code to use if n is zero.
func offlineReason(n int, role string, noPeers status.Code) reason.Reason {
	if n == 0 {
		return reason.New(noPeers, "no "+role+" is connected")
	}
	return reason.New(status.CodeConditionUnmet, "its online condition is not met with "+humanize.Count(n, role))
}

// Describe adds the producers and consumers of this node to its status. Offline streams are listed first.
func (s *Service) Describe(n *status.Node) {
	sinks, sources := s.snapshot()
	for _, sink := range sinks {
		n.Streams = append(n.Streams, sink.describe())
	}
	for _, src := range sources {
		n.Streams = append(n.Streams, src.describe())
	}
	slices.SortStableFunc(n.Streams, func(a, b status.Stream) int {
		switch {
		case a.Online == b.Online:
			return cmp.Or(cmp.Compare(a.Name, b.Name), a.ID.Compare(b.ID))
		case a.Online:
			return 1
		default:
			return -1
		}
	})
}

func (s *Sink) describe() status.Stream {
	cause := s.waitReason()
	stats := s.Stats()
	return s.svc.describe(status.Stream{
		ID: s.cfg.Stream, Name: s.cfg.Name, Producer: true, Online: s.IsOnline(), Reason: cause.Text, Code: cause.Code,
		Items: stats.Items, Dropped: stats.Dropped, Replaced: stats.Replaced,
	}, s.Channels(), s.Refusals(), nil)
}

func (s *Source) describe() status.Stream {
	cause := s.waitReason()
	out := s.svc.describe(status.Stream{
		ID: s.cfg.Stream, Name: s.cfg.Name, Online: s.IsOnline(), Reason: cause.Text, Code: cause.Code, Note: s.TypeNameNote(),
	}, s.Channels(), s.Refusals(), s)
	for _, c := range out.Channels {
		out.Items += c.Items
		out.Dropped += c.Dropped
		out.Replaced += c.Replaced
	}
	return out
}

// describe fills in the status fields that producers and consumers have in common. src is nil for a producer.
func (s *Service) describe(out status.Stream, channels []*Channel, refused []Refusal, src *Source) status.Stream {
	out.Node = s.self
	out.Channels, out.Refused = make([]status.Channel, 0, len(channels)), []string{}
	for _, c := range channels {
		x := status.Channel{Peer: c.Consumer, Items: c.Items(), Dropped: c.Dropped(), Replaced: c.Replaced(), Waiting: c.Queued()}
		if src != nil {
			x.Peer = c.Producer
			src.mu.Lock()
			x.Waiting = src.buffered[x.Peer].Items
			src.mu.Unlock()
		}
		x.Name = s.node.Names.Name(x.Peer)
		out.Channels = append(out.Channels, x)
	}
	for _, r := range refused {
		out.Refused = append(out.Refused, s.node.Names.Describe(r.Peer)+": "+r.String())
		out.RefusedCodes = append(out.RefusedCodes, reason.FromLink(r.Code))
	}
	return out
}
