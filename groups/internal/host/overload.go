package host

import (
	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/internal/base/humanize"
)

// withdrawLocked fails a queued call whose caller has stopped waiting.
func (g *Group) withdrawLocked(c *Call) {
	w := &g.mailbox.window
	if rejected := w.queue.Withdraw(g.svc.now(), &c.entry, w.lastProgress); rejected && g.State().Online {
		g.metrics.countOutcome(core.FailedOverloaded)
		g.rejected.Add()
	}
	c.complete(0, core.FailedCanceled, nil)
	g.admitQueuedLocked() // the next call may be smaller, or need less margin
}

// OverloadNote describes the calls that were recently rejected. It returns an empty string if there are none.
func (g *Group) OverloadNote() string {
	n := g.rejected.Recent()
	if n == 0 {
		return ""
	}
	return "the group is overloaded: this member has rejected " + humanize.Count(n, "call") + " with too little time left"
}
