//go:build linux

package upgrade

import (
	"fmt"
	"slices"
	"testing"
)

// TestAddSecret gives an open network of the previous release a secret by the steps of the manual, of which the first also
// upgrades the nodes.
func TestAddSecret(t *testing.T) {
	const secret = "MOSAIK_SECRET=the secret of this network"
	newCluster(t, previousRelease).rollOut([]string{secret, "MOSAIK_SECRET_OPTIONAL=on"}, []string{secret})
}

// TestReplaceShortSecret replaces the short secret of three hosts with the previous release by the steps of the manual, of
// which the first also upgrades the nodes.
func TestReplaceShortSecret(t *testing.T) {
	needPrograms(t, previousRelease)
	c := emptyCluster(t)
	c.hosts = newHosts(t, 3)
	for i := range 3 {
		n := c.newNode(fmt.Sprint("server", i), true)
		n.moveToHost(i)
		n.env = append(n.env, "MOSAIK_REACH=lan", "MOSAIK_SECRET=x")
		n.start(previousRelease)
		c.servers = append(c.servers, n)
	}
	c.awaitHealthy()
	const next = "MOSAIK_SECRET=the secret of this network"
	c.rollOut([]string{next, "MOSAIK_FORMER_SECRET=x"}, []string{next})
}

// rollOut restarts one server at a time with the current release and the variables of each step. No write fails while a server
// is down or after its return, and no write is lost.
func (c *cluster) rollOut(steps ...[]string) {
	history, written := c.servers[0].status().History, 0
	write := func(n *node) {
		ask[any](n, fmt.Sprint("Enqueue job", written))
		written++
	}
	var firstEnv [][]string
	for _, n := range c.servers {
		firstEnv = append(firstEnv, n.env)
	}
	for _, env := range steps {
		for i, n := range c.servers {
			n.stop()
			write(c.servers[(i+1)%len(c.servers)])
			n.env = slices.Concat(firstEnv[i], env)
			n.start(currentRelease)
			c.awaitHealthy()
			write(n)
		}
	}
	if st := c.servers[2].status(); st.History != history || st.Len != written {
		c.t.Errorf("got %d jobs in the history %s, want %d in %s", st.Len, st.History, written, history)
	}
}
