package engine

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/streams/internal/wire"
)

// Limits for requesting the item type of a stream from other nodes.
const (
	surveyTimeout     = time.Second // for one request
	surveyRetryDelay  = time.Second // before nodes that did not respond are queried again
	maxSurveyRequests = 16          // concurrent requests
)

// codeSchemaMismatch is the code for a subscription that is rejected because of its item type.
const codeSchemaMismatch = link.CodeStreamSchemaMismatch

// typeSurvey collects what the other producers and consumers of a stream report about its item type.
type typeSurvey struct {
	schema     wire.Schema // the first usable schema; zero if there is none
	acceptsAny bool        // a consumer accepts any type
	noResponse bool        // a node did not respond
	problem    string      // why a reported type cannot be used
}

// merge returns o combined with the flags and the problem of other.
func (ts typeSurvey) merge(other typeSurvey) typeSurvey {
	ts.acceptsAny, ts.noResponse = ts.acceptsAny || other.acceptsAny, ts.noResponse || other.noResponse
	ts.problem = cmp.Or(ts.problem, other.problem)
	return ts
}

// add records the response of a node. It reports whether the response contains a usable schema.
func (ts *typeSurvey) add(s *Service, sink *Sink, peer id.PeerID, reported wire.Schema, err error) bool {
	switch {
	case errors.Is(err, ErrNoStream):
	case err != nil:
		ts.noResponse = true
	case reported.Codec == "": // the node does not know the type either
	case reported == wire.AnyType:
		ts.acceptsAny = true
	default:
		schema, err := sink.fallback.Adopt(reported.Codec, reported.Description)
		if err != nil {
			ts.problem = fmt.Sprintf("cannot produce the item type of %s: %v", s.node.Names.Describe(peer), err)
			return false
		}
		ts.schema = schema
		return true
	}
	return false
}

// surveyProducers queries the other nodes that produce the stream.
func (s *Service) surveyProducers(sink *Sink) typeSurvey {
	catalog := s.disc.Catalog()
	lost := make(map[id.PeerID]bool)
	for p := range catalog.Lost() {
		lost[p.ID()] = true
	}
	var peers []id.PeerID
	for p := range catalog.WithStream(sink.cfg.Stream) {
		if !lost[p.ID()] {
			peers = append(peers, p.ID())
		}
	}
	return s.surveyPeers(sink, peers)
}

// surveyConsumers queries the consumers on this node, and the consumers that were rejected because of their type.
func (s *Service) surveyConsumers(sink *Sink) (out typeSurvey) {
	if schema, ok := s.consumerSchema(sink.cfg.Stream); ok && out.add(s, sink, s.self, schema, nil) {
		return out
	}
	catalog := s.disc.Catalog()
	var peers []id.PeerID
	for _, r := range sink.Refusals() {
		if _, known := catalog.Get(r.Peer); known && r.Code == codeSchemaMismatch && r.Peer != s.self {
			peers = append(peers, r.Peer)
		}
	}
	return s.surveyPeers(sink, peers).merge(out)
}

// surveyPeers queries the peers concurrently until one of them reports a usable type.
func (s *Service) surveyPeers(sink *Sink, peers []id.PeerID) (out typeSurvey) {
	ctx, stop := context.WithCancel(sink.fallback.ctx)
	defer stop()
	timeout := surveyTimeout + 2*s.networkAllowance() // for the handshake and for the request
	var mu sync.Mutex                                 // guards out
	var requests sync.WaitGroup
	slots := make(chan struct{}, maxSurveyRequests)
	for _, peer := range peers {
		slots <- struct{}{}
		if ctx.Err() != nil {
			break
		}
		requests.Go(func() {
			defer func() { <-slots }()
			requestCtx, cancel := context.WithTimeout(ctx, timeout)
			defer cancel()
			reported, err := s.Schema(requestCtx, peer, sink.cfg.Stream)
			mu.Lock()
			defer mu.Unlock()
			if ctx.Err() == nil && out.add(s, sink, peer, reported, err) {
				stop()
			}
		})
	}
	requests.Wait()
	return out
}
