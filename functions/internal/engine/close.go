package engine

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mosaik-go/mosaik/functions/internal/wire"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/chans"
	"github.com/mosaik-go/mosaik/internal/net/link"
)

// Drain implements node.Drainer. It withdraws the functions, and interrupts the calls that are running when ctx is done.
func (s *Service) Drain(ctx context.Context) {
	s.mu.Lock()
	serving := slices.Collect(maps.Keys(s.serving))
	s.mu.Unlock()
	s.withdraw(serving)
	if s.awaitIdle(ctx) {
		return
	}
	for _, h := range serving {
		h.interrupt()
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), outgoingCallGrace+s.longestRoundTrip())
	defer cancel()
	if !s.awaitIdle(ctx) {
		s.abortOutgoingCalls()
	}
}

// RunsHandlers implements node.HandlerRunner.
func (s *Service) RunsHandlers() bool { return s.running.Load() > 0 }

// Close shuts down the service gracefully. It rejects the queued calls, and waits for the running calls until ctx is
// done. The node reports the functions that do not return after their cancellation.
func (s *Service) Close(ctx context.Context) error {
	closed, allResponded := s.closeHandlers(ctx)
	blocked := s.abandonCalls()
	s.stop(true, allResponded)
	wait := func() error {
		<-closed
		s.rt.Wait()
		return nil
	}
	if len(blocked) == 0 {
		return wait()
	}
	s.node.StartCloseStep(strings.Join(blocked, ", "), wait)
	return nil
}

// Kill stops the service immediately. It cancels the running calls, and waits for them.
func (s *Service) Kill() {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	closed, _ := s.closeHandlers(ctx)
	<-closed
	s.stop(false, false)
	s.rt.Wait()
}

// returnGrace is how long the shutdown waits for canceled functions after it has aborted their outgoing calls.
const returnGrace = 250 * time.Millisecond

// outgoingCallGrace is how long functions may still make calls after the shutdown has canceled their context.
const outgoingCallGrace = time.Second

// longestRoundTrip returns the longest round-trip time to a peer that this node calls.
func (s *Service) longestRoundTrip() (longest time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for c := range s.links.All() {
		rtt, _ := s.host.RTT(c.Peer)
		longest = max(longest, rtt)
	}
	return longest
}

// closeHandlers prevents new handlers and callers, and closes the existing handlers. It waits for canceled functions only
// briefly. closed is closed once all have returned. allResponded reports whether all started calls have been responded to.
func (s *Service) closeHandlers(ctx context.Context) (closed <-chan struct{}, allResponded bool) {
	s.mu.Lock()
	s.closing.Store(true)
	aborted := s.callers == nil // by Drain
	serving := slices.Collect(maps.Keys(s.serving))
	s.mu.Unlock()
	s.withdraw(serving)
	var handlers sync.WaitGroup
	var late atomic.Bool
	for _, h := range serving {
		handlers.Go(func() {
			if !h.Close(ctx) {
				late.Store(true)
			}
		})
	}
	closed = chans.Go(handlers.Wait)
	if !aborted && !chans.WaitGrace(ctx, outgoingCallGrace+s.longestRoundTrip(), closed) {
		s.abortOutgoingCalls() // a function that ignores its context could otherwise block on a call indefinitely
	}
	return closed, chans.WaitGrace(ctx, returnGrace, closed) && !late.Load()
}

// abandonCalls abandons the calls that are still running, and describes their functions.
func (s *Service) abandonCalls() (functions []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for h := range s.serving {
		if h.abandon() {
			functions = append(functions, fmt.Sprintf("function %q", h.cfg.Name))
		}
	}
	slices.Sort(functions)
	return slices.Compact(functions)
}

// withdraw removes the functions from the catalog. The running handlers of this node may still call them.
func (s *Service) withdraw(serving []*Handler) {
	var functions []id.ID
	for _, h := range serving {
		functions = append(functions, h.cfg.Function)
	}
	s.withdrawn.Store(&functions)
	_ = s.node.Agent.RemoveFunctions(functions...) // on failure, Handler.Close retries and logs the error
	for _, h := range serving {
		h.drain()
	}
}

// hasWithdrawn reports whether this node served a function when its shutdown started.
func (s *Service) hasWithdrawn(function id.ID) bool {
	functions := s.withdrawn.Load()
	return functions != nil && slices.Contains(*functions, function)
}

// awaitIdle waits until no call is running. It returns false if ctx is done first.
func (s *Service) awaitIdle(ctx context.Context) bool {
	for s.running.Load() > 0 {
		if !chans.Wait(ctx, s.idle) {
			return false
		}
	}
	return true
}

// callCompleted records that a function has returned.
func (s *Service) callCompleted() {
	if s.running.Add(-1) == 0 {
		chans.Signal(s.idle)
	}
}

// abortOutgoingCalls fails all calls from this node.
func (s *Service) abortOutgoingCalls() {
	s.closeCallers()
	s.mu.Lock()
	defer s.mu.Unlock()
	for c := range s.links.All() {
		c.Abort(link.CodeShutdown)
	}
}

// closeCallers fails the calls that are waiting for a handler, and prevents further calls.
func (s *Service) closeCallers() {
	s.mu.Lock()
	callers := s.callers
	s.callers = nil
	s.mu.Unlock()
	for c := range callers {
		c.Close()
	}
}

// stop closes all callers and links, and cancels the goroutines of the service. If flush is set, it first sends the
// unsent responses. If allResponded is also set, it notifies the callers that they can safely retry their remaining
// calls.
func (s *Service) stop(flush, allResponded bool) {
	s.rt.StopServing()
	s.mu.Lock()
	served := s.served.All()
	s.mu.Unlock()
	s.closeCallers()
	var closing sync.WaitGroup
	if flush {
		for _, l := range served {
			closing.Go(func() {
				if allResponded {
					l.Control((&wire.Frame{Kind: wire.KindClosed}).Append)
				}
				l.Close()
			})
		}
		closing.Wait() // send the responses before the links are torn down
	}
	s.rt.Cancel()
	s.links.Close(flush)
}
