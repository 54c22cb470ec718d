package eventlog

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/exchange"
	"github.com/mosaik-go/mosaik/collections/internal/fault"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/internal/bridge/clientopt"
)

// A worker with the option StopsKeys stores it in its group before it claims. Another program may replace the group at any time, and a claim
// cannot depend on the option, so the worker also confirms it after each claim.

// stopsKeysInterval is the time after which addStopsKeys stores the option again, because the group may have been replaced.
const stopsKeysInterval = 10 * time.Second

// addStopsKeys stores the option StopsKeys in an existing group before a claim, because a poll does not report whether the group
// has it. It fails if the group cannot get the option.
func (w *workers) addStopsKeys(ctx context.Context) error {
	if !w.options.StopsKeys || time.Since(w.stopsKeysStoredAt()) < stopsKeysInterval {
		return nil
	}
	if _, err := w.create(ctx, w.options.Start); err != nil {
		return err
	}
	l := w.log
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.stopsKeysStored == nil || len(l.stopsKeysStored) >= replica.MaxConsumers {
		l.stopsKeysStored = make(map[string]time.Time)
	}
	l.stopsKeysStored[w.name] = time.Now()
	return nil
}

// stopsKeysStoredAt returns when addStopsKeys has last stored the option, or the zero time.
func (w *workers) stopsKeysStoredAt() time.Time {
	w.log.mu.Lock()
	defer w.log.mu.Unlock()
	return w.log.stopsKeysStored[w.name]
}

// forgetStopsKeys makes the next addStopsKeys store the option.
func (w *workers) forgetStopsKeys() {
	w.log.mu.Lock()
	defer w.log.mu.Unlock()
	delete(w.log.stopsKeysStored, w.name)
}

// stopsKeysRejection is the reason why a group cannot get the option after a claim. The worker must release the claimed items.
type stopsKeysRejection struct{ error }

func (e stopsKeysRejection) Unwrap() error { return e.error }

func isStopsKeysRejection(err error) bool {
	_, is := errors.AsType[stopsKeysRejection](err)
	return is
}

// confirmStopsKeys ensures that the group has the option after a claim. Its read is linearizable, so it does not depend on how far a member
// lags behind.
func (w *workers) confirmStopsKeys(ctx context.Context) error {
	x := new(exchange.LogInspect)
	if err := w.log.call(ctx, x, exchange.CallRead); err != nil {
		return err
	}
	lacksOption := func(g exchange.WorkersInfo) bool { return g.Name == w.name && !g.StopAtDeadLetter }
	if !slices.ContainsFunc(x.Info.Workers, lacksOption) {
		return nil
	}
	w.forgetStopsKeys()
	err := w.addStopsKeys(clientopt.WithExistingConsumer(ctx))
	if err == nil || fault.IsTransient(err) || ctx.Err() != nil {
		return err
	}
	return stopsKeysRejection{err}
}
