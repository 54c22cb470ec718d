package tickets

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// ErrInvalid is wrapped by the errors of [Check] and [CheckAll]. It means that the validator accepts none of the peer's
// tickets.
var ErrInvalid = errors.New("tickets: no valid ticket")

// Check validates all of the peer's tickets that have the validator's class, and returns the latest expiration among
// the accepted tickets. It passes ctx to the validator and blocks while the validator does.
//
// If no ticket is accepted, the error wraps [ErrInvalid] and the most useful rejection: the earliest [NotYetError], or
// otherwise the error for the ticket that met the most conditions.
func Check(ctx context.Context, v Validator, s Subject) (Expiration, error) {
	class := v.Class()
	var latest Expiration
	found := false
	reason := fmt.Errorf("%w: the peer has no ticket of class %s", ErrInvalid, class.Short())
	var next *NotYetError // rejection of the ticket that becomes valid first
	var closest error     // rejection that is reported
	for _, t := range s.Entry.Tickets() {
		if t.Class != class {
			continue
		}
		if err := ctx.Err(); err != nil {
			return Expiration{}, fmt.Errorf("%w: not all tickets were checked: %w", ErrInvalid, err)
		}
		expires, err := v.Validate(ctx, t.Data, s)
		switch {
		case err != nil:
			early, ok := errors.AsType[*NotYetError](err)
			if next != nil && (!ok || !early.At.Before(next.At)) || !ok && closest != nil && !outranks(err, closest) {
				continue
			}
			next, closest = early, err
			reason = fmt.Errorf("%w: a ticket of class %s was not accepted: %w", ErrInvalid, class.Short(), err)
		case !found:
			latest, found = expires, true
		default:
			latest = latest.Later(expires)
		}
	}
	if !found {
		return Expiration{}, reason
	}
	return latest, nil
}

// rankedError is a rejection that reports how many conditions the ticket met, and its expiry time. The errors of
// package jwt implement it.
type rankedError interface {
	error
	Rank() (conditions int, expires time.Time)
}

// outranks reports whether the ticket rejected with err was closer to acceptance than the ticket rejected with other.
func outranks(err, other error) bool {
	a, ok := errors.AsType[rankedError](err)
	if !ok {
		return false
	}
	b, ok := errors.AsType[rankedError](other)
	if !ok {
		return true
	}
	n, expires := a.Rank()
	m, otherExpires := b.Rank()
	return n > m || n == m && expires.After(otherExpires)
}

// CheckAll runs [Check] for each validator and returns the earliest expiration. All validators must accept the peer.
// With no validators, every peer is accepted without expiration.
func CheckAll(ctx context.Context, validators []Validator, s Subject) (Expiration, error) {
	var earliest Expiration
	for _, v := range validators {
		expires, err := Check(ctx, v, s)
		if err != nil {
			return Expiration{}, err
		}
		earliest = earliest.Earlier(expires)
	}
	return earliest, nil
}
