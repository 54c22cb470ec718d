package logcheck

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"

	"github.com/mosaik-go/mosaik/collections"
)

const stageName = "stage"

var errStageCrash = errors.New("the stage has crashed before its commit")

// runStage appends one entry for each entry with HasOutput, to the same log. Each call has another batch size, and often ends
// between a write and its commit, so that the next reader must repeat the batch.
func (w *Workload) runStage(ctx context.Context) {
	err := w.Log.Cursor(stageName).Run(ctx, func(ctx context.Context, batch []collections.Item[Entry]) error {
		var output []Entry
		for _, item := range batch {
			if item.Value.HasOutput {
				e := w.newEntry()
				e.HasOutput, e.Input = false, item.Offset
				output = append(output, e)
			}
		}
		if len(output) == 0 && rand.N(2) == 0 { // leaves a gap in the source
			return nil
		}
		_, err := w.Log.Append(collections.Step(ctx, stageName), output...)
		if err == nil && rand.N(8) == 0 {
			return errStageCrash
		}
		return err
	}, collections.BatchSize(1+rand.N(32)))
	unexpected := []error{collections.ErrTrimmed, collections.ErrUndecodable, collections.ErrHistoryChanged, collections.ErrStepReused, collections.ErrBatchOverlap}
	if slices.ContainsFunc(unexpected, func(target error) bool { return errors.Is(err, target) }) {
		w.record(Event{Kind: Failed, Error: err.Error()})
	}
}

// checkStage checks that the stage has appended the output of each input once and in order.
func (c *checker) checkStage() {
	var want, got []uint64
	for i, e := range c.final {
		if e.HasOutput {
			want = append(want, uint64(i+1))
		}
		if e.Input != 0 {
			got = append(got, e.Input)
		}
	}
	same := 0
	for same < min(len(got), len(want)) && got[same] == want[same] {
		same++
	}
	if same < max(len(got), len(want)) {
		c.violate("the stage has %d outputs for %d inputs, of which the first %d are correct", len(got), len(want), same)
	}
}
