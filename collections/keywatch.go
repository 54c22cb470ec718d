package collections

import (
	"context"
	"sync"
)

// keyWatchers wakes the goroutines that wait for an event on one key of a collection; see replica.Replica.Notify. A
// snapshot that replaces the state machine causes no events, so watchers must also poll. It is safe for concurrent use.
type keyWatchers struct {
	mu    sync.Mutex
	byKey map[string]map[*func()]struct{}
}

// watch returns a channel that receives a value after each event on key. Events that occur while a value is pending are
// coalesced. The caller must call stop.
func (w *keyWatchers) watch(key string) (events <-chan struct{}, stop func()) {
	ch := make(chan struct{}, 1)
	return ch, w.subscribe(key, func() {
		select {
		case ch <- struct{}{}:
		default:
		}
	})
}

// untilEvent returns a context that is canceled by the next event on key. The caller must call stop.
func (w *keyWatchers) untilEvent(ctx context.Context, key string) (_ context.Context, stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	unsubscribe := w.subscribe(key, cancel)
	return ctx, func() {
		unsubscribe()
		cancel()
	}
}

// subscribe calls f for each event on key until stop is called. f must not block.
func (w *keyWatchers) subscribe(key string, f func()) (stop func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.byKey == nil {
		w.byKey = make(map[string]map[*func()]struct{})
	}
	if w.byKey[key] == nil {
		w.byKey[key] = make(map[*func()]struct{})
	}
	w.byKey[key][&f] = struct{}{}
	return func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		delete(w.byKey[key], &f)
		if len(w.byKey[key]) == 0 {
			delete(w.byKey, key)
		}
	}
}

// notify reports an event on key. It does not block.
func (w *keyWatchers) notify(key string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for f := range w.byKey[key] {
		(*f)()
	}
}
