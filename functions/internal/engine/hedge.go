package engine

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"
)

// hedge sends a call to first and, if there is no response in time, also to a second handler. It returns the first
// response and cancels the other attempt.
func (c *Caller) hedge(ctx context.Context, first *candidate, request []byte) (Answer, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	type outcome struct {
		Answer
		err error
	}
	outcomes := make(chan outcome, 2)
	start := func(k *candidate) {
		if !c.svc.rt.Tasks.TryGo(func() { // exits when ctx is done, at the latest
			a, err := c.ask(ctx, k, request)
			outcomes <- outcome{a, err}
		}) {
			outcomes <- outcome{err: fmt.Errorf("%w: %w", ErrNotBegun, ErrClosed)}
		}
	}
	start(first)
	late := time.After(c.cfg.Hedge)
	under := 1
	var failed error // an ErrUnknown from any attempt takes precedence
	for {
		select {
		case o := <-outcomes:
			under--
			if _, answered := errors.AsType[*Failure](o.err); answered || o.err == nil {
				return o.Answer, o.err
			}
			if !errors.Is(failed, ErrUnknown) {
				failed = o.err
			}
			if under == 0 {
				return Answer{}, failed
			}
		case <-late:
			late = nil
			c.mu.Lock()
			second, _ := choose(c.candidates, time.Now(), c.cfg.Nearest, rand.IntN, first)
			if second != nil {
				second.inFlight++
			}
			c.mu.Unlock()
			if second != nil {
				under++
				start(second)
			}
		}
	}
}
