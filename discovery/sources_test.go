package discovery

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/agent"
)

// channelSource is a source that exchanges addresses through a shared channel.
type noticeboard struct {
	board chan id.PeerAddr
	wrong error
}

func (b *noticeboard) Name() string { return "board" }

func (b *noticeboard) Run(ctx context.Context, node agent.Node) {
	node.SetError(b.wrong)
	select {
	case b.board <- node.Self():
	case a := <-b.board:
		node.Found(a)
	case <-ctx.Done():
	}
	<-ctx.Done()
}

// Nodes without any contacts find each other through a source, and the source's error appears in the status and the
// log.
func TestSources(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		board := make(chan id.PeerAddr)
		a := w.start(nodeOptions{sources: []agent.Source{&noticeboard{board: board}}})
		b := w.start(nodeOptions{sources: []agent.Source{&noticeboard{board: board, wrong: errors.New("half of it is missing")}}})
		meet(t, 10*time.Second, a, b)
		if got := a.Status().Ways; len(got) != 1 || got[0] != (WayStatus{Name: "board"}) {
			t.Errorf("sources of the first node = %v, want one without an error", got)
		}
		if s := b.Status(); !hasAll(s.String(), "board: half of it is missing") || !hasAll(b.log.warnings(), "half of it is missing") {
			t.Errorf("source error missing from the second node's status or log: %v\n%s", s, b.log.warnings())
		}
	})
}
