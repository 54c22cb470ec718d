package eventlog

import (
	"context"
	"slices"
	"sync/atomic"

	"github.com/mosaik-go/mosaik/collections/internal/engine"
	"github.com/mosaik-go/mosaik/collections/internal/fault"
	"github.com/mosaik-go/mosaik/collections/internal/logread"
	"github.com/mosaik-go/mosaik/internal/base/backoff"
	"github.com/mosaik-go/mosaik/internal/base/chans"
)

// maxPrefetched limits the number of responses that a prefetcher buffers.
const maxPrefetched = 256

// refillDivisor sets the fraction of a round trip for which a prefetcher waits before it refills its buffer. A fast stage sends its
// commit meanwhile, so the response to the commit does not wait behind the new items.
const refillDivisor = 4

// prefetcher follows a log in a goroutine, so that a stage receives its next items while it handles and commits a batch. It stops
// reading while it buffers logread.MaxBatch bytes or more. Only the stage calls its methods next, hasNext and stop.
type prefetcher struct {
	log *Log
	// batches is closed when the goroutine has exited. err is the reason.
	batches chan *logread.Batch
	err     error
	// size is the size of the buffered records in bytes. shrunk receives a value after it has decreased.
	size   atomic.Int64
	shrunk chan struct{}
	cancel context.CancelFunc
}

// prefetch starts to read at a position. The caller must call stop.
func (l *Log) prefetch(ctx context.Context, from *logread.Scan) *prefetcher {
	p := &prefetcher{log: l, batches: make(chan *logread.Batch, maxPrefetched), shrunk: make(chan struct{}, 1)}
	ctx, p.cancel = context.WithCancel(ctx)
	s := &logread.Scan{At: from.At, To: from.To}
	go func() {
		defer close(p.batches)
		p.err = l.readBatches(ctx, s, true, func(x *logread.Batch) (bool, error) {
			if x.Diverged {
				return false, fault.ErrHistoryChanged
			}
			if err := p.add(ctx, x); err != nil {
				return false, err
			}
			return s.Advance(ctx, x)
		})
	}()
	return p
}

// add buffers a copy of a batch, and waits until there is room for another one.
func (p *prefetcher) add(ctx context.Context, x *logread.Batch) error {
	p.size.Add(int64(len(x.Records)))
	select {
	case p.batches <- &logread.Batch{Start: x.Start, Records: slices.Clone(x.Records), Types: slices.Clone(x.Types)}:
	case <-ctx.Done():
	}
	for p.size.Load() >= logread.MaxBatch && ctx.Err() == nil {
		chans.Wait(ctx, p.shrunk)
		backoff.Sleep(ctx, engine.Distance(p.log.coll.Backend)/refillDivisor)
	}
	return context.Cause(ctx)
}

// next waits for a batch and passes it to receive. The records stay valid afterwards.
func (p *prefetcher) next(receive batchFunc) (more bool, err error) {
	x, ok := <-p.batches
	if !ok {
		return false, p.err
	}
	p.size.Add(-int64(len(x.Records)))
	select {
	case p.shrunk <- struct{}{}:
	default:
	}
	return receive(x)
}

// hasNext reports whether a batch is buffered. p may be nil.
func (p *prefetcher) hasNext() bool { return p != nil && len(p.batches) > 0 }

// stop cancels the goroutine and waits for it.
func (p *prefetcher) stop() {
	p.cancel()
	for range p.batches {
	}
}
