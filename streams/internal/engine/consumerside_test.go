package engine

import (
	"testing"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/link"
	"github.com/mosaik-go/mosaik/internal/peerlink"
	"github.com/mosaik-go/mosaik/streams/internal/fan"
	"github.com/mosaik-go/mosaik/streams/internal/wire"
)

// Credit is sent after each quarter of the window. After a pass of the loop, the next credit is sent earlier, or
// immediately if more than half of the window is buffered.
func TestProgressIsTold(t *testing.T) {
	t.Parallel()
	const window = 6400
	src := &Source{held: make(map[id.PeerID]fan.Limits)}
	in := &consumerSide{src: src, window: wire.Window{Items: window, Bytes: 1 << 20}, client: &client{Link: &peerlink.Link{Writer: new(link.Writer)}}}
	in.patience.Store(patient)
	taken := func() (n int) { // consumes items until credit is sent
		for before := in.creditItems.Load(); in.creditItems.Load() == before; n++ {
			in.consumed(1)
		}
		return n
	}
	for _, c := range []struct {
		waits, want int // a negative backlog means no pass of the loop
	}{
		{-1, window / 4}, {0, window / 64}, {-1, window / 4}, {window/2 + 1, 1}, {-1, window / 4},
	} {
		if c.waits >= 0 {
			src.held[in.peer] = fan.Limits{Items: c.waits}
			src.watch(in)
		}
		if got := taken(); got != c.want {
			t.Errorf("with %d buffered items, credit was sent after %d, want %d", c.waits, got, c.want)
		}
	}
}
