package p2p

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik/id"
)

func TestPauseDoesNotMakeDuplicateStale(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var peer id.PeerID
		first, second, dead := new(conn), new(conn), new(conn)
		conns := []*conn{first, second, dead}
		h := &host{ctx: t.Context(), pingInterval: time.Second, peers: map[id.PeerID]*peerState{peer: {usable: conns}}}
		for _, c := range conns {
			c.lastFrameAt.Store(monoNow())
		}
		time.Sleep(3 * time.Second)
		first.lastFrameAt.Store(monoNow())
		time.AfterFunc(time.Millisecond, func() { second.lastFrameAt.Store(monoNow()) })
		if stale := h.confirmedStaleConns(peer); !slices.Equal(stale, []*conn{dead}) {
			t.Errorf("%d connections are stale, want only the one that stayed silent", len(stale))
		}
	})
}
