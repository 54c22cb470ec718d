package engine

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/link"
	"github.com/mosaik-go/mosaik/streams/internal/wire"
)

// Limits for requesting the item type of a stream from other nodes.
const (
	askFor    = time.Second // for one request
	askAgain  = time.Second // before nodes that did not respond are queried again
	askAtOnce = 16          // concurrent requests
)

// codeSchemaMismatch is the code for a subscription that is rejected because of its item type.
const codeUnfit = link.CodeStreamSchemaMismatch

// typeSurvey collects what the other producers and consumers of a stream report about its item type.
type opinions struct {
	schema  wire.Schema // the first usable schema; zero if there is none
	any     bool        // a consumer accepts any type
	silent  bool        // a node did not respond
	problem string      // why a reported type cannot be used
}

// merge returns o combined with the flags and the problem of other.
func (o opinions) or(more opinions) opinions {
	o.any, o.silent = o.any || more.any, o.silent || more.silent
	if o.problem == "" {
		o.problem = more.problem
	}
	return o
}

// add records the response of a node. It reports whether the response contains a usable schema.
func (o *opinions) hear(s *Service, k *Sink, peer id.PeerID, said wire.Schema, err error) bool {
	takesAny := said == wire.AnyType
	if errors.Is(err, &link.CloseError{Code: link.CodeUnknownProtocol}) {
		said, err = wire.AnyType, nil // an older release, whose items are text by default
	}
	switch {
	case errors.Is(err, ErrNoStream):
	case err != nil:
		o.silent = true
	case said.Codec == "": // the node does not know the type either
	case takesAny:
		o.any = true
	default:
		schema, err := k.fallback.Adopt(said.Codec, said.Description)
		if err != nil {
			o.problem = fmt.Sprintf("cannot produce the item type of %s: %v", s.node.Names.Describe(peer), err)
			return false
		}
		o.schema = schema
		return true
	}
	return false
}

// surveyProducers queries the other nodes that produce the stream.
func (s *Service) askProducers(k *Sink) opinions {
	catalog := s.disc.Catalog()
	lost := make(map[id.PeerID]bool)
	for p := range catalog.Lost() {
		lost[p.ID()] = true
	}
	var peers []id.PeerID
	for p := range catalog.WithStream(k.cfg.Stream) {
		if !lost[p.ID()] {
			peers = append(peers, p.ID())
		}
	}
	return s.askAll(k, peers)
}

// surveyConsumers queries the consumers on this node, and the consumers that were rejected because of their type.
func (s *Service) askConsumers(k *Sink) (out opinions) {
	if schema, ok := s.consumed(k.cfg.Stream); ok && out.hear(s, k, s.self, schema, nil) {
		return out
	}
	catalog := s.disc.Catalog()
	var peers []id.PeerID
	for _, r := range k.Refusals() {
		if _, known := catalog.Get(r.Peer); known && r.Code == codeUnfit && r.Peer != s.self {
			peers = append(peers, r.Peer)
		}
	}
	return s.askAll(k, peers).or(out)
}

// surveyPeers queries the peers concurrently until one of them reports a usable type.
func (s *Service) askAll(k *Sink, peers []id.PeerID) (out opinions) {
	ctx, enough := context.WithCancel(k.fallback.ctx)
	defer enough()
	var mu sync.Mutex // guards out
	var asking sync.WaitGroup
	slots := make(chan struct{}, askAtOnce)
	for _, peer := range peers {
		if slots <- struct{}{}; ctx.Err() != nil {
			break
		}
		asking.Go(func() {
			defer func() { <-slots }()
			one, cancel := context.WithTimeout(ctx, askFor)
			defer cancel()
			said, err := s.Schema(one, peer, k.cfg.Stream)
			mu.Lock()
			defer mu.Unlock()
			if ctx.Err() == nil && out.hear(s, k, peer, said, err) {
				enough()
			}
		})
	}
	asking.Wait()
	return out
}
