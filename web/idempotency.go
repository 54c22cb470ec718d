package web

import (
	"container/list"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/functions"
	"github.com/mosaik-go/mosaik/internal/base/chans"
	"github.com/mosaik-go/mosaik/internal/base/input"
	"github.com/mosaik-go/mosaik/internal/base/panics"
	"github.com/mosaik-go/mosaik/internal/node"
)

// idempotencyCache stores the responses to requests with an Idempotency-Key, so that a retry at this process does not
// repeat the effect. It serves the requests whose key a collection may not store; see [deduplication.choose]. It is
// safe for concurrent use.
//
// The tokens share its capacity. While the cache is full, only the tokens that use at least an equal share lose their
// responses early and cannot add keys. The other tokens can fill the cache up to twice its capacity.
//
// If a key names a slot, its response replaces the previous response of that slot.
type idempotencyCache struct {
	server  *server
	mu      sync.Mutex
	byKey   map[cacheKey]*idempotentRequest
	bySlot  map[cacheKey]*idempotentRequest // the completed request with the highest sequence number
	byToken map[string]*tokenUsage          // by token id; clients without a scoped token share the empty id
	size    int                             // total size of the stored responses, in bytes
}

// tokenUsage is the part of an idempotencyCache that one token uses.
type tokenUsage struct {
	id        string
	requests  int       // in flight or completed
	size      int       // total size of the stored responses, in bytes
	completed list.List // each *idempotentRequest with a stored response, oldest first
}

// cacheKey is the hash of an Idempotency-Key and of the resource that it applies to. It does not include the token, because
// a client may renew its token between two attempts.
type cacheKey [sha256.Size]byte

func cacheKeyOf(c *call, key string) cacheKey {
	return sha256.Sum256(fmt.Appendf(nil, "%s %q %s", c.route.resource, input.Text(c.pathParams["name"]), key))
}

// idempotentRequest is an in-flight or completed request with an Idempotency-Key.
type idempotentRequest struct {
	key         cacheKey
	slot        cacheKey          // zero unless the key names a slot
	sequence    uint64            // within the slot
	digest      [sha256.Size]byte // detects the reuse of a key for a different request
	done        chan struct{}     // closed once response, err and abandoned are set
	response    response
	err         error
	abandoned   bool          // the client disconnected and the request had no effect
	usage       *tokenUsage   // guarded by idempotencyCache.mu
	position    *list.Element // in usage.completed; guarded by idempotencyCache.mu
	completedAt time.Time     // guarded by idempotencyCache.mu
}

const (
	idempotencyTTL        = 10 * time.Minute // how long a response is stored
	minIdempotencyTTL     = time.Minute      // how long a response is stored when the cache is full
	maxIdempotentRequests = 100_000          // capacity in requests, in flight or completed
	maxIdempotencyBytes   = 64 << 20         // capacity in bytes of stored responses
)

// add adds a request for the token with an id. If the cache has the key, or a later request of the key's slot, add returns
// that request instead. full is set if the token cannot add a key.
func (ic *idempotencyCache) add(req *idempotentRequest, tokenID string) (prev *idempotentRequest, full bool) {
	ic.mu.Lock()
	defer ic.mu.Unlock()
	prev = ic.byKey[req.key]
	if prev != nil {
		return prev, false
	}
	if latest := ic.bySlot[req.slot]; latest != nil && latest.sequence > req.sequence {
		return latest, false
	}
	usage := ic.byToken[tokenID]
	if usage == nil {
		usage = &tokenUsage{id: tokenID}
	}
	ic.expireLocked(usage)
	if ic.isFullForLocked(usage) {
		return nil, true
	}
	if ic.byKey == nil {
		ic.byKey, ic.byToken = make(map[cacheKey]*idempotentRequest), make(map[string]*tokenUsage)
		ic.bySlot = make(map[cacheKey]*idempotentRequest)
	}
	req.usage, ic.byKey[req.key], ic.byToken[tokenID] = usage, req, usage
	usage.requests++
	return nil, false
}

