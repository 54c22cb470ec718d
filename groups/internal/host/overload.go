package host

import (
	"context"

	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/internal/base/humanize"
)

// failedLate is the outcome of a call that the window has dropped because it would miss its deadline. [Group.Do] replaces it.
const failedLate core.Failure = 104

// finishLate fails a dropped call as if it had timed out in the queue. The error thus has the cause of ctx, and a caller that
// retries at once adds no load.
func (g *Group) finishLate(ctx context.Context, c *Call) {
	g.metrics.countOutcome(core.FailedOverloaded)
	g.rejected.Add()
	select {
	case <-ctx.Done():
		c.Failure, c.Cause = core.FailedCanceled, context.Cause(ctx)
	case <-g.done:
		c.Failure, c.Cause = core.FailedClosed, g.Err()
	}
}

// OverloadNote describes the calls that were recently dropped. It returns an empty string if there are none.
func (g *Group) OverloadNote() string {
	n := g.rejected.Recent()
	if n == 0 {
		return ""
	}
	return "the group is overloaded: this member has rejected " + humanize.Count(n, "call") + " with too little time left"
}
