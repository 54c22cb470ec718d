package engine

import (
	"context"
	"time"

	"github.com/mosaik-go/mosaik/internal/base/chans"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/streams/internal/fanout"
)

// Timing of a producer's graceful shutdown.
const (
	// drainTimeout limits the time without progress; see awaitDrainStall. Unless the sink drains fully, it limits the total time.
	drainTimeout = 2 * time.Second
	// drainPollInterval is the interval between checks for progress.
	drainPollInterval = 250 * time.Millisecond
)

// drainsFully reports whether the policy promises consumers the items that are queued when the producer closes.
func (s *Sink) drainsFully() bool {
	return s.cfg.Policy == fanout.Block || s.cfg.Policy == fanout.KeepLatest
}

// drainContext returns a context that is canceled when a shutdown that started at began times out.
func (s *Sink) drainContext(ctx context.Context, began time.Time, subs []*producerSide) (context.Context, context.CancelFunc) {
	if !s.drainsFully() {
		return context.WithDeadline(ctx, began.Add(drainTimeout))
	}
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan struct{})
	go func() {
		defer close(done)
		s.awaitDrainStall(ctx, subs)
		cancel()
	}()
	return ctx, func() { cancel(); <-done }
}

// awaitDrainStall blocks until neither the consumers nor their links make progress, or until ctx is done. A consumer
// that may pause counts as making progress, unless the node is shutting down, whose other services share the deadline.
func (s *Sink) awaitDrainStall(ctx context.Context, subs []*producerSide) {
	consumed, lastProgress := uint64(0), time.Now()
	ticker := time.NewTicker(drainPollInterval)
	defer ticker.Stop()
	for chans.Wait(ctx, ticker.C) {
		var p drainProgress
		for _, ps := range subs {
			p.add(ps)
		}
		awaitsPause := p.mayPause && !s.svc.node.Draining()
		if p.consumed != consumed || awaitsPause {
			consumed, lastProgress = p.consumed, time.Now()
		}
		lastProgress = later(lastProgress, p.lastSent)
		allowance := p.allowance.Truncate(drainPollInterval)
		if time.Since(lastProgress) >= drainTimeout+allowance {
			return
		}
	}
}

// drainProgress summarizes how far the subscriptions of a closing producer have advanced.
type drainProgress struct {
	consumed  uint64        // total of consumed items
	lastSent  time.Time     // see lastSentLocked
	allowance time.Duration // largest allowance of an open subscription
	mayPause  bool          // an open subscription has the policy Block and no stall timeout
}

// add includes a subscription in the summary.
func (p *drainProgress) add(ps *producerSide) {
	allowance := ps.sink.svc.allowance(ps.channel.Consumer)
	ps.mu.Lock()
	defer ps.mu.Unlock()
	p.consumed += ps.consumed.Items
	if !ps.stopped {
		p.lastSent = later(p.lastSent, ps.lastSentLocked())
		p.allowance = max(p.allowance, allowance)
		p.mayPause = p.mayPause || ps.sink.cfg.Policy == fanout.Block && ps.stall <= 0
	}
}

// shutdown sends the queued items to the consumers and then closes their subscriptions. It gives up when ctx is done.
// Items that a consumer does not receive are counted as dropped and reported to it. If the sink drains fully,
// shutdown returns the number of these items, summed over all consumers.
func (s *Sink) shutdown(ctx context.Context) (lost uint64) {
	before := s.Stats().Dropped
	began := time.Now()
	missed := s.linger(ctx)
	subs := s.stop(false)
	s.sendFinal()
	ctx, cancel := s.drainContext(ctx, began, subs)
	defer cancel()
	// The queues share the rest of the input, which is bounded. A slow consumer can then neither keep it from the other
	// consumers, nor be disconnected when it can no longer reconnect.
	for _, ps := range subs {
		ps.removeLimit()
	}
	<-s.done
	for _, ps := range subs {
		ps.drain()
	}
	for _, ps := range subs {
		if !chans.Wait(ctx, ps.channel.done) {
			ps.close(link.CodeShutdown, "the producer was closed", true)
		}
	}
	s.closeReaders()
	if !s.drainsFully() {
		return 0
	}
	lost = s.Stats().Dropped - before + missed
	if lost > 0 {
		s.svc.log.Warn("producer closed before its consumers received all queued items", "stream", s.cfg.Name, "lost", lost)
	}
	return lost
}
