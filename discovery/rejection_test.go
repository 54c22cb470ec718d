package discovery

import (
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/internal/net/transport"
)

// Nodes with incompatible versions report both version ranges in the log and in the status.
func TestIncompatibleVersionsAreReported(t *testing.T) {
	runSim(t, func(t *testing.T, w *simNetwork) {
		old := w.start(nodeOptions{versions: transport.Versions{Min: 1, Max: 2}})
		newer := w.start(nodeOptions{versions: transport.Versions{Min: 3, Max: 4}, bootstrap: []*testNode{old}})
		for _, n := range []*testNode{old, newer} {
			eventually(t, time.Minute, "the log has both versions", func() bool {
				return n.log.has("level=WARN") && n.log.has("versions 1 to 2") && n.log.has("versions 3 to 4")
			})
		}
		if s := newer.Status().String(); !containsAll(s, "incompatible version", "versions 1 to 2", "versions 3 to 4") {
			t.Errorf("status lacks the versions: %s", s)
		}
	})
}

// A peer that does not serve the discovery protocols is reported, whatever version it claims.
func TestUnknownProtocolIsReported(t *testing.T) {
	runSim(t, func(t *testing.T, w *simNetwork) {
		other := w.rawHost(w.newKey())
		node := w.start(nodeOptions{pinned: []PeerAddr{other.Addr()}})
		eventually(t, time.Minute, "the log names the cause", func() bool { return node.log.has("unknown protocol") })
	})
}
