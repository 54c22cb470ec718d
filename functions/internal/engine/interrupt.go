package engine

import (
	"context"

	"github.com/mosaik-go/mosaik/functions/internal/wire"
)

// interruptedFailure returns the failure of a call that a shutdown has cut short. Callers treat it like a crash of the handler.
func interruptedFailure(code uint64) *wire.Failure {
	return &wire.Failure{Code: code, Detail: wire.DetailUnknown, Text: "the handler shut down before the call completed"}
}

// interrupt cancels the running calls because of a shutdown.
func (h *Handler) interrupt() {
	h.mu.Lock()
	defer h.mu.Unlock()
	for c := range h.running {
		c.interrupted.Store(true)
		c.cancel()
	}
}

// abandon fails the running calls of local callers, which have no link whose closing would fail them. It reports whether any
// call is running.
func (h *Handler) abandon() (running bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for c := range h.running {
		if local, ok := c.port.(*localPort); ok && !local.responded.Swap(true) {
			local.p.result <- result{failure: interruptedFailure(codeUnavailable)}
		}
	}
	return len(h.running) > 0
}

// finalFailure returns the failure to send for a call whose function has returned f. Both are nil for a success.
func (h *Handler) finalFailure(c *Call, f *wire.Failure) *wire.Failure {
	truncated := f == nil && h.cfg.Stream && c.ctx.Err() != nil // many loops end without an error when their context is done
	switch {
	case c.interrupted.Load() && truncated:
		return interruptedFailure(codeUnavailable)
	case c.interrupted.Load() && mayBeCancellation(f):
		return interruptedFailure(f.Code)
	case truncated && c.ctx.Err() == context.DeadlineExceeded:
		return &wire.Failure{Code: codeDeadlineExceeded, Text: context.DeadlineExceeded.Error()}
	default:
		return f
	}
}

// mayBeCancellation reports whether a canceled context can explain a function's error. Libraries often do not wrap the
// context's error, so only a specific code or declared details rule that out.
func mayBeCancellation(f *wire.Failure) bool {
	if f == nil || f.Outcome != wire.Failed {
		return false
	}
	switch f.Code {
	case codeCanceled, codeDeadlineExceeded, codeAborted, codeInternal, codeUnavailable:
		return true
	default:
		return f.Code == wire.CodeUnknown && f.Detail == 0
	}
}
