package inspect

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik/testnet"
)

// Unresponsive nodes delay a survey by one request timeout, regardless of their number.
func TestSurveyWithUnresponsiveNodes(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const nodes, silent = 44, 40
		net := testnet.Simulated(t, nodes)
		net.DiscoverAll(t.Context())
		for i := nodes - silent; i < nodes; i++ {
			net.Isolate(i)
		}
		start := time.Now()
		view := survey(t.Context(), net.Node(0))
		answered := 0
		for _, n := range view.Nodes {
			if n.Answered {
				answered++
			} else if want := n.Addrs[0] + " does not respond"; !strings.Contains(n.Problem, want) {
				t.Errorf("the problem is %q, want it to have %q", n.Problem, want)
			}
		}
		if took := time.Since(start); answered != nodes-silent-1 || took > requestTimeout+time.Second {
			t.Errorf("%d of %d nodes responded after %v", answered, nodes-silent-1, took)
		}
	})
}
