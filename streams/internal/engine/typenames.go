package engine

import (
	"context"
	"fmt"
	"iter"
	"maps"
	"strings"
	"sync/atomic"
	"time"

	"github.com/mosaik-go/mosaik/codec"
	"github.com/mosaik-go/mosaik/discovery"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/streams/internal/wire"
)

// A stream without a name has the name of its item type, so a program in which that type has been renamed or moved waits for another
// stream. A consumer without a producer therefore looks for a stream that differs only in that name, and mentions it in its status.

const (
	// typeNameDelay is how long a new consumer waits for its own producers before it asks for the types of other streams.
	typeNameDelay = time.Second
	// typeNameRetryDelay is how long a consumer waits before it asks again for a type that a producer did not report.
	typeNameRetryDelay = 30 * time.Second
)

// typeNameSearch is a consumer's search for its stream under another type name.
type typeNameSearch struct {
	note atomic.Pointer[string] // describes the stream that was found; nil if there is none

	// The following fields are owned by the loop.
	checks map[id.ID]typeCheck // for the announced streams whose type has been requested
	asking bool                // a request is in flight
}

// typeCheck is the result of a request for the item type of another stream.
type typeCheck struct {
	isSame  bool
	retryAt time.Time // zero if the producer has reported the type
}

// otherStream is a stream that a node announces.
type otherStream struct {
	id       id.ID
	label    string
	producer id.PeerID
}

// mayBeUnnamed reports whether the stream may have the name of a declared type. The label of such a stream has a package name.
func (o otherStream) mayBeUnnamed() bool { return strings.Contains(o.label, ".") }

// name returns the argument of streams.Named that selects the stream. The label lacks the package path, and may be truncated.
func (o otherStream) name() string {
	if id.Of(o.label) == o.id {
		return o.label
	}
	return o.id.String()
}

// TypeNameNote describes a stream that differs from the consumer's stream only in the name of its item type. It returns an empty string
// if the consumer knows no such stream, or has a producer.
func (s *Source) TypeNameNote() string {
	if note := s.typeNames.note.Load(); note != nil {
		return *note
	}
	return ""
}

// searchTypeNames updates the note of a consumer, and requests the next type that it needs for that.
func (s *Service) searchTypeNames(src *Source, catalog discovery.Catalog, plan *pass) {
	search := &src.typeNames
	if !src.cfg.Unnamed || len(src.subs) > 0 {
		search.note.Store(nil)
		return
	}
	if due := src.started.Add(typeNameDelay); plan.now.Before(due) {
		plan.wakeAt(due)
		return
	}
	var note *string
	announced := map[id.ID]bool{}
	for other := range otherStreams(catalog, src.cfg.Stream) {
		announced[other.id] = true
		switch check, asked := search.checks[other.id]; {
		case note != nil:
		case check.isSame:
			note = new(fmt.Sprintf("%s produces the stream %q, whose item type differs only in its name or package path; "+
				"to receive it, pass streams.Named(%q)", s.node.Names.Describe(other.producer), other.label, other.name()))
		case asked && check.retryAt.IsZero():
		case plan.now.Before(check.retryAt):
			plan.wakeAt(check.retryAt)
		case !search.asking:
			s.checkType(src, other)
		}
	}
	maps.DeleteFunc(search.checks, func(stream id.ID, _ typeCheck) bool { return !announced[stream] })
	search.note.Store(note)
}

// otherStreams yields the announced streams other than own that may have the name of a type, once for each producer.
func otherStreams(catalog discovery.Catalog, own id.ID) iter.Seq[otherStream] {
	return func(yield func(otherStream) bool) {
		for p := range catalog.All() {
			for _, stream := range p.Streams() {
				other := otherStream{stream, p.NameOf(stream), p.ID()}
				if stream != own && other.mayBeUnnamed() && !yield(other) {
					return
				}
			}
		}
	}
}

// checkType requests the item type of another stream in the background, and records whether the consumer has that type.
func (s *Service) checkType(src *Source, other otherStream) {
	search := &src.typeNames
	search.asking = true
	s.rt.Tasks.Go(func() {
		ctx, cancel := context.WithTimeout(s.rt.Context(), surveyTimeout+2*s.networkAllowance())
		defer cancel()
		schema, err := s.Schema(ctx, other.producer, other.id)
		check := typeCheck{isSame: err == nil && src.cfg.hasTypeOf(other, schema)}
		if err != nil || schema.Codec == "" { // an empty codec means that the producer does not know its type yet
			check.retryAt = time.Now().Add(typeNameRetryDelay)
		}
		s.post(func() {
			if search.checks == nil {
				search.checks = map[id.ID]typeCheck{}
			}
			search.checks[other.id], search.asking = check, false
		})
	})
}

// hasTypeOf reports whether the items of another stream with that schema have the consumer's type, apart from its name.
func (c *SourceConfig) hasTypeOf(other otherStream, schema wire.Schema) bool {
	switch {
	case schema.Codec != c.Codec:
		return false
	case c.Description == "": // all types of such a codec have the same schema, so only a new package path can be recognized
		return schema == c.Schema && other.label == c.Name
	default:
		return codec.Respell(c.Description, schema.Description) == schema.Description
	}
}
