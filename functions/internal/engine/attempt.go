package engine

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/functions/internal/wire"
	"github.com/mosaik-go/mosaik/internal/base/names"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/net/transport"
)

// attempt is one transmission of a call to a handler.
type attempt struct {
	link   *client    // nil if the handler is on this node
	number uint64     // call number on the link
	local  *Call      // set if the handler is on this node
	upload *remainder // unsent part of the request; nil if there is none
}

// startAttempt sends a call to a handler. After an error, the handler has not received the call. finishAttempt must be
// called in either case.
func (c *Caller) startAttempt(ctx context.Context, cand *candidate, p *pending, request []byte) (a attempt, err error) {
	c.traceHandlerChosen(ctx, cand)
	if cand.peer == c.svc.self {
		a.local, err = c.svc.callLocal(ctx, c, p, request)
		return a, err
	}
	if a.link, err = c.svc.link(ctx, cand.peer); err != nil {
		if ctx.Err() != nil {
			return a, fmt.Errorf("%w: %w", ErrNotBegun, context.Cause(ctx))
		}
		c.mu.Lock()
		cand.relayFull, _ = errors.AsType[*transport.RelayFullError](err)
		c.mu.Unlock()
		return a, errTryOther
	}
	a.number, err = a.link.sendCall(ctx, c.signature, p, request)
	a.upload = p.upload
	return a, err
}

// cancel cancels the call at the handler. It returns ErrNotBegun if the handler cannot have received the whole request,
// and ErrUnknown otherwise.
func (a attempt) cancel() error {
	if a.link == nil {
		a.local.cancel()
		return ErrUnknown
	}
	partial := a.upload.drop()
	a.link.cancel(a.number)
	if partial {
		return ErrNotBegun
	}
	return ErrUnknown
}

// stopUpload stops sending the request of a call that already has a result. It returns errTryOther if the link was lost
// before the whole request was sent.
func (a attempt) stopUpload(r *result) error {
	if (r.lost || r.failure != nil) && a.upload.drop() && r.lost {
		return errTryOther
	}
	return nil
}

// sendCredit reports to the handler how many bytes of a stream have been consumed in total.
func (a attempt) sendCredit(size uint64) {
	if a.link == nil {
		a.local.credit.raise(size)
	} else {
		a.link.sendCredit(a.number, size)
	}
}

// Refusal is the reason why a handler rejects a caller.
type Refusal struct {
	Code link.Code
	Text string
}

func (r *Refusal) Error() string { return r.Code.Explain(r.Text) }

// finishAttempt updates the candidate with the result of an attempt, and returns the error of the attempt.
func (c *Caller) finishAttempt(cand *candidate, r *result, err error) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	cand.inFlight--
	if err == nil {
		cand.relayFull = nil
	}
	switch {
	case errors.Is(err, errTryOther):
		cand.postpone(time.Now(), rand.Float64())
		return err
	case err != nil:
		return err
	case r.lost:
		cand.postpone(time.Now(), rand.Float64())
		return fmt.Errorf("%w: the connection to %s was lost", ErrUnknown, c.svc.peerName(cand.peer))
	case r.failure == nil || r.failure.Outcome == wire.Failed:
		cand.recordResponse(r.load)
		c.handOff(cand)
		switch {
		case r.failure == nil:
			return nil
		case r.failure.Detail == wire.DetailUnknown:
			return unknownError(r.failure)
		default:
			return &Failure{*r.failure}
		}
	}
	f, now := r.failure, time.Now()
	cand.load = r.load
	// The handler may have seen an outdated entry of this node, for example one without a new ticket. In that case,
	// treat it as busy and retry soon.
	outdated := f.Detail != 0 && f.Detail < uint64(c.localVersion.Update)
	if f.Outcome == wire.Refused && !outdated {
		cand.recordRejection(&Refusal{link.Code(f.Code), names.Line(f.Text, wire.MaxText)}, now)
		return errTryOther
	}
	if r.stream && link.Code(f.Code) == link.CodeTimeout { // the queue has room, so only this retry needs to go elsewhere
		cand.stalledAt, cand.retryAt = now, now.Add(busyBackoff.Initial)
		return errBusy
	}
	cand.full = true
	cand.postpone(now, rand.Float64())
	return errBusy
}

// unknownError returns the error for a failure with wire.DetailUnknown.
func unknownError(f *wire.Failure) error {
	err := fmt.Errorf("%w: %s", ErrUnknown, names.Line(f.Text, wire.MaxText))
	if f.Code == codeDeadlineExceeded {
		return fmt.Errorf("%w: %w", err, context.DeadlineExceeded)
	}
	return err
}

// handOff passes a handler that was full and has just responded to the waiting calls. They thus proceed at the
// handler's rate instead of all retrying after a backoff. While the handler has spare capacity, each response releases
// two calls, and calls that are close to their deadline receive what the others leave.
// The caller holds c.mu.
func (c *Caller) handOff(cand *candidate) {
	if !cand.full || !slices.Contains(c.candidates, cand) { // the handler may have lost its ticket or tag
		return
	}
	if cand.failing() { // chooseLocked decides whether it gets calls
		cand.readmit()
		return
	}
	var leftovers chan *candidate
	calls := 1
	if cand.load < 100 {
		calls, leftovers = 2, c.leftovers
	}
	for range calls {
		select {
		case c.handOffs <- cand:
			cand.inFlight++
			continue
		default:
		}
		select {
		case leftovers <- cand:
			cand.inFlight++
		default: // no call is waiting
			cand.readmit()
			return
		}
	}
}
