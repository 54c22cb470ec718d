package claiming

import (
	"sync"

	"github.com/mosaik-go/mosaik/collections/internal/replica"
)

// Held is the set of the jobs that a handle has claimed and not yet settled. The zero value is empty. It is safe for concurrent
// use.
type Held struct {
	mu      sync.Mutex
	byToken map[uint64]replica.JobRef
}

// Add records a claim, and reports whether it is new.
func (h *Held) Add(ref replica.JobRef) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.byToken == nil {
		h.byToken = make(map[uint64]replica.JobRef)
	}
	_, known := h.byToken[ref.Token]
	h.byToken[ref.Token] = ref
	return !known
}

// Remove forgets the claim with a token.
func (h *Held) Remove(token uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	delete(h.byToken, token)
}

// ReleaseOps returns the operations that release all jobs without counting their attempts.
func (h *Held) ReleaseOps() []replica.Op {
	h.mu.Lock()
	defer h.mu.Unlock()
	ops := make([]replica.Op, 0, len(h.byToken))
	for _, ref := range h.byToken {
		ops = append(ops, replica.ReleaseUntriedOp(ref, 0))
	}
	return ops
}
