package streams

import (
	"fmt"
	"strings"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/backoff"
	"github.com/mosaik-go/mosaik/internal/humanize"
	"github.com/mosaik-go/mosaik/internal/link"
	"github.com/mosaik-go/mosaik/internal/names"
	"github.com/mosaik-go/mosaik/streams/internal/engine"
)

// Refusal says which peer has no channel, and why.
type Refusal struct {
	Peer   PeerID
	Reason Reason    // zero while an attempt is under way
	Detail string    // more than the reason says
	Remote bool      // the other side decided
	Since  time.Time // of the first in a row, zero if not known
	Tries  int       // in a row
	Retry  time.Time // not tried again before, unless something changes; zero: not until then

	names *names.Table
}

// String describes the refusal.
func (r Refusal) String() string {
	return r.names.Describe(r.Peer) + ": " + engine.Refusal{Code: link.Code(r.Reason), Detail: r.Detail, Remote: r.Remote, State: backoff.State{Failures: r.Tries}}.String()
}

func refusals(table *names.Table, in []engine.Refusal) []Refusal {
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

// Status is what a producer or consumer knows about itself at one moment.
type Status struct {
	Name     string
	Stream   id.ID
	Producer bool // of a producer
	Online   bool
	Reason   string // why Send waits: it is not online, or a consumer is slow; empty when there is no reason
	Note     string // what else may keep others away while there is no channel, such as another network secret
	Channels []Channel
	Refused  []Refusal
	Stats    Stats
}

// Status returns the state of the producer: its consumers, and who was refused lately.
func (p *Producer[T]) Status() Status {
	s := producerStatus(p.svc, p.sink, p.name, p.began)
	if p.life.Err() != nil {
		s.Online, s.Reason = false, "it is closed"
	}
	return s
}

// producerStatus returns the state of a producer that has existed since began.
func producerStatus(svc *engine.Service, sink *engine.Sink, name string, began time.Time) Status {
	s := Status{
		Name: name, Stream: sink.Config().Stream, Producer: true, Online: sink.IsOnline(), Reason: sink.Why(),
		Channels: channels(svc.Names(), sink.Channels()), Refused: refusals(svc.Names(), sink.Refusals()), Stats: producerStats(sink, began),
	}
	s.note(svc)
	return s
}

// note fills in the note.
func (s *Status) note(svc *engine.Service) {
	if len(s.Channels) == 0 {
		s.Note = svc.Note()
	}
}

// Status returns the state of the consumer: its producers, and those that it has no subscription with.
func (c *Consumer[T]) Status() Status {
	s := Status{
		Name: c.name, Stream: c.id, Online: c.IsOnline(),
		Channels: c.Producers(), Refused: refusals(c.svc.Names(), c.src.Refusals()), Stats: c.Stats(),
	}
	s.Reason = c.src.Why()
	s.note(c.svc)
	return s
}

// String explains the state in a few lines.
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
		b.WriteString("; no node that is known produces the stream")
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
