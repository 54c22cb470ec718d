package engine

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"
)

// hedge sends a call to a second handler if the first does not answer in time. It returns the first answer
// and cancels the other call.
func (c *Caller) hedge(ctx context.Context, first *candidate, request []byte) (Answer, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	type outcome struct {
		Answer
		err error
	}
	outcomes := make(chan outcome, 2)
	start := func(k *candidate) {
		if !c.svc.rt.Tasks.TryGo(func() { // ends with ctx at the latest
			a, err := c.ask(ctx, k, request)
			outcomes <- outcome{a, err}
		}) {
			outcomes <- outcome{err: fmt.Errorf("%w: %w", ErrNotBegun, ErrClosed)}
		}
	}
	start(first)
	late := time.After(c.cfg.Hedge)
	under := 1
	var failed error // ErrUnknown if that is the error of any attempt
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
