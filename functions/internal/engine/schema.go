package engine

import (
	"context"
	"errors"

	"github.com/mosaik-go/mosaik/functions/internal/wire"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/node/service"
)

// ErrNotServed reports that a node does not serve a function.
var ErrNotServed = errors.New("the node does not serve the function")

// Types requests the type strings of a function from a node; see wire.Frame. It returns ErrNotServed if the node does
// not serve the function.
func (s *Service) Types(ctx context.Context, peer id.PeerID, function id.ID) (request, response string, err error) {
	f, err := s.typesProtocol().Request(ctx, s.host, peer, function)
	if err != nil {
		return "", "", err
	}
	return f.Request, f.Response, nil
}

func (s *Service) typesProtocol() service.SchemaProtocol[wire.Frame] {
	return service.SchemaProtocol[wire.Frame]{
		ID:       wire.TypesProtocol,
		MaxSize:  wire.MaxFrame,
		NotFound: ErrNotServed,
		Lookup:   s.localTypes,
		Append:   (*wire.Frame).Append,
		Decode:   (*wire.Frame).Decode,
	}
}

// localTypes returns the types of a function that this node serves, as a frame of kind KindBind.
func (s *Service) localTypes(function id.ID) (wire.Frame, bool) {
	h := s.handler(function)
	if h == nil {
		return wire.Frame{}, false
	}
	return wire.Frame{Kind: wire.KindBind, Function: function, Request: h.cfg.Request, Response: h.cfg.Response}, true
}
