package engine

import (
	"context"
	"fmt"

	"github.com/mosaik-go/mosaik/collections/internal/exchange"
	"github.com/mosaik-go/mosaik/collections/internal/fault"
	"github.com/mosaik-go/mosaik/collections/internal/logread"
	"github.com/mosaik-go/mosaik/collections/internal/remote"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/id"
)

// Input is the queue or the log that has delivered the job, item or batch of a write.
type Input struct {
	Source *Collection
	// History is the replica.History.Number of the delivery, or zero if it is unknown.
	History uint64
}

// confirmation states that a source was still in a history after a restore of the target.
type confirmation struct {
	source           id.ID
	history, restore uint64
}

// maxConfirmations limits the cache of a LossDetector.
const maxConfirmations = 1024

var errCrossedRestore = fmt.Errorf("%w: the target was restored, and the queue or log has changed its history since the delivery", fault.ErrLost)

// CheckInput must be called before a command with o, which may be nil, is sent to the history with a restore point. It fails if the
// input of the write was delivered before a restore of its source, which may have lost that input. It reads each source once for
// each restore.
func (d *LossDetector) CheckInput(ctx context.Context, p remote.RestorePoint, o *replica.Identity) error {
	if p.ID == 0 || o == nil {
		return nil
	}
	in, ok := o.Input.(*Input)
	if !ok || in.History == 0 {
		return nil
	}
	key := confirmation{in.Source.Local.Access.Group, in.History, p.ID}
	d.mu.Lock()
	known := d.confirmed[key]
	d.mu.Unlock()
	if known {
		return nil
	}
	switch history, err := in.currentHistory(ctx); {
	case err != nil:
		return fault.AsNotApplied(err)
	case history != in.History:
		return fault.NotApplied(errCrossedRestore)
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.confirmed == nil || len(d.confirmed) == maxConfirmations {
		d.confirmed = make(map[confirmation]bool)
	}
	d.confirmed[key] = true
	return nil
}

// currentHistory reads the history of the source linearizably.
func (in *Input) currentHistory(ctx context.Context) (uint64, error) {
	if in.Source.Kind == KindLog {
		x := &exchange.LogTrimPoint{Position: logread.Position{Kind: logread.KindNext}}
		err := in.Source.Backend.Perform(ctx, x, exchange.CallRead)
		return x.History, err
	}
	x := new(exchange.ReadStepMark)
	err := in.Source.Backend.Perform(ctx, x, exchange.CallRead)
	return x.Mark.History, err
}
