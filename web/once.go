package web

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"io"
	"net/http"
	"runtime/debug"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/functions"
	"github.com/mosaik-go/mosaik/internal/node"
)

// once has the answers to requests with an Idempotency-Key, so that a repeated one has no further effect.
type once struct {
	site *site
	mu   sync.Mutex
	kept map[string]*kept
	size int     // bytes of the answers
	old  []*kept // those that have answers, the oldest first
}

// kept is a request with a key.
type kept struct {
	key    string
	digest [sha256.Size]byte // of the request
	done   chan struct{}     // closed when the next three are set
	answer answer
	err    error
	gone   bool      // it ended without an effect because its client disconnected
	at     time.Time // of the answer
}

// serverHeader identifies the server process in each response. Idempotency keys are known to one process only, so a client
// sends the header with every attempt of a write, and all other processes refuse that write.
const serverHeader = "Mosaik-Server"

// checkServer returns an error for a write that names another server.
func (s *site) checkServer(r *http.Request) error {
	if named := r.Header.Get(serverHeader); named == "" || named == s.run || safe(r.Method) {
		return nil
	}
	return &problem{Code: codeName(functions.Aborted), Effect: unknown,
		Message: "the request names another server, or this one before its restart: this attempt was not applied, but an earlier one may have been"}
}

const (
	onceKeep  = 10 * time.Minute // that an answer is kept
	onceLeast = time.Minute      // the same while there are too many
	onceMost  = 100_000          // requests
	onceSize  = 64 << 20         // bytes of their answers
	keyMost   = 255              // bytes of a key
)

// do has a request done that has a key, unless that was done before, and returns the answer. The work continues when the
// client is gone, unless the route claims something. free is called when the request needs its places no more.
func (o *once) do(ctx context.Context, c *call, key string, free func()) (answer, error) {
	if len(key) > keyMost {
		free()
		return answer{}, wrongf("Idempotency-Key", "the Idempotency-Key has %d bytes, at most %d are allowed", len(key), keyMost)
	}
	k := &kept{key: key, digest: digestOf(c), done: make(chan struct{})}
	o.mu.Lock()
	o.sweepLocked()
	before := o.kept[key]
	full := before == nil && (len(o.kept) >= onceMost || o.size >= onceSize)
	if before == nil && !full {
		if o.kept == nil {
			o.kept = make(map[string]*kept)
		}
		o.kept[key] = k
	}
	o.mu.Unlock()
	switch {
	case full:
		free()
		return answer{}, failf(functions.ResourceExhausted, "too many requests with an Idempotency-Key in the last %v", onceLeast)
	case before != nil && before.digest != k.digest:
		free()
		return answer{}, wrongf("Idempotency-Key", "the Idempotency-Key was used for another request").with(http.StatusUnprocessableEntity)
	case before != nil:
		select {
		case <-before.done: // it is under way as long as the first
			if before.gone {
				c.allowTime()
				return o.do(ctx, c, key, free) // this client still waits
			}
		case <-ctx.Done():
		}
		free()
		k = before
	default:
		c.out = nil
		work := context.WithoutCancel(ctx) // keeps the trace
		if c.route.claims {
			work = ctx
		}
		if !o.site.background(func() {
			defer free()
			o.finish(work, k, c)
		}) {
			free()
			o.forget(k)
			return answer{}, context.Cause(c.life)
		}
	}
	select {
	case <-k.done:
		return k.answer, k.err
	case <-ctx.Done():
		// The client is gone, or a middleware has ended the request and the client still gets this response.
		p := *explain(context.Cause(ctx))
		if !c.route.claims {
			p.Effect = unknown // The work continues.
		}
		return answer{}, &p
	}
}

// finish does a request and keeps its answer if there was an effect. Otherwise a repeated request is a new attempt.
func (o *once) finish(ctx context.Context, k *kept, c *call) {
	defer close(k.done)
	defer func() {
		if r := recover(); r != nil { // as the HTTP server does for other requests
			node.Of(c.net).Logger.Error("a request to the web interface has panicked", "panic", r, "stack", string(debug.Stack()))
			k.err = &problem{Code: codeName(functions.Internal), Message: "the server has a defect: its log says more", Effect: unknown}
		}
	}()
	k.answer, k.err = c.run(ctx)
	k.gone = k.err != nil && ctx.Err() != nil // a job or a lock that was granted at that moment is given back
	if k.gone || k.err != nil && explain(k.err).Effect == none {
		o.forget(k)
		return
	}
	if k.err != nil {
		k.answer = answer{}
	}
	if k.answer.value != nil {
		text, err := json.Marshal(k.answer.value)
		k.answer.value = json.RawMessage(text)
		if err != nil {
			k.err = err
		}
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	k.at = time.Now()
	o.old = append(o.old, k)
	o.size += k.bytes()
}

func (k *kept) bytes() int {
	text, _ := k.answer.value.(json.RawMessage)
	return len(text)
}

func (o *once) forget(k *kept) {
	o.mu.Lock()
	defer o.mu.Unlock()
	delete(o.kept, k.key)
}

// sweep forgets answers that are too old.
func (o *once) sweep() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.sweepLocked()
}

func (o *once) sweepLocked() {
	for len(o.old) > 0 {
		age := time.Since(o.old[0].at)
		if age < onceLeast || age < onceKeep && len(o.kept) < onceMost && o.size < onceSize {
			return
		}
		delete(o.kept, o.old[0].key)
		o.size -= o.old[0].bytes()
		o.old[0] = nil
		o.old = o.old[1:]
	}
}

// digestOf returns what tells a request from others.
func digestOf(c *call) (sum [sha256.Size]byte) {
	h := sha256.New()
	for _, part := range []string{c.http.Method, escapedPath(c.http.URL), c.http.URL.RawQuery, c.http.Header.Get("Content-Type"), c.http.Header.Get("If-Match"), c.http.Header.Get("If-None-Match")} {
		_, _ = io.WriteString(h, part+"\n") // a hash takes everything
	}
	h.Write(c.body)
	h.Sum(sum[:0])
	return sum
}
