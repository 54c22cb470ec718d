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
	"github.com/mosaik-go/mosaik/internal/bridge/clientopt"
	"github.com/mosaik-go/mosaik/internal/bridge/fingerprint"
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

// chooseDedup validates the idempotency headers of a write, and sets c.idempotencyKey and c.dedup.
func (c *call) chooseDedup() error {
	if err := c.checkServer(c.http); err != nil {
		return err
	}
	key, where := c.http.Header.Get(idempotencyKeyHeader), c.http.Header.Get(idempotencyHeader)
	switch c.idempotencyKey = key; {
	case len(key) > maxIdempotencyKeyLen:
		return invalidf(idempotencyKeyHeader, "the Idempotency-Key has %d bytes, at most %d are allowed", len(key), maxIdempotencyKeyLen)
	case where == inSlot && parseSlotKey(key) == nil:
		return invalidf(idempotencyKeyHeader, "the Idempotency-Key must have the form %sNAME.SEQUENCE.NONCE", slotKeyPrefix)
	case where != "" && where != inSlot && !strings.EqualFold(where, replicated):
		return invalidf(idempotencyHeader, "%s must be %s, not %.40q", idempotencyHeader, replicated, where)
	case where != "" && key == "":
		return invalidf(idempotencyKeyHeader, "%s requires an Idempotency-Key", idempotencyHeader)
	case where != "" && c.route.kind == nil:
		return mustPin("only writes to collections are deduplicated across servers")
	case where != "":
		c.dedup = dedupRequired
	case key == "" || c.route.kind == nil:
	case pinnedServer(c.http) != "" || c.idempotency.has(c):
		c.dedup = dedupPinned
	default:
		c.dedup = dedupRequired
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
		if err := c.chooseDedup(); err != nil {
			return response{}, err
		}
	}
	if c.idempotencyKey == "" {
		return c.run(ctx)
	}
	if c.dedup == dedupRequired {
		res, err = c.run(ctx)
		if isUnsupported(err) {
			return response{}, mustPin(err.Error())
		}
		c.final = err == nil && res.value != nil || err != nil && toProblem(err).final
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
	c.keyed = c.dedup != dedupNone
	if c.recordsSlot() && c.keyed {
		return c.serveInSlot(ctx)
	}
	if c.keyed {
		digest := digestOf(c)
		res, err := c.route.serve(collections.WithIdempotencyKey(fingerprint.With(ctx, binary.BigEndian.Uint64(digest[:])), c.idempotencyKey), c)
		if c.dedup != dedupPinned || !isUnsupported(err) {
			return res, err
		}
		c.keyed = false
	}
	return c.route.serve(ctx, c)
}

// skipWrite ends a write that has nothing to do. If the collection stores the idempotency key, no other attempt can take
// effect afterwards. If one already has, skipWrite returns its outcome with the previous value, and sets applied.
func (c *call) skipWrite(ctx context.Context) (o writeResult, applied bool, err error) {
	if !c.keyed {
		return writeResult{Version: c.collection.types.Version}, false, nil
	}
	first, err := clientopt.Skip(ctx, c.collection.Client)
	return writeResult{Value: collections.JSON(first.Value), Version: collections.Version(first.Version), Evicted: first.Evicted}, first.Applied, err
}

// remove performs a write that only removes elements. In a collection without types, it has nothing to do.
func remove[T any](ctx context.Context, c *call, write func() (collections.Outcome[T], error)) (collections.Outcome[T], error) {
	if !c.collection.untyped() {
		return write()
	}
	o, applied, err := c.skipWrite(ctx)
	if applied {
		err = errTypesDeclared
	}
	return collections.Outcome[T]{Version: o.Version}, err
}
