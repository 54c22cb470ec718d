package slowlinktest

import (
	"context"
	"sync/atomic"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/transport"
	"github.com/mosaik-go/mosaik/internal/node"
)

// countTraffic makes a node add the bytes that it reads from and writes to its peers to total.
func countTraffic(total *atomic.Int64) mosaik.Option {
	return func(c *node.Config) error {
		newHost := c.NewHost
		c.NewHost = func(cfg transport.Config) (transport.Host, error) {
			host, err := newHost(cfg)
			return countingHost{host, total}, err
		}
		return nil
	}
}

type countingHost struct {
	transport.Host
	total *atomic.Int64
}

func (h countingHost) Handle(protocol string, handler func(transport.Stream)) {
	if handler == nil {
		h.Host.Handle(protocol, nil)
		return
	}
	h.Host.Handle(protocol, func(s transport.Stream) { handler(countingStream{s, h.total}) })
}

func (h countingHost) Open(ctx context.Context, peer id.PeerID, protocol string) (transport.Stream, error) {
	s, err := h.Host.Open(ctx, peer, protocol)
	if err != nil {
		return nil, err
	}
	return countingStream{s, h.total}, nil
}

type countingStream struct {
	transport.Stream
	total *atomic.Int64
}

func (s countingStream) Read(p []byte) (int, error) {
	n, err := s.Stream.Read(p)
	s.total.Add(int64(n))
	return n, err
}

func (s countingStream) Write(p []byte) (int, error) {
	n, err := s.Stream.Write(p)
	s.total.Add(int64(n))
	return n, err
}
