package member

import (
	"context"
	"errors"
	"fmt"

	"github.com/mosaik-go/mosaik/collections/internal/exchange"
	"github.com/mosaik-go/mosaik/collections/internal/fault"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/base/sizelimit"
	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
)

// A client of v0.14 cannot decode a value above maxPreviousText, and would retry the request as if the member had failed. Only a
// collection in replica.Format9 has such values. The client can still use its other values, but it cannot take items, because
// it could lose one. That also holds if a result or a batch has raised the format, because the state does not record the cause.

// maxPreviousText is the size of the largest string that a client of v0.14 decodes, in bytes.
const maxPreviousText = 2 * sizelimit.Previous

var errPreviousClient = errors.New("the collection has accepted a write above the size limits of v0.14; upgrade this client")

// performForPrevious is Perform for a client of v0.14.
func (h *clientHost) performForPrevious(ctx context.Context, digest uint64, x exchange.Exchange, flush func() error) error {
	if w, ok := x.(*exchange.Write); ok {
		return h.writeForPrevious(ctx, digest, w)
	}
	check := func() error {
		if h.hasLargeValues() && len(wirefmt.Append(nil, &exchange.ResponseMessage{X: x})) > maxPreviousText {
			return fault.NotApplied(errPreviousClient)
		}
		return nil
	}
	err := h.Perform(ctx, digest, x, func() error {
		if err := check(); err != nil {
			return err
		}
		return flush()
	})
	if err != nil {
		return err
	}
	return check()
}

func (h *clientHost) hasLargeValues() bool { return h.owner.instance.hasFormat(replica.Format9) }

// writeForPrevious implements performForPrevious for a write.
func (h *clientHost) writeForPrevious(ctx context.Context, digest uint64, x *exchange.Write) error {
	for i := range x.Commands {
		switch cmd := &x.Commands[i]; {
		case cmd.HasLargeValue():
			return fmt.Errorf("collections: %w (the limit is 1 MiB for a client of v0.14; upgrade this client)", groups.ErrTooLarge)
		case h.hasLargeValues() && cmd.TakesItem():
			return fault.NotApplied(errPreviousClient)
		}
	}
	if err := h.Perform(ctx, digest, x, nil); err != nil {
		return err
	}
	for i := range x.Results {
		switch r := &x.Results[i]; {
		case max(len(r.Key), len(r.Priority), len(r.Value.Data)) <= maxPreviousText:
		case len(x.Results) > 1: // the client converts the problem to an error
			r.Reply = exchange.Reply{Result: replica.Result{Problem: replica.ResultDropped}}
		case r.Problem != replica.None:
			return fault.NotApplied(errPreviousClient)
		default:
			return fmt.Errorf("%w: %w", fault.ErrResultDropped, errPreviousClient)
		}
	}
	return nil
}
