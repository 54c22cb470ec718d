package host

import (
	"context"
	"sync/atomic"

	"github.com/mosaik-go/mosaik/internal/bridge/grouphealth"
)

// Replay holds back queries until a restarted member has recovered the state in its store; see core.Output.Replayed.
// It is safe for concurrent use.
type Replay struct {
	done atomic.Pointer[chan struct{}] // nil unless the replay is in progress
}

func (r *Replay) start()           { r.done.Store(new(make(chan struct{}))) }
func (r *Replay) finish()          { close(*r.done.Swap(nil)) }
func (r *Replay) inProgress() bool { return r.done.Load() != nil }

// Await waits until the replay has finished. It fails if ctx is done or stopped is closed first. After the replay,
// it costs one atomic load.
func (r *Replay) Await(ctx context.Context, stopped <-chan struct{}) error {
	if done := r.done.Load(); done != nil {
		return awaitReplay(ctx, *done, stopped)
	}
	return nil
}

func awaitReplay(ctx context.Context, done, stopped <-chan struct{}) error {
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
	case <-stopped:
		return ErrClosed
	}
}
