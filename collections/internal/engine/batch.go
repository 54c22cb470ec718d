package engine

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"slices"
	"sync"

	"github.com/mosaik-go/mosaik/collections/internal/exchange"
	"github.com/mosaik-go/mosaik/collections/internal/fault"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
)

const (
	// batchSize is the maximum size of the operations in one command, in bytes. A larger operation is sent alone.
	batchSize = 256 << 10
	// opOverhead is an upper bound on the encoded size of an operation without its strings, in bytes.
	opOverhead = 64
)

// batch is the part of a write that one command holds.
type batch struct {
	ops      []replica.Op
	identity *replica.Identity
}

// splitBatches splits the operations of a write into commands, and may reorder ops. id is the identity of the write, or
// nil.
func splitBatches(k Kind, ops []replica.Op, id *WriteID) (batches []batch) {
	var first *replica.Identity
	switch {
	case id == nil || len(ops) == 0 && id.step == nil: // an empty step has an outcome too
	case id.Mode == replica.BySource && id.call == nil: // a sequence number identifies one command
		return []batch{{ops, id.Identity(&replica.Command{Do: ops}, 0)}}
	default:
		if k.Rows == replica.KindTable { // a repetition may iterate over a Go map in another order
			slices.SortStableFunc(ops, func(a, b replica.Op) int { return cmp.Compare(a.Key, b.Key) })
		}
		request := replica.Command{Do: slices.Clone(ops)}
		for i := range request.Do { // Import derives TTLs from the current time
			request.Do[i].TTL = 0
		}
		first = id.Identity(&request, 0)
		if id.call != nil { // a step identifies one command
			if len(ops) > 0 {
				first.SetStepMethod(replica.MethodBatch + request.StepMethod())
			}
			return []batch{{ops, first}}
		}
	}
	for len(ops) > 0 {
		n, size := 0, 0
		for n < len(ops) && (n == 0 || size+ops[n].Size()+opOverhead <= batchSize) {
			size += ops[n].Size() + opOverhead
			n++
		}
		b := batch{ops: ops[:n]}
		if first != nil {
			b.identity = new(*first)
			b.identity.ID = replica.NewRecordID(id.Mode, id.Name, uint64(len(batches)))
		}
		batches, ops = append(batches, b), ops[n:]
	}
	return batches
}

// checkFitsCommand returns an error if the command for a single operation exceeds the size limit. digest is its Type.
func checkFitsCommand(digest uint64, op replica.Op) error {
	if op.Size()+opOverhead <= groups.MaxCallBytes {
		return nil
	}
	cmd := replica.NewCommand(digest, op)
	encoded, err := replica.Codec().Append(nil, &cmd)
	if err != nil || len(encoded) > groups.MaxCallBytes { // the codec rejects a text that is far too large
		return fault.TooLarge("the encoded element has", max(len(encoded), op.Size()))
	}
	return nil
}

// WriteMany implements Handle. All requests have the action act. If a request cannot be encoded, nothing is written.
func (c *Collection) WriteMany(ctx context.Context, act replica.Action, all iter.Seq[Request]) (Outcome, error) {
	prepare := sync.OnceValue(func() error { return c.PrepareWrite(ctx) })
	if !c.SkipsEmptyWrite(ctx) && prepare() != nil {
		return Outcome{}, prepare()
	}
	var ops []replica.Op
	for r := range all {
		if err := prepare(); err != nil {
			return Outcome{}, err
		}
		op, err := c.PrepareRequest(ctx, &r)
		if err != nil {
			return Outcome{}, err
		}
		ops = append(ops, op)
	}
	return c.writeBatches(ctx, ops, act == replica.Delete || act == replica.RetryJob)
}

// writeBatches executes operations in batches. Outcome.Value is the number of rows that the completed batches added or,
// with countChanged, changed. If an operation is too large for a command, nothing is written.
func (c *Collection) writeBatches(ctx context.Context, ops []replica.Op, countChanged bool) (Outcome, error) {
	id, err := c.WriteID(ctx)
	if err != nil {
		return Outcome{}, err
	}
	for _, op := range ops {
		if err := checkFitsCommand(c.Types.Digest(), op); err != nil {
			return Outcome{}, fault.NotApplied(err)
		}
	}
	return c.applyBatches(ctx, eachBatch(splitBatches(c.Kind, ops, id)), countChanged)
}

// eachBatch returns the argument of applyBatches for batches in memory.
func eachBatch(batches []batch) iter.Seq2[batch, error] {
	return func(yield func(batch, error) bool) {
		for _, b := range batches {
			if !yield(b, nil) {
				return
			}
		}
	}
}

// applyBatches executes batches until the first error, and returns the outcome that writeBatches describes.
func (c *Collection) applyBatches(ctx context.Context, batches iter.Seq2[batch, error], countChanged bool) (_ Outcome, err error) {
	version, sum, evicted, evictedKey, duplicate := c.Backend.Version(), 0, false, "", false
	var apply func(batch) error
	apply = func(b batch) (err error) {
		var a *exchange.Reply
		var v groups.Index
		if len(b.ops) > 0 && (b.ops[0].Act == replica.Push || b.ops[0].Act == replica.Schedule) {
			if a, v, err = c.applyPushes(ctx, b.ops, b.identity); err == nil && a.Problem == replica.QueueFull {
				evicted, err = true, RejectPush(ctx, c.Backend)
			}
			evictedKey = cmp.Or(c.Coder.EvictedKey(a), evictedKey)
		} else {
			cmd := c.Coder.Command(b.ops...)
			cmd.Identity = b.identity
			a, v, err = c.Apply(ctx, cmd)
		}
		// The command may also hold the values that it replaces; see executeOverwrite. An identity belongs to one command.
		if half := len(b.ops) / 2; errors.Is(err, groups.ErrTooLarge) && b.identity == nil && half > 0 {
			if err := apply(batch{ops: b.ops[:half]}); err != nil {
				return err
			}
			return apply(batch{ops: b.ops[half:]})
		}
		if err != nil {
			return err
		}
		if countChanged {
			sum += a.Count
		} else {
			sum += a.Added
		}
		version, evicted, duplicate = v, evicted || a.Evicted(), a.Replayed
		return nil
	}
	for b, readErr := range batches {
		err = readErr
		if err == nil {
			err = apply(b)
		}
		if err != nil {
			break
		}
	}
	out := CountOutcome(sum, version, duplicate)
	out.Evicted, out.EvictedKey = evicted, evictedKey
	return out, err
}
