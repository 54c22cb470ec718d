package engine

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mosaik-go/mosaik/functions/internal/wire"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/link"
)

// Close ends the service: it waits for running calls until ctx ends, and rejects waiting ones.
func (s *Service) Close(ctx context.Context) error {
	answered := s.shut(ctx)
	s.end(true, answered)
	return nil
}

// Kill ends the service without waiting for running calls to complete. It cancels them.
func (s *Service) Kill() {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	s.shut(ctx)
	s.end(false, false)
}

// lastCalls is how long functions may still make calls after their context has ended with the node.
const lastCalls = time.Second

// shut prevents new handlers and callers, and closes the existing handlers. It reports whether all calls that
// have begun are answered.
func (s *Service) shut(ctx context.Context) bool {
	closed := make(chan struct{})
	defer close(closed)
	s.rt.Tasks.TryGo(func() { // functions that do not heed their context may wait for a call without a limit
		select {
		case <-ctx.Done():
		case <-closed:
			return
		}
		select {
		case <-time.After(lastCalls):
			s.hangUp()
		case <-closed:
		}
	})
	s.mu.Lock()
	s.closing.Store(true)
	serving := slices.Collect(maps.Keys(s.serving))
	s.mu.Unlock()
	s.drain(ctx, serving)
	var handlers sync.WaitGroup
	var late atomic.Bool
	for _, h := range serving {
		handlers.Go(func() {
			if !h.Close(ctx) {
				late.Store(true)
			}
		})
	}
	handlers.Wait()
	return !late.Load()
}

// drain withdraws the functions and waits until none runs, or ctx ends. Meanwhile they may call each other.
func (s *Service) drain(ctx context.Context, serving []*Handler) {
	var functions []id.ID
	for _, h := range serving {
		functions = append(functions, h.cfg.Function)
	}
	_ = s.node.Agent.RemoveFunctions(functions...) // Handler.Close does it again if it fails, and logs the error
	for _, h := range serving {
		h.drain()
	}
	for s.running.Load() > 0 {
		select {
		case <-s.quiet:
		case <-ctx.Done():
			return
		}
	}
}

// completed records that a function has returned.
func (s *Service) completed() {
	if s.running.Add(-1) == 0 {
		select {
		case s.quiet <- struct{}{}:
		default:
		}
	}
}

// hangUp ends the calls that this node makes.
func (s *Service) hangUp() {
	s.closeCallers()
	s.mu.Lock()
	defer s.mu.Unlock()
	for c := range s.links.All() {
		c.Abort(link.CodeShutdown)
	}
}

// closeCallers ends the calls that wait for a handler, and prevents further ones.
func (s *Service) closeCallers() {
	s.mu.Lock()
	callers := s.callers
	s.callers = nil
	s.mu.Unlock()
	for c := range callers {
		c.Close()
	}
}

// end closes all callers and links, and waits for the goroutines of the service. With flush, unsent answers
// are sent first, and if all calls that have begun are answered, callers may repeat the others.
func (s *Service) end(flush, answered bool) {
	s.rt.StopServing()
	s.mu.Lock()
	served := s.served.All()
	s.mu.Unlock()
	s.closeCallers()
	var closing sync.WaitGroup
	if flush {
		for _, l := range served {
			closing.Go(func() {
				if answered {
					l.Control((&wire.Frame{Kind: wire.KindClosed}).Append)
				}
				l.Close()
			})
		}
		closing.Wait() // the answers are sent before the links are torn down
	}
	s.rt.Cancel()
	s.links.Close(flush)
	s.rt.Wait()
}
