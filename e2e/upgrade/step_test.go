//go:build unix

package upgrade

import (
	"strings"
	"testing"
)

// TestStepNeedsUpgradedMembers follows the step of one job through a rolling upgrade and a rollback.
func TestStepNeedsUpgradedMembers(t *testing.T) {
	c := newCluster(t, format6Release)
	first, last := c.servers[0], c.servers[2]
	replace := func(n *node, r release) {
		n.stop()
		n.start(r)
		c.awaitHealthy()
	}
	first.retry("Enqueue job")
	for _, n := range c.servers[:2] {
		replace(n, currentRelease)
		line := n.Ask("step output")
		if !strings.HasPrefix(line, "ErrNotKnownYet ") || !strings.Contains(line, "runs an earlier release") {
			t.Fatalf("a step with a member on %s: %s", format6Release, line)
		}
		t.Log(line)
	}
	replace(first, format6Release) // a rejected step changes no format
	expectKeys(t, first, []string{"job"})

	replace(first, currentRelease)
	replace(last, currentRelease)
	first.retry("step output")
	expectKeys(t, last, []string{"output", "job"})

	c.awaitLine(last.logFile, "a snapshot has replaced the format guard")
	last.stop()
	last.start(format6Release)
	t.Log(c.awaitLine(last.logFile, "damaged"))
	if st := last.status(); st.Online || st.Len > 0 {
		t.Errorf("%s has opened a queue with format 7: %+v", format6Release, st)
	}

	last.restart(currentRelease)
	c.awaitHealthy()
	if !ask[bool](last, "step other") {
		t.Error("the retry of the step is not a duplicate")
	}
	expectKeys(t, last, []string{"output", "job"})
}
