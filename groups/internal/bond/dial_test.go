package bond

import (
	"context"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/transport"
	"github.com/mosaik-go/mosaik/internal/net/transport/simnet"
)

// slowHost delays the opening of streams.
type slowHost struct {
	transport.Host
	release chan struct{} // Open blocks until this channel is closed
}

func (h slowHost) Open(ctx context.Context, p id.PeerID, protocol string) (transport.Stream, error) {
	select {
	case <-h.release:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	return h.Host.Open(ctx, p, protocol)
}

// A dial that completes after the peer has opened a link does not disturb that link. That can happen with a dial to an
// earlier incarnation of the peer.
func TestLateDialKeepsExistingLink(t *testing.T) {
	inWorld(t, simnet.Options{}, func(t *testing.T, w *world) {
		release := make(chan struct{})
		w.wrap = func(h transport.Host) transport.Host { return slowHost{h, release} }
		n0 := w.node()
		w.wrap = nil
		n1 := w.node()
		g := id.Of("g")
		s0, s1 := n0.join(g, nil), n1.join(g, nil)
		w.within(4*time.Second, "the bond dialed by the larger ID is up", bonded(s0, s1))
		close(release)
		time.Sleep(time.Minute)
		for _, s := range []*testSink{s0, s1} {
			if up, ups, downs, _ := s.count(); up != 1 || ups != 1 || downs != 0 {
				t.Errorf("%d bonds, %d ups, %d downs", up, ups, downs)
			}
		}
		if !s0.bond(n1).Send(textMessage("hello")) {
			t.Error("not sent")
		}
		w.within(time.Second, "the message arrives", func() bool { return len(s1.messages()) == 1 })
	})
}
