package discovery

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/agent"
)

// channelSource is a source that exchanges addresses through a shared channel.
type channelSource struct {
	announced chan id.PeerAddr
	err       error
}

func (s *channelSource) Name() string { return "board" }

func (s *channelSource) Run(ctx context.Context, node agent.Node) {
	node.SetError(s.err)
	select {
	case s.announced <- node.Self():
	case a := <-s.announced:
		node.Found(a)
	case <-ctx.Done():
	}
	<-ctx.Done()
}

// Nodes without any contacts find each other through a source, and the source's error appears in the status and the
// log.
func TestNodesMeetThroughSource(t *testing.T) {
	runSim(t, func(t *testing.T, w *simNetwork) {
		board := make(chan id.PeerAddr)
		a := w.start(nodeOptions{sources: []agent.Source{&channelSource{announced: board}}})
		b := w.start(nodeOptions{sources: []agent.Source{&channelSource{announced: board, err: errors.New("half of it is missing")}}})
		waitConverged(t, 10*time.Second, a, b)
		if got := a.Status().Ways; len(got) != 1 || got[0] != (WayStatus{Name: "board"}) {
			t.Errorf("sources of the first node = %v, want one without an error", got)
		}
		if s := b.Status(); !containsAll(s.String(), "board: half of it is missing") || !containsAll(b.log.warnings(), "half of it is missing") {
			t.Errorf("source error missing from the second node's status or log: %v\n%s", s, b.log.warnings())
		}
	})
}
