package web

import (
	"context"
	"encoding/binary"
	"errors"
	"net/http"
	"strings"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/functions"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/app/jsoncollection"
	"github.com/mosaik-go/mosaik/internal/bridge/writeid"
)

// This file decides where an Idempotency-Key is stored: in the collection, where every server finds it, or in the
// idempotencyCache of this process.

const (
	idempotencyKeyHeader = "Idempotency-Key"
	maxIdempotencyKeyLen = 255 // in bytes

	// idempotencyHeader has the value replicated in a request whose key must be stored in the collection, and in a
	// response that every repetition of the request also gets.
	idempotencyHeader = "Mosaik-Idempotency"
	replicated        = "replicated"

	// serverHeader identifies the server process in each response. A write that names a process is pinned to it: all other
	// processes reject the write, because they cannot know its idempotency key.
	serverHeader = "Mosaik-Server"
	// anyServer is a value of serverHeader that does not pin a write.
	anyServer = "any"
)

// dedupMode determines whether a call stores its idempotency key in the collection.
type dedupMode uint8

const (
	dedupNone dedupMode = iota
	// dedupPinned stores the key in the collection, unless that is not possible. The idempotencyCache also has the key.
	dedupPinned
	// dedupRequired stores the key in the collection. If that is not possible, the request fails.
	dedupRequired
)

// deduplication is what a call knows about the identity of its write.
type deduplication struct {
	key     string // the Idempotency-Key; empty if the call has none or ignores it
	stepKey string // the default key of a job that a step pushes
	mode    dedupMode
	keyed   bool // the collection stores the idempotency key, or another identity of the write
	final   bool // every repetition of the request gets the same response
}

// pinnedServer returns the server that a request is pinned to, or "" if there is none.
func pinnedServer(r *http.Request) string {
	if id := r.Header.Get(serverHeader); id != anyServer {
		return id
	}
	return ""
}

// checkServer returns an error for a write that is pinned to another server.
func (s *server) checkServer(r *http.Request) error {
	if want := pinnedServer(r); want == "" || want == s.id || isSafeMethod(r.Method) {
		return nil
	}
	return &problem{Code: codeName(functions.Aborted), Effect: effectUnknown,
		Message: "the request is addressed to another server, or to this server before it restarted: this attempt was not applied, but an earlier one may have been"}
}

// choose validates the idempotency headers of a write, and sets key and mode. isCached reports whether the
// idempotencyCache has a key.
func (d *deduplication) choose(r *http.Request, toCollection bool, isCached func(key string) bool) error {
	key, where := r.Header.Get(idempotencyKeyHeader), r.Header.Get(idempotencyHeader)
	switch d.key = key; {
	case len(key) > maxIdempotencyKeyLen:
		return invalidf(idempotencyKeyHeader, "the Idempotency-Key has %d bytes, at most %d are allowed", len(key), maxIdempotencyKeyLen)
	case where == inSlot && parseSlotKey(key) == nil:
		return invalidf(idempotencyKeyHeader, "the Idempotency-Key must have the form %sNAME.SEQUENCE.NONCE", slotKeyPrefix)
	case where != "" && where != inSlot && !strings.EqualFold(where, replicated):
		return invalidf(idempotencyHeader, "%s must be %s, not %.40q", idempotencyHeader, replicated, where)
	case where != "" && key == "":
		return invalidf(idempotencyKeyHeader, "%s requires an Idempotency-Key", idempotencyHeader)
	case where != "" && !toCollection:
		return mustPin("only writes to collections are deduplicated across servers")
	case where != "":
		d.mode = dedupRequired
	case key == "" || !toCollection:
	case pinnedServer(r) != "" || isCached(key):
		d.mode = dedupPinned
	default:
		d.mode = dedupRequired
	}
	return nil
}

// mustPin returns the error for a key that cannot be stored in a collection.
func mustPin(reason string) error {
	p := errorf(functions.FailedPrecondition, "%s; omit the %s header, and send %s with the value from a response", reason, idempotencyHeader, serverHeader)
	p.Pin = true
	return p
}

// isUnsupported reports whether a write was rejected because a member does not support it.
func isUnsupported(err error) bool { return errors.Is(err, groups.ErrUnsupportedByMember) }

// execute runs a call whose body has been read. It calls free once the request's slots are no longer needed.
func (c *call) execute(free func()) (res response, err error) {
	handedOver := false
	defer func() {
		if !handedOver {
			free()
		}
	}()
	ctx := c.http.Context()
	if c.route.writes() && !c.repeatable() {
		// Checked after reading the body, so that a client that is still sending gets the response.
		if err := c.checkServer(c.http); err != nil {
			return response{}, err
		}
		isCached := func(key string) bool { return c.idempotency.has(cacheKeyOf(c, key)) }
		if err := c.dedup.choose(c.http, c.route.kind != nil, isCached); err != nil {
			return response{}, err
		}
	}
	if c.dedup.key == "" {
		return c.run(ctx)
	}
	if c.dedup.mode == dedupRequired {
		res, err = c.run(ctx)
		if isUnsupported(err) {
			return response{}, mustPin(err.Error())
		}
		c.dedup.final = err == nil && res.value != nil || err != nil && toProblem(err).final
		return res, err
	}
	handedOver = true
	return c.idempotency.do(ctx, c, free)
}

// serveOnce calls the route handler with a context that makes its write take effect once, if the call has an
// identity that the collection stores.
func (c *call) serveOnce(ctx context.Context) (response, error) {
	defer c.stepSource.release(&c.handles)
	switch identified, err := identifyWrite(ctx, c); {
	case err != nil:
		return response{}, err
	case identified != nil:
		return serveIdentified(identified, c)
	}
	c.dedup.keyed = c.dedup.mode != dedupNone
	if c.route.recordsSlot(c.http.Header) && c.dedup.keyed {
		return c.serveInSlot(ctx)
	}
	if c.dedup.keyed {
		digest := digestOf(c)
		res, err := c.route.serve(collections.WithIdempotencyKey(writeid.WithFingerprint(ctx, binary.BigEndian.Uint64(digest[:])), c.dedup.key), c)
		if c.dedup.mode != dedupPinned || !isUnsupported(err) {
			return res, err
		}
		c.dedup.keyed = false
	}
	return c.route.serve(ctx, c)
}

// skipWrite ends a write that has nothing to do. If the collection stores the idempotency key, no other attempt can take
// effect afterwards. If one already has, skipWrite returns its outcome with the previous value, and sets applied.
func (d *deduplication) skipWrite(ctx context.Context, h *heldCollection) (o writeResult, applied bool, err error) {
	if !d.keyed {
		return writeResult{Version: h.types.Version}, false, nil
	}
	first, err := jsoncollection.BackendOf(h.Client).Skip(ctx)
	return writeResult{Value: collections.JSON(first.Value), Version: collections.Version(first.Version), Evicted: first.Evicted}, first.Applied, err
}

// remove performs a write that only removes elements. In a collection without types, it has nothing to do.
func remove[T any](ctx context.Context, c *call, write func() (collections.Outcome[T], error)) (collections.Outcome[T], error) {
	if !c.collection.untyped() {
		return write()
	}
	o, applied, err := c.dedup.skipWrite(ctx, &c.collection)
	if applied {
		err = errTypesDeclared
	}
	return collections.Outcome[T]{Version: o.Version}, err
}
