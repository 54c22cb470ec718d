package testnet

import (
	"fmt"
	"strings"
	"time"

	"github.com/mosaik-go/mosaik/internal/node"
)

// pollInterval is the time between two checks of a condition. It costs nothing in virtual time.
const pollInterval = 10 * time.Millisecond

// WaitFor waits until cond returns true. After the timeout set by [Patience], it fails the test with a message that
// contains what and the state of all nodes.
func (n *Net) WaitFor(what string, cond func() bool) {
	n.t.Helper()
	n.poll(what, func() error {
		if cond() {
			return nil
		}
		return errNotYet
	})
}

// WaitUntil is like [Net.WaitFor], but waits until check returns nil. The failure message includes the last error.
func (n *Net) WaitUntil(what string, check func() error) {
	n.t.Helper()
	n.poll(what, check)
}

// errNotYet stands for a condition of WaitFor that is false.
var errNotYet = fmt.Errorf("the condition does not hold")

func (n *Net) poll(what string, check func() error) {
	n.t.Helper()
	start := time.Now()
	for {
		err := check()
		if err == nil {
			return
		}
		if time.Since(start) >= n.settings.timeout {
			n.statePrinted = true
			n.t.Fatalf("testnet: not within %v: %s: %v\n%s", n.settings.timeout, what, err, n.state())
		}
		time.Sleep(pollInterval)
	}
}

// state describes the network for a failure message.
func (n *Net) state() string {
	var b strings.Builder
	for i := range n.Len() {
		m := n.member(i)
		if m.net == nil {
			continue
		}
		fmt.Fprintf(&b, "  node %d %s", i, m.net.ID().Short())
		if !m.up {
			b.WriteString(" is down\n")
			continue
		}
		var linked []string
		for _, p := range node.Of(m.net).Host.Peers() {
			if j := n.IndexOf(p); j >= 0 {
				linked = append(linked, fmt.Sprint(j))
			} else {
				linked = append(linked, p.Short())
			}
		}
		fmt.Fprintf(&b, " lists %d peers, is connected to [%s]\n", m.net.Discovery().Catalog().Len(), strings.Join(linked, " "))
	}
	return b.String() + n.failureDetails()
}
