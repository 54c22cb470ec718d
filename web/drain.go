package web

import (
	"context"

	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/web/internal/callbroker"
)

// Drain implements node.Drainer. The server stays available while workers run calls that they have taken from this node,
// because they may know no other server. It then rejects new requests, ends long polls and event streams, and waits for the
// other requests.
func (s *server) Drain(ctx context.Context) {
	broker, err := callbroker.Of(s.net)
	if err == nil {
		broker.FinishCalls(ctx)
	}
	s.stopAccepting(node.ErrClosed)
	for range cap(s.requestSlots) {
		select {
		case s.requestSlots <- struct{}{}:
		case <-ctx.Done():
			return
		}
	}
}
