//go:build linux

package upgrade

import (
	"fmt"
	"testing"
)

// TestAddSecret gives an open network of the previous release a secret by the steps of the manual, of which the first also
// upgrades the nodes. No write fails while a node is down, or after its return.
func TestAddSecret(t *testing.T) {
	c := newCluster(t, previousRelease)
	history, written := c.servers[0].status().History, 0
	write := func(n *node) {
		ask[any](n, fmt.Sprint("Enqueue job", written))
		written++
	}
	const secret = "MOSAIK_SECRET=the secret of this network"
	for _, env := range [][]string{{secret, "MOSAIK_SECRET_OPTIONAL=on"}, {secret}} {
		for i, n := range c.servers {
			n.stop()
			write(c.servers[(i+1)%len(c.servers)])
			n.env = env
			n.start(currentRelease)
			c.awaitHealthy()
			write(n)
		}
	}
	if st := c.servers[2].status(); st.History != history || st.Len != written {
		t.Errorf("got %d jobs in the history %s, want %d in %s", st.Len, st.History, written, history)
	}
}
