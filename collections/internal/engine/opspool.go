package engine

import (
	"context"
	"fmt"
	"io"
	"iter"

	"github.com/mosaik-go/mosaik/collections/internal/fault"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/internal/base/spool"
)

// opSpool holds the operations of an import until the whole input has been checked. It forms the same batches as splitBatches.
type opSpool struct {
	digest uint64 // see checkFitsCommand

	encoded   spool.Buffer // all batches except the last, each as a command
	sizes     []int        // of the batches in encoded, in bytes
	last      []replica.Op
	lastBytes int
}

func (s *opSpool) add(op replica.Op) error {
	if err := checkFitsCommand(s.digest, op); err != nil {
		return err
	}
	size := op.Size() + opOverhead
	if len(s.last) > 0 && s.lastBytes+size > batchSize {
		encoded, err := replica.Codec().Append(make([]byte, 0, s.lastBytes), &replica.Command{Do: s.last})
		if err != nil {
			return err
		}
		s.encoded.Append(encoded)
		s.sizes, s.last, s.lastBytes = append(s.sizes, len(encoded)), s.last[:0], 0
	}
	s.last, s.lastBytes = append(s.last, op), s.lastBytes+size
	return nil
}

// batches yields the batches, with their TTLs reduced by elapsed nanoseconds. It may be used only once.
func (s *opSpool) batches(elapsed int64) iter.Seq2[batch, error] {
	aged := func(ops []replica.Op) batch {
		for i := range ops {
			if ops[i].TTL > 0 {
				ops[i].TTL = max(ops[i].TTL-elapsed, 1)
			}
		}
		return batch{ops: ops}
	}
	return func(yield func(batch, error) bool) {
		r := s.encoded.Drain()
		for _, size := range s.sizes {
			var cmd replica.Command
			encoded := make([]byte, size)
			_, err := io.ReadFull(r, encoded)
			if err == nil {
				err = replica.Codec().Decode(encoded, &cmd)
			}
			if err != nil {
				yield(batch{}, fault.NotApplied(fmt.Errorf("read the next batch from the temporary file: %w", err)))
				return
			}
			if !yield(aged(cmd.Do), nil) {
				return
			}
		}
		if len(s.last) > 0 {
			yield(aged(s.last), nil)
		}
	}
}

// writeSpooled is like writeBatches for operations whose TTLs count from start, a time on the group's clock. A write with an
// identity loads all operations, because its digest covers them in sorted order.
func (c *Collection) writeSpooled(ctx context.Context, s *opSpool, start int64) (Outcome, error) {
	batches := s.batches(max(c.Backend.Now()-start, 0)) // The input may have arrived slowly.
	id, err := c.WriteID(ctx)
	switch {
	case err != nil:
		return Outcome{}, err
	case id == nil:
		return c.applyBatches(ctx, batches, false)
	}
	var ops []replica.Op
	for b, err := range batches {
		if err != nil {
			return Outcome{}, err
		}
		ops = append(ops, b.ops...)
	}
	return c.applyBatches(ctx, eachBatch(splitBatches(c.Kind, ops, id)), false)
}
