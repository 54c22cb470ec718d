package web

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/functions"
	"github.com/mosaik-go/mosaik/internal/bridge/writeid"
)

// This file handles the idempotency keys that name a slot. A client uses a slot for one request at a time, so only the latest
// outcome of each slot is kept. See docs/decisions/0021-http-idempotency.md.

const (
	// slotKeyPrefix starts a key of the form mosaik-slot.NAME.SEQUENCE.NONCE.
	slotKeyPrefix = "mosaik-slot."
	// inSlot is the value of idempotencyHeader with which a collection records the slot instead of the key.
	inSlot = "slot"
)

// parseSlotKey returns the slot that an idempotency key names, or nil if it names none.
func parseSlotKey(key string) *writeid.Slot {
	rest, ok := strings.CutPrefix(key, slotKeyPrefix)
	if !ok {
		return nil
	}
	name, rest, _ := strings.Cut(rest, ".")
	number, nonce, _ := strings.Cut(rest, ".")
	sequence, sequenceErr := strconv.ParseUint(number, 10, 63)
	digest, digestErr := strconv.ParseUint(nonce, 16, 64)
	if name == "" || sequenceErr != nil || digestErr != nil {
		return nil
	}
	return &writeid.Slot{Name: name, Sequence: sequence, Digest: max(digest, 1)}
}

// slotRoutes lists the writes that consist of one command, by their resource and the last segment of their path. Other writes
// store the key instead of the slot. All servers must choose alike, so an existing route must not be added or removed.
var slotRoutes = map[string][]string{
	"maps":       {keySegment, "add", "txn", "clear", "delete-prefix", "update", "release"},
	"sets":       {keySegment, "clear"},
	"lists":      {"{name}", "{position}", "pop", "clear"},
	"cells":      {"{name}", "add"},
	"onces":      {"{name}"},
	"queues":     {"{name}", keySegment, "take", "done", "complete", "return", "fail", "snooze"},
	"logs":       {"{name}", "batch", "take", "done", "return", "fail", "snooze"},
	"locks":      {"release"},
	"keyedlocks": {"release"},
}

// recordsSlot reports whether the collection records the slot of a request instead of its key.
func (r *route) recordsSlot(h http.Header) bool {
	return h.Get(idempotencyHeader) == inSlot && slices.Contains(slotRoutes[r.resource], r.segments[len(r.segments)-1]) &&
		strongETag(h.Get("If-Match")) != "*" // Such a write needs another command after a conflict.
}

// serveInSlot calls the route handler with the slot of the call as the identity of its write.
func (c *call) serveInSlot(ctx context.Context) (response, error) {
	res, err := c.route.serve(writeid.WithSlot(ctx, parseSlotKey(c.dedup.key)), c)
	switch {
	case errors.Is(err, writeid.ErrSlotReused), errors.Is(err, collections.ErrKeyReused):
		return response{}, slotReused()
	case !errors.Is(err, writeid.ErrSlotSpent):
		return res, err
	default:
		p := errorf(functions.Aborted, "%v; repeat the request with %s: %s", writeid.ErrSlotSpent, idempotencyHeader, replicated)
		p.Field = idempotencyHeader
		return response{}, p.asFinal()
	}
}

// slotReused returns the error for a request whose slot has the outcome of another request.
func slotReused() *problem {
	return &problem{Code: codeName(functions.Aborted), Field: idempotencyHeader, Effect: effectUnknown,
		Message: writeid.ErrSlotReused.Error() + ": this attempt was not applied, but an earlier one may have been"}
}
