package jobqueue

import (
	"context"
	"errors"
	"runtime"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/claiming"
	"github.com/mosaik-go/mosaik/collections/internal/engine"
	"github.com/mosaik-go/mosaik/collections/internal/exchange"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/base/sizelimit"
)

// A member completes jobs in batches. A batch of claims includes the pending completions, so a busy pool needs one commit for
// a job of each worker. A separate goroutine sends the other batches, one at a time.

// maxBatchedCompletion is the size of the largest operation in a batch of completions, in bytes. A full batch fits into one
// ordinary log entry, together with claims.
const maxBatchedCompletion = sizelimit.Batch / claiming.MaxBatch / 2

// completion is a command that waits for the next batch.
type completion struct {
	ops      []replica.Op
	result   *engine.Future
	deadline time.Time
}

// settleInBatchLocked implements claimSource.
func (c *memberClaims) settleInBatchLocked(ctx context.Context, ops []replica.Op, result *engine.Future) bool {
	if !c.Collection.Kind.Prioritized || len(ops) > 1 || ops[0].Act != replica.Complete || ops[0].Size() > maxBatchedCompletion || c.Collection.Tracer.Traces(ctx) {
		return false
	}
	c.completions = append(c.completions, completion{ops, result, time.Now().Add(engine.SettleTimeout)})
	c.startCompletingLocked()
	return true
}

// holdCompletions sets whether new completions wait for the next batch of claims. They wait while Claim passes jobs to their
// workers and gathers the next calls, which does not depend on the network.
func (c *memberClaims) holdCompletions(hold bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.holding = hold
	c.startCompletingLocked()
}

func (c *memberClaims) startCompletingLocked() {
	if c.completing || c.holding || len(c.completions) == 0 {
		return
	}
	c.completing = true
	c.wg.Go(func() {
		runtime.Gosched() // lets the claim loop take the batch
		if batch := c.takeCompletions(); len(batch) > 0 {
			_, _ = c.executeAfter(batch, nil) // the completions get the error
		}
		c.mu.Lock()
		defer c.mu.Unlock()
		c.completing = false
		c.startCompletingLocked()
	})
}

// takeCompletions removes the next batch, which may be empty.
func (c *memberClaims) takeCompletions() []completion {
	c.mu.Lock()
	defer c.mu.Unlock()
	batch := c.completions[:min(len(c.completions), claiming.MaxBatch)]
	c.completions = c.completions[len(batch):]
	return batch
}

// executeAfter executes a batch of completions and then claims with one call of the group, and returns the results of the claims.
// If the group rejects the call, it sends the completions and the claims separately.
func (c *memberClaims) executeAfter(batch []completion, claims []replica.Command) ([]*exchange.Reply, error) {
	if len(batch) == 0 {
		return c.Collection.Backend.ExecuteMany(c.Collection.Lifetime.Context, claims...)
	}
	ctx, cancel := c.Collection.WithProgressTimeout(c.Collection.Lifetime.Context, time.Until(batch[0].deadline))
	defer cancel()
	cmds := make([]replica.Command, len(batch), len(batch)+len(claims))
	for i := range batch {
		cmds[i] = c.Collection.Coder.Command(batch[i].ops...)
	}
	results, err := c.Collection.Backend.ExecuteMany(ctx, append(cmds, claims...)...)
	rejected := errors.Is(err, groups.ErrNotApplied)
	for i, x := range batch {
		switch {
		case rejected, err == nil && results[i].Problem == replica.UnknownTypes:
			c.wg.Go(func() { c.sendBy(context.Background(), x.deadline, x.ops, x.result) })
		case err != nil:
			c.Collection.Local.RecordWrite(new(exchange.Reply), err)
			x.result.Resolve(err)
		default:
			c.Collection.Local.RecordWrite(results[i], nil)
			x.result.Resolve(c.recordResult(results[i], x.ops))
		}
	}
	if rejected && len(claims) > 0 {
		return c.executeAfter(nil, claims)
	}
	if err != nil {
		return nil, err
	}
	return results[len(batch):], nil
}
