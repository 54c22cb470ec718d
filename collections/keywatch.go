package collections

import "sync"

// keyWatchers wakes the goroutines that wait for an event on one key of a collection; see replica.Replica.Notify. A
// snapshot that replaces the state machine causes no events, so watchers must also poll. It is safe for concurrent use.
type keyWatchers struct {
	mu    sync.Mutex
	byKey map[string]map[chan struct{}]struct{}
}

// watch returns a channel that receives a value after each event on key. Events that occur while a value is pending are
// coalesced. The caller must call stop.
func (w *keyWatchers) watch(key string) (events <-chan struct{}, stop func()) {
	ch := make(chan struct{}, 1)
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.byKey == nil {
		w.byKey = make(map[string]map[chan struct{}]struct{})
	}
	if w.byKey[key] == nil {
		w.byKey[key] = make(map[chan struct{}]struct{})
	}
	w.byKey[key][ch] = struct{}{}
	return ch, func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		delete(w.byKey[key], ch)
		if len(w.byKey[key]) == 0 {
			delete(w.byKey, key)
		}
	}
}

// notify reports an event on key. It does not block.
func (w *keyWatchers) notify(key string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for ch := range w.byKey[key] {
		select {
		case ch <- struct{}{}:
		default:
		}
	}
}
