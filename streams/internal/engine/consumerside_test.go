package engine

import (
	"testing"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/net/peerlink"
	"github.com/mosaik-go/mosaik/streams/internal/fanout"
	"github.com/mosaik-go/mosaik/streams/internal/wire"
)

// Credit is sent after each quarter of the window. After a pass of the loop, the next credit is sent earlier, or
// immediately if more than half of the window is buffered.
func TestCreditIsSentEarlyAfterLoopPass(t *testing.T) {
	t.Parallel()
	const window = 6400
	src := &Source{buffered: make(map[id.PeerID]fanout.Limits)}
	cs := &ConsumerSide{src: src, window: wire.Window{Items: window, Bytes: 1 << 20}, client: &client{Link: &peerlink.Link{Writer: new(link.Writer)}}}
	cs.creditShift.Store(creditShiftDefault)
	consumeUntilCredit := func() (n int) { // consumes items until credit is sent
		for before := cs.creditItems.Load(); cs.creditItems.Load() == before; n++ {
			cs.markConsumed(1)
		}
		return n
	}
	for _, c := range []struct {
		backlog, want int // a negative backlog means no pass of the loop
	}{
		{-1, window / 4}, {0, window / 64}, {-1, window / 4}, {window/2 + 1, 1}, {-1, window / 4},
	} {
		if c.backlog >= 0 {
			src.buffered[cs.peer] = fanout.Limits{Items: c.backlog}
			src.expediteCredit(cs)
		}
		if got := consumeUntilCredit(); got != c.want {
			t.Errorf("with %d buffered items, credit was sent after %d, want %d", c.backlog, got, c.want)
		}
	}
}
