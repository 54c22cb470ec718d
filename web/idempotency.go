package web

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"runtime/debug"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/functions"
	"github.com/mosaik-go/mosaik/internal/node"
)

// idempotencyCache stores the responses to requests with an Idempotency-Key, so that a retry at this process does not
// repeat the effect. It serves the requests whose key a collection may not store; see chooseDedup. It is safe for concurrent use.
type idempotencyCache struct {
	server    *server
	mu        sync.Mutex
	byKey     map[string]*idempotentRequest
	size      int                  // total size of the stored responses, in bytes
	completed []*idempotentRequest // requests with a stored response, oldest first
}

// idempotentRequest is an in-flight or completed request with an Idempotency-Key.
type idempotentRequest struct {
	key         string
	digest      [sha256.Size]byte // detects the reuse of a key for a different request
	done        chan struct{}     // closed once response, err and abandoned are set
	response    response
	err         error
	abandoned   bool      // the client disconnected and the request had no effect
	completedAt time.Time // guarded by idempotencyCache.mu
}

const (
	idempotencyTTL        = 10 * time.Minute // how long a response is stored
	minIdempotencyTTL     = time.Minute      // how long a response is stored when the cache is full
	maxIdempotentRequests = 100_000          // in flight or completed
	maxIdempotencyBytes   = 64 << 20         // total size of the stored responses
)

// do runs the request once per Idempotency-Key and replays the stored response to retries. The request keeps running if
// the client disconnects, unless the route claims a job or a lock. do calls free once the request's slots are no longer
// needed.
func (ic *idempotencyCache) do(ctx context.Context, c *call, free func()) (response, error) {
	key := c.idempotencyKey
	req := &idempotentRequest{key: key, digest: digestOf(c), done: make(chan struct{})}
	ic.mu.Lock()
	ic.sweepLocked()
	prev := ic.byKey[key]
	full := prev == nil && (len(ic.byKey) >= maxIdempotentRequests || ic.size >= maxIdempotencyBytes)
	if prev == nil && !full {
		if ic.byKey == nil {
			ic.byKey = make(map[string]*idempotentRequest)
		}
		ic.byKey[key] = req
	}
	ic.mu.Unlock()
	switch {
	case full:
		free()
		return response{}, errorf(functions.ResourceExhausted, "too many requests with an Idempotency-Key in the last %v", minIdempotencyTTL)
	case prev != nil && prev.digest != req.digest:
		free()
		return response{}, keyReused()
	case prev != nil:
		select {
		case <-prev.done: // Wait for the original request.
			if prev.abandoned {
				c.extendWriteDeadline()
				return ic.do(ctx, c, free) // This client is still connected, so run the request for it.
			}
		case <-ctx.Done():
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

// execute runs a request and stores its response. If the request had no effect, execute forgets the key, so that a
// retry runs as a new attempt.
func (ic *idempotencyCache) execute(ctx context.Context, req *idempotentRequest, c *call) {
	defer close(req.done)
	defer func() {
		if r := recover(); r != nil { // net/http does not recover panics in this goroutine.
			node.Of(c.net).Logger.Error("panic in an HTTP API request", "panic", r, "stack", string(debug.Stack()))
			req.err = &problem{Code: codeName(functions.Internal), Message: "internal server error; see the server's log", Effect: effectUnknown}
		}
	}()
	req.response, req.err = c.run(ctx)
	req.abandoned = req.err != nil && ctx.Err() != nil // A job or lock granted in the meantime is released.
	if req.abandoned || req.err != nil && toProblem(req.err).Effect == effectNone {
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
	ic.mu.Lock()
	defer ic.mu.Unlock()
	req.completedAt = time.Now()
	ic.completed = append(ic.completed, req)
	ic.size += req.bytes()
}

func (req *idempotentRequest) bytes() int {
	text, _ := req.response.value.(json.RawMessage)
	return len(text)
}

// has reports whether the cache has a request with the key.
func (ic *idempotencyCache) has(key string) bool {
	ic.mu.Lock()
	defer ic.mu.Unlock()
	return ic.byKey[key] != nil
}

func (ic *idempotencyCache) forget(req *idempotentRequest) {
	ic.mu.Lock()
	defer ic.mu.Unlock()
	delete(ic.byKey, req.key)
}

// sweep removes expired responses.
func (ic *idempotencyCache) sweep() {
	ic.mu.Lock()
	defer ic.mu.Unlock()
	ic.sweepLocked()
}

func (ic *idempotencyCache) sweepLocked() {
	for len(ic.completed) > 0 {
		age := time.Since(ic.completed[0].completedAt)
		if age < minIdempotencyTTL || age < idempotencyTTL && len(ic.byKey) < maxIdempotentRequests && ic.size < maxIdempotencyBytes {
			return
		}
		delete(ic.byKey, ic.completed[0].key)
		ic.size -= ic.completed[0].bytes()
		ic.completed[0] = nil
		ic.completed = ic.completed[1:]
	}
}

// digestOf hashes the parts of a request that must be identical in a retry. It does not depend on the server's prefix or
// on how the URL is encoded.
func digestOf(c *call) [sha256.Size]byte {
	buffer := buffers.Get().(*[]byte)
	defer recycle(buffer)
	add := func(part string) { *buffer = append(binary.AppendUvarint(*buffer, uint64(len(part))), part...) }
	add(c.route.method)
	for _, segment := range c.route.segments {
		if add(segment); segment[0] == '{' {
			add(c.pathParams[segment[1:len(segment)-1]])
		}
	}
	for _, p := range c.route.params {
		if v, ok := c.params[p.name]; ok && p.name != waitParam.name && p.name != timeoutParam.name {
			add(p.name)
			add(fmt.Sprint(v))
		}
	}
	h := c.http.Header
	add(h.Get("Content-Type"))
	add(strongETag(h.Get("If-Match")))
	add(h.Get("If-None-Match"))
	*buffer = append(*buffer, c.body...)
	return sha256.Sum256(*buffer)
}
