package client

import (
	"context"
	"errors"

	"github.com/mosaik-go/mosaik/collections/internal/exchange"
	"github.com/mosaik-go/mosaik/collections/internal/fault"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
	"github.com/mosaik-go/mosaik/internal/bridge/writeid"
)

// This file handles the writes with a writeid.Slot. A slot records every result, whereas a key stays unused after a rejection.
// Such a write therefore fails with writeid.ErrSlotSpent wherever a write with a key could be tried again.

// submitInCallerSlot is Submit for one command with a caller's slot.
func (cl *Client) submitInCallerSlot(ctx context.Context, x *exchange.Write) error {
	cmd := &x.Commands[0]
	err := cl.sendIdentified(ctx, x)
	if errors.Is(err, fault.ErrLogFull) { // the member reports this result as an error
		_, _, lookupErr := cl.RecordedOr(ctx, cmd.Identity, err)
		if errors.Is(lookupErr, writeid.ErrSlotSpent) {
			return lookupErr
		}
	}
	if err != nil {
		return err
	}
	res := &x.Results[0].Result
	if cmd.StartsWith(replica.ClaimItems) && res.Problem == replica.None && isEmptyClaim(res) {
		return fault.NotApplied(writeid.ErrSlotSpent)
	}
	return callerSlotError(res)
}

// isEmptyClaim reports whether the result of a ClaimItems has neither a job nor a loss. No other claim reports that loss again.
func isEmptyClaim(res *replica.Result) bool {
	var claims replica.Claims
	return res.Token == 0 && (wirefmt.Decode([]byte(res.Key), &claims) != nil || claims.Lost == 0)
}

// callerSlotError returns the error for the result of a command with a caller's slot, or nil if the caller can use the result.
func callerSlotError(res *replica.Result) error {
	if err := fault.DeduplicationError(res); err != nil {
		return err
	}
	switch res.Problem {
	case replica.None, replica.CheckFailed, replica.UnknownTypes, replica.ClaimLost, replica.Superseded:
		return nil
	case replica.Duplicate:
		return fault.NotApplied(writeid.ErrSlotReused)
	}
	return fault.NotApplied(writeid.ErrSlotSpent)
}
