package engine

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"

	"github.com/mosaik-go/mosaik/id"
)

// However many producers come and go, a source keeps the positions of its current producers and of the latest departed
// ones. It warns when it forgets a position.
func TestPositionsSurviveProducerChurn(t *testing.T) {
	t.Parallel()
	var log strings.Builder
	src := &Source{
		svc:       &Service{log: slog.New(slog.NewTextHandler(&log, nil))},
		positions: make(map[id.PeerID]position), subs: make(map[id.PeerID]*subscription),
	}
	peer := func(n int) id.PeerID { return id.PeerID(id.Of(fmt.Sprint("producer ", n))) }
	subscribe := func(n int) {
		src.addProducer(&subscription{peer: peer(n)})
		src.setPosition(peer(n), position{epoch: 1})
	}
	const steady, returned = -1, -2
	subscribe(steady)
	subscribe(returned)
	src.removeProducer(peer(returned))
	subscribe(returned)
	for n := range maxDeparted + 2 {
		if n == maxDeparted && log.Len() > 0 {
			t.Errorf("a warning within the limit: %s", &log)
		}
		subscribe(n)
		src.removeProducer(peer(n))
	}
	for n := returned; n < maxDeparted+2; n++ {
		if _, known := src.position(peer(n)); known == (n == 0 || n == 1) {
			t.Errorf("the position of producer %d is known: %v", n, known)
		}
	}
	if n := strings.Count(log.String(), "WARN"); n != 1 {
		t.Errorf("%d warnings, want 1", n)
	}
}
