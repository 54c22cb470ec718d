package discovery

import (
	"context"
	"sync/atomic"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/transport"
)

// countingHost counts the bytes written to its streams.
type countingHost struct {
	transport.Host
	sent *atomic.Int64
}

func (h *countingHost) Open(ctx context.Context, peer id.PeerID, protocol string) (transport.Stream, error) {
	s, err := h.Host.Open(ctx, peer, protocol)
	if err != nil {
		return nil, err
	}
	return &countingStream{s, h.sent}, nil
}

func (h *countingHost) Handle(protocol string, handler func(transport.Stream)) {
	if handler == nil {
		h.Host.Handle(protocol, nil)
		return
	}
	h.Host.Handle(protocol, func(s transport.Stream) { handler(&countingStream{s, h.sent}) })
}

type countingStream struct {
	transport.Stream
	sent *atomic.Int64
}

func (s *countingStream) Write(p []byte) (int, error) {
	n, err := s.Stream.Write(p)
	s.sent.Add(int64(n))
	return n, err
}
