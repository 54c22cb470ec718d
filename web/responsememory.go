package web

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/base/sizelimit"
	"github.com/mosaik-go/mosaik/internal/bridge/clientopt"
)

// responseCopies is the memory for converting and encoding stored values, as a multiple of their size.
const responseCopies = 3

// errAwaitMemory interrupts a read, which is repeated once it has memory. It thus holds no data while it waits.
var errAwaitMemory = errors.New("the read must wait for memory")

// responseMemory reserves the memory for the values that a call gets from collections, whatever its route is. As a context, it
// passes itself to their clients without an allocation. It is safe for concurrent use.
type responseMemory struct {
	context.Context // of the call, without its timeout
	call            *call

	mu       sync.Mutex
	fetched  int          // bytes of stored values
	held     *reservation // nil while fetched is small; it may not be granted yet
	expired  error        // why the wait for unread values has failed
	rejected bool         // Reserve has returned errAwaitMemory since the last rewind or release
}

// Value implements context.Context.
func (m *responseMemory) Value(key any) any {
	if key == (clientopt.ReserverKey{}) {
		return m
	}
	return m.Context.Value(key)
}

// Reserve implements [clientopt.Reserver]. A write waits for the memory, because it cannot be repeated.
func (m *responseMemory) Reserve(ctx context.Context, size int, stage clientopt.Stage) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	budget, route, total := &m.call.memory, m.call.route, m.fetched+size
	if stage != clientopt.Unread {
		m.fetched = total
	}
	switch {
	case int64(total) < m.call.limits.smallBody:
		return nil
	case m.held == nil:
		m.held = budget.request(route.memoryUse(total), responseCopies*total)
	case m.held.size >= min((responseCopies-1)*total, budget.limit/2): // The margin spares a slightly larger result a second wait.
	case route.writes() && m.held.use == forResults && m.held.isGranted(): // It would wait with large values in memory.
		m.held.resize(responseCopies * total)
	default: // A call that waited with a reservation could deadlock.
		m.held.release()
		m.held = budget.request(route.memoryUse(total), responseCopies*total)
		if !m.held.isGranted() {
			m.held.release() // A page is growing. Ask for all of it, so that it does not wait at each step.
			total = max(total, sizelimit.Max)
			m.held = budget.request(route.memoryUse(total), responseCopies*total)
		}
	}
	if !route.writes() && !m.held.isGranted() {
		m.rejected = true
		return errAwaitMemory
	}
	if stage == clientopt.Written && route.mayRemoveValue() {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(m.Context, maxTimeout)
		defer cancel()
	}
	if err := m.held.wait(ctx); err != nil {
		m.held = nil
		if stage == clientopt.Unread {
			m.expired = err
		}
		return fmt.Errorf("%w: %v", groups.ErrOverloaded, err) // A problem would hide the effect that the client adds.
	}
	return nil
}

// explain adds a failed wait for memory to the error of a call. The client of a log reports only the deadline in that case.
func (m *responseMemory) explain(err error) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if err == nil || m.expired == nil {
		return err
	}
	return fmt.Errorf("%w: %v", err, m.expired)
}

// hasRejected reports whether the current read lacks values, even if its memory has been granted since.
func (m *responseMemory) hasRejected() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.rejected
}

// rewind keeps the reservation for the next values instead of the previous ones, and returns it. It may return nil.
func (m *responseMemory) rewind() *reservation {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.fetched, m.rejected = 0, false
	return m.held
}

// release returns the memory. The call can then reserve again.
func (m *responseMemory) release() {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.held != nil {
		m.held.release()
	}
	m.fetched, m.held, m.rejected = 0, nil, false
}
