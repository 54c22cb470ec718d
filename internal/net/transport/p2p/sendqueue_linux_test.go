package p2p

import (
	"io"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/net/transport"
)

// The windows of the streams admit 4 MiB, which must wait neither in the multiplexer nor in the socket.
func TestStreamsQueueLittleOnSlowLink(t *testing.T) {
	t.Parallel()
	const streams, chunk, listen = 16, 4 << 10, "/ip4/127.0.0.1/tcp/0"
	from, to := openHost(t, id.Of(t.Name()), listen), openHost(t, id.Of(t.Name()), listen)
	var sent, received atomic.Int64
	to.Handle("sink", func(s transport.Stream) {
		defer s.Close()
		for {
			n, err := io.CopyN(io.Discard, s, chunk)
			if err != nil {
				return
			}
			received.Add(n)
		}
	})
	connectTo(t, from, newProxy(t, to, 500_000).addr)
	var writers sync.WaitGroup
	defer writers.Wait()
	for range streams {
		s, err := from.Open(t.Context(), to.ID(), "sink")
		if err != nil {
			t.Fatal(err)
		}
		defer s.Abort(link.CodeCancelled)
		writers.Go(func() {
			for {
				n, err := s.Write(make([]byte, chunk))
				if err != nil {
					return
				}
				sent.Add(int64(n))
			}
		})
	}
	eventually(t, "the transfer", func() bool { return received.Load() > 1<<20 })
	if queued := sent.Load() - received.Load(); queued > 1536<<10 { // includes the receive buffer of the proxy
		t.Errorf("%d KiB are queued", queued>>10)
	}
}