// isFullForLocked reports whether the cache has no room for another request of a token.
func (ic *idempotencyCache) isFullForLocked(usage *tokenUsage) bool {
	reached := func(total, own, capacity int) bool {
		return total >= 2*capacity || total >= capacity && own >= capacity/len(ic.byToken)
	}
	return reached(len(ic.byKey), usage.requests, maxIdempotentRequests) || reached(ic.size, usage.size, maxIdempotencyBytes)
}

// do runs the request once per Idempotency-Key and resource, and replays the stored response to retries. The request keeps
// running if the client disconnects, unless the route claims a job or a lock. do calls free once the request's slots are no
// longer needed.
func (ic *idempotencyCache) do(ctx context.Context, c *call, free func()) (response, error) {
	req := &idempotentRequest{key: cacheKeyOf(c, c.dedup.key), digest: digestOf(c), done: make(chan struct{})}
	if slot := parseSlotKey(c.dedup.key); slot != nil {
		req.slot, req.sequence = cacheKeyOf(c, slot.Name), slot.Sequence
	}
	prev, full := ic.add(req, tokenIDOf(c.http))
	switch {
	case full:
		free()
		return response{}, errorf(functions.ResourceExhausted, "too many requests with an Idempotency-Key in the last %v", minIdempotencyTTL)
	case prev != nil && prev.key != req.key:
		free()
		return response{}, slotReused()
	case prev != nil && prev.digest != req.digest:
		free()
		return response{}, keyReused()
	case prev != nil:
		if chans.Wait(ctx, prev.done) { // Wait for the original request.
			if prev.abandoned {
				c.extendWriteDeadline()
				return ic.do(ctx, c, free) // This client is still connected, so run the request for it.
			}
		}
		free()
		req = prev
	default:
		c.w = nil
		work := context.WithoutCancel(ctx) // Keep the trace context.
		if c.route.claims {
			work = ctx
		}
		if !ic.server.spawn(func() {
			defer free()
			ic.execute(work, req, c)
		}) {
			free()
			ic.forget(req)
			return response{}, context.Cause(c.baseCtx)
		}
	}
	select {
	case <-req.done:
		return req.response, req.err
	case <-ctx.Done():
		// The client has disconnected, or a middleware has canceled the request and the client still gets this
		// response.
		p := *toProblem(context.Cause(ctx))
		if !c.route.claims {
			p.Effect = effectUnknown // The work continues.
		}
		return response{}, &p
	}
}

// execute runs a request and stores its response. If the request has failed without an effect, or the collection
// deduplicates it, execute forgets the key, so that a retry runs as a new attempt.
func (ic *idempotencyCache) execute(ctx context.Context, req *idempotentRequest, c *call) {
	defer close(req.done)
	defer c.results.release()                                                    // The HTTP request may have ended already.
	panics.Handle(func() { ic.runRequest(ctx, req, c) }, func(p *panics.Panic) { // net/http does not guard this goroutine.
		p.Log(node.Of(c.net).Logger, "panic in an HTTP API request")
		req.err = &problem{Code: codeName(functions.Internal), Message: "internal server error; see the server's log", Effect: effectUnknown}
		ic.store(req)
	})
}

// runRequest implements execute.
func (ic *idempotencyCache) runRequest(ctx context.Context, req *idempotentRequest, c *call) {
	req.response, req.err = c.run(ctx)
	req.abandoned = req.err != nil && ctx.Err() != nil // A job or lock granted in the meantime is released.
	mayRunAgain := req.err != nil && (toProblem(req.err).Effect == effectNone || c.dedup.keyed)
	if req.abandoned || mayRunAgain {
		ic.forget(req)
		return
	}
	if req.err != nil {
		req.response = response{}
	}
	if req.response.value != nil {
		text, err := json.Marshal(req.response.value)
		req.response.value = json.RawMessage(text)
		if err != nil {
			req.err = err
		}
	}
	ic.store(req)
}

