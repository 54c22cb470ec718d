package groups

import (
	"context"
	"errors"
	"fmt"

	"github.com/mosaik-go/mosaik/groups/internal/host"
)

// ErrDiskFull indicates that a command that adds data was rejected, because the store of this member is below its reserve of
// free space, or because too few voters have more than their reserves. The error names the members, and wraps
// [ErrNotApplied]. Queries and backups continue, and so do the commands that a [CommandClassifier] exempts. All commands are
// accepted again as soon as there is space.
var ErrDiskFull = fmt.Errorf("%w: the disk is full", ErrNotApplied)

// ErrMemoryFull is like [ErrDiskFull] for members that hold as much data as their memory limits allow; see
// mosaik.WithMemoryLimit. During the first 3 s of such a shortage, commands wait instead of failing.
var ErrMemoryFull = fmt.Errorf("%w: the memory is full", ErrNotApplied)

// CommandClassifier is an optional interface of a [Machine] that keeps some commands available while the disk or the memory is
// full. Without it, all commands then fail with [ErrDiskFull] or [ErrMemoryFull].
type CommandClassifier[C any] interface {
	// AddsData reports whether cmd can make the state grow. It should return false for commands that delete data, and for
	// small commands that the application needs in order to do so. A call is rejected if any of its commands adds data.
	//
	// AddsData is called on the member that submits cmd, concurrently with all other methods, and possibly on a state machine
	// that has been replaced. It must not read the state.
	AddsData(cmd C) bool
}

// classifier is an instance that implements CommandClassifier.
type classifier[C any] struct {
	CommandClassifier[C]
	life *lifetime
}

// addsData classifies a command. It asks the current state machine, so that a replaced state machine can be freed.
func (a *adapter[C, Q, R]) addsData(cmd C) bool {
	c := a.classifier.Load()
	if c == nil {
		return true
	}
	if !c.life.acquire() { // the instance has just been replaced, or the group is closed
		return a.classifier.Load() == c || a.addsData(cmd)
	}
	defer c.life.release()
	return c.AddsData(cmd)
}

// awaitSpace returns an error unless there is space for commands that add data.
func (g *handle) awaitSpace(ctx context.Context, op string) error {
	failure, cause := g.host.AwaitSpace(ctx)
	switch failure {
	case host.FailedDiskFull:
		return &callError{op: op, outcome: ErrDiskFull, cause: cause}
	case host.FailedMemoryFull:
		return &callError{op: op, outcome: ErrMemoryFull, cause: errors.Join(cause, context.Cause(ctx))}
	default:
		return nil
	}
}
