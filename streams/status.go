package streams

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/humanize"
	"github.com/mosaik-go/mosaik/internal/base/names"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/streams/internal/engine"
)

// Refusal describes why there is no channel with a peer.
type Refusal struct {
	Peer   PeerID
	Reason Reason    // zero while the first attempt is in progress
	Detail string    // additional information for humans
	Remote bool      // the peer made the decision, not this node
	Since  time.Time // time of the first consecutive failure; zero if unknown
	Tries  int       // number of consecutive failures
	// Retry is the time of the next attempt, unless a change triggers an earlier attempt. It is zero if no attempt is
	// scheduled.
	Retry time.Time

	names *names.Table
}

// String describes the refusal.
func (r Refusal) String() string {
	return r.names.Describe(r.Peer) + ": " + engine.Refusal{Code: link.Code(r.Reason), Detail: r.Detail, Remote: r.Remote, Failures: r.Tries}.String()
}

func wrapRefusals(table *names.Table, in []engine.Refusal) []Refusal {
	out := make([]Refusal, len(in))
	for i, r := range in {
		out[i] = Refusal{
			names: table,
			Peer:  r.Peer, Reason: Reason(r.Code), Detail: r.Detail, Remote: r.Remote,
			Since: r.Since, Tries: r.Failures, Retry: r.NextAttempt,
		}
	}
	return out
}

// Status is a snapshot of the state of a producer or consumer.
type Status struct {
	Name     string
	Stream   id.ID
	Producer bool // true for a producer, false for a consumer
	Online   bool
	// Reason explains why the producer or consumer is offline, or which slow consumer blocks Send. It is empty
	// otherwise.
	Reason string
	// Note names another possible cause if there is no channel, such as peers with a different network secret,
	// or a stream that differs only in the name of its item type.
	Note     string
	Channels []Channel
	Refused  []Refusal
	Stats    Stats
}

// Status returns the state of the producer, including its consumers and the recently rejected peers.
func (p *Producer[T]) Status() Status {
	s := producerStatus(p.svc, p.sink, p.name, p.started)
	if p.lifetime.Err() != nil {
		s.Online, s.Reason = false, "it is closed"
	}
	return s
}

// producerStatus returns the status of a producer that was created at the time started.
func producerStatus(svc *engine.Service, sink *engine.Sink, name string, started time.Time) Status {
	s := Status{
		Name: name, Stream: sink.Config().Stream, Producer: true, Online: sink.IsOnline(), Reason: sink.WaitReason(),
		Channels: wrapChannels(svc.Names(), sink.Channels()), Refused: wrapRefusals(svc.Names(), sink.Refusals()), Stats: producerStats(sink, started),
	}
	s.setNote(svc)
	return s
}

// setNote sets s.Note if there is no channel.
func (s *Status) setNote(svc *engine.Service) {
	if len(s.Channels) == 0 {
		s.Note = svc.Note()
	}
}

// Status returns the state of the consumer, including its producers and the producers that it is not subscribed to.
func (c *Consumer[T]) Status() Status {
	s := Status{
		Name: c.name, Stream: c.id, Online: c.IsOnline(),
		Channels: c.Producers(), Refused: wrapRefusals(c.svc.Names(), c.src.Refusals()), Stats: c.Stats(),
	}
	s.Reason = c.src.WaitReason()
	s.setNote(c.svc)
	s.Note = cmp.Or(c.src.TypeNameNote(), s.Note)
	return s
}

// String describes the status in a few lines.
func (s Status) String() string {
	var b strings.Builder
	what, others := "consumer", "producer"
	if s.Producer {
		what, others = "producer", "consumer"
	}
	state := "online"
	if !s.Online {
		state = "offline"
	}
	if s.Reason != "" {
		state += ": " + s.Reason
	}
	fmt.Fprintf(&b, "%s of %q (%s), %s, %s", what, s.Name, s.Stream.Short(), state, humanize.Count(len(s.Channels), others))
	if len(s.Channels) == 0 && len(s.Refused) == 0 && !s.Producer {
		b.WriteString("; no known node produces the stream")
	}
	if s.Note != "" {
		fmt.Fprintf(&b, "\n  %s", s.Note)
	}
	fmt.Fprintf(&b, "\n  %v", s.Stats)
	for _, c := range s.Channels {
		fmt.Fprintf(&b, "\n  %v", c)
	}
	for _, r := range s.Refused {
		fmt.Fprintf(&b, "\n  no channel with %v", r)
	}
	return b.String()
}