// store records that a request has its response.
func (ic *idempotencyCache) store(req *idempotentRequest) {
	ic.mu.Lock()
	defer ic.mu.Unlock()
	req.completedAt = time.Now()
	req.position = req.usage.completed.PushBack(req)
	req.usage.size += req.bytes()
	ic.size += req.bytes()
	previous := ic.bySlot[req.slot]
	if req.slot == (cacheKey{}) || previous != nil && previous.sequence >= req.sequence {
		return
	}
	if previous != nil {
		ic.removeLocked(previous)
	}
	ic.bySlot[req.slot] = req
}

// bytes returns the size of the stored response or error.
func (req *idempotentRequest) bytes() int {
	if req.err != nil {
		return len(req.err.Error())
	}
	text, _ := req.response.value.(json.RawMessage)
	return len(text)
}

// has reports whether the cache has a request with a key.
func (ic *idempotencyCache) has(key cacheKey) bool {
	ic.mu.Lock()
	defer ic.mu.Unlock()
	return ic.byKey[key] != nil
}

// forget removes a request that has no stored response.
func (ic *idempotencyCache) forget(req *idempotentRequest) {
	ic.mu.Lock()
	defer ic.mu.Unlock()
	ic.forgetLocked(req)
}

func (ic *idempotencyCache) forgetLocked(req *idempotentRequest) {
	delete(ic.byKey, req.key)
	req.usage.requests--
	if req.usage.requests == 0 {
		delete(ic.byToken, req.usage.id)
	}
}

// sweep removes expired responses.
func (ic *idempotencyCache) sweep() {
	ic.mu.Lock()
	defer ic.mu.Unlock()
	for _, usage := range ic.byToken {
		ic.expireLocked(usage)
	}
}

// expireLocked removes the expired responses of one token.
func (ic *idempotencyCache) expireLocked(usage *tokenUsage) {
	for usage.completed.Len() > 0 {
		oldest := usage.completed.Front().Value.(*idempotentRequest)
		if age := time.Since(oldest.completedAt); age < minIdempotencyTTL || age < idempotencyTTL && !ic.isFullForLocked(usage) {
			return
		}
		ic.removeLocked(oldest)
	}
}

// removeLocked removes a request that has a stored response.
func (ic *idempotencyCache) removeLocked(req *idempotentRequest) {
	req.usage.completed.Remove(req.position)
	req.usage.size -= req.bytes()
	ic.size -= req.bytes()
	if ic.bySlot[req.slot] == req {
		delete(ic.bySlot, req.slot)
	}
	ic.forgetLocked(req)
}

// varyingParams names the parameters that may differ between the attempts of a request.
var varyingParams = []string{waitParam.name, timeoutParam.name, existingParam.name, keepPlaceParam.name, placeParam.name}

// digestOf hashes the parts of a request that must be identical in a retry. It does not depend on the server's prefix or
// on how the URL is encoded.
func digestOf(c *call) [sha256.Size]byte {
	buffer := buffers.Get().(*[]byte)
	defer recycle(buffer)
	add := func(part string) { *buffer = append(binary.AppendUvarint(*buffer, uint64(len(part))), part...) }
	add(c.route.method)
	for _, segment := range c.route.segments {
		add(segment)
		if segment[0] == '{' {
			add(c.pathParams[segment[1:len(segment)-1]])
		}
	}
	for _, p := range c.route.params {
		if v, ok := c.params[p.name]; ok && !slices.Contains(varyingParams, p.name) {
			add(p.name)
			add(fmt.Sprint(v))
		}
	}
	h := c.http.Header
	add(h.Get("Content-Type"))
	add(strongETag(h.Get("If-Match")))
	add(h.Get("If-None-Match"))
	*buffer = append(*buffer, c.body.data...)
	return sha256.Sum256(*buffer)
}
