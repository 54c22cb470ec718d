package host

import (
	"context"

	"github.com/mosaik-go/mosaik/internal/bridge/grouphealth"
)

// AwaitReplay waits until a restarted member has recovered the state in its store; see core.Output.Replayed. It fails if ctx is done
// or the group stops first. After the replay, it costs one atomic load.
func (g *Group) AwaitReplay(ctx context.Context) error {
	if done := g.replayDone.Load(); done != nil {
		return g.awaitReplay(ctx, *done)
	}
	return nil
}

func (g *Group) awaitReplay(ctx context.Context, done <-chan struct{}) error {
	if ctx.Value(grouphealth.SkipReplay{}) != nil {
		return nil
	}
	if ctx.Value(grouphealth.SkipReleased{}) != nil {
		return grouphealth.ErrReleased
	}
	select {
	case <-done:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-g.done:
		return ErrClosed
	}
}
