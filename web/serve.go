package web

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"net/url"
	"path"
	"strings"
	"time"

	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/functions"
)

// response is the result of a route handler.
type response struct {
	value any    // encoded as JSON; nil means 204 No Content
	etag  string // quoted ETag of the value; empty if there is none
}

// ServeHTTP implements http.Handler.
func (s *server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	defer s.setDeadlines(w, r)()
	setSecurityHeaders(w.Header())
	w.Header().Set(serverHeader, s.id)
	full := escapedPath(r.URL)
	if !strings.HasPrefix(full, "/") {
		full = "/" + full // http.StripPrefix("/mosaik/", …) also removes the leading slash.
	}
	relPath, ok := strings.CutPrefix(full, s.options.prefix)
	switch {
	case !ok && full+"/" == s.options.prefix:
		location := path.Base(s.options.prefix) + "/" // The page uses relative URLs, which need the trailing slash.
		if r.URL.RawQuery != "" {
			location += "?" + r.URL.RawQuery
		}
		w.Header().Set("Location", location)
		w.WriteHeader(http.StatusMovedPermanently)
		return
	case !ok, s.options.statusOnly && relPath != nodeStatusPath:
		http.NotFound(w, r)
		return
	case s.handleCORS(w, r):
		return
	case isSafeMethod(r.Method) && relPath != "" && files()[relPath] != nil:
		files()[relPath].serve(w, r)
		return
	case isSafeMethod(r.Method) && relPath == "" && s.signIn(w, r):
		return
	case r.Method == http.MethodPost && relPath == signOutPath:
		s.signOut(w, r)
		return
	}
	r, release, err := s.admit(r, relPath)
	defer release()
	if relPath != "" {
		if err == nil && relPath == nodeStatusPath {
			err = s.serveNodeStatus(w, r)
		} else if err == nil {
			err = s.serveAPI(w, r, relPath)
		}
		if err != nil {
			p := s.errorResponse(r, err)
			s.metrics.recordRejected(p.httpStatus())
			if isEventSourcePath(relPath) && needsReconnect(r, p) {
				writeReconnect(w, p)
			} else {
				writeError(w, p)
			}
		}
		return
	}
	switch p := (*problem)(nil); {
	case err == nil && isSafeMethod(r.Method):
		servePage(w, r)
	case err == nil:
		writeError(w, methodNotAllowed(r.Method, []string{http.MethodGet}))
	case errors.As(err, &p) && s.options.usesTokens() && (p.httpStatus() == http.StatusUnauthorized || p.bearerError != ""):
		serveLogin(w, p)
	default:
		setChallenges(w.Header(), toProblem(err))
		http.Error(w, err.Error(), toProblem(err).httpStatus())
	}
}

// setDeadlines sets the default deadlines for reading the request body, which net/http drains before it responds, and
// for writing the response. Long-running routes extend them. The returned function sets a final write deadline for the
// data that is still buffered when the handler returns.
func (s *server) setDeadlines(w http.ResponseWriter, r *http.Request) (end func()) {
	control := http.NewResponseController(w) // If deadlines are unsupported, the server's timeouts apply.
	if r.ContentLength != 0 {
		// net/http clears it at the end of the body.
		_ = control.SetReadDeadline(time.Now().Add(s.limits.uploadTimeout))
	}
	_ = control.SetWriteDeadline(time.Now().Add(s.limits.uploadTimeout + s.limits.writeTimeout))
	return func() { _ = control.SetWriteDeadline(time.Now().Add(s.limits.writeTimeout)) }
}

// errorResponse returns the response to a failed request. A write addressed to another server never gets a retryable
// status, because its client would conclude that no earlier attempt was applied.
func (s *server) errorResponse(r *http.Request, err error) *problem {
	p := accessError(r, toProblem(err))
	if status := p.httpStatus(); status == http.StatusTooManyRequests || status == http.StatusServiceUnavailable {
		if other := s.checkServer(r); other != nil {
			return toProblem(other)
		}
	}
	return p
}

// writeError writes p as the response.
func writeError(w http.ResponseWriter, p *problem) {
	h := w.Header()
	switch status := p.httpStatus(); status {
	case http.StatusTooManyRequests, http.StatusServiceUnavailable:
		h.Set("Retry-After", "1")
	case http.StatusMethodNotAllowed:
		h.Set("Allow", p.allow)
	}
	setChallenges(h, p)
	status, body := encodeBody(p.httpStatus(), p)
	defer recycle(body)
	setCacheHeaders(h, "")
	h["Content-Type"] = jsonContentType
	w.WriteHeader(status)
	_, _ = w.Write(*body) // An error means that the client has disconnected.
}

// Header values that responses share. They must not be modified.
var (
	revalidate      = []string{"private, no-cache"}
	replicatedValue = []string{replicated}
	jsonContentType = []string{"application/json"}
)

// setCacheHeaders sets the headers with which a client revalidates a response. etag may be empty.
func setCacheHeaders(h http.Header, etag string) {
	h["Cache-Control"] = revalidate
	if etag != "" {
		h["Etag"] = []string{etag}
	}
}

// encodeBody returns the JSON of a response in a buffer from buffers. If v has no JSON form, it returns an error response.
func encodeBody(status int, v any) (int, *[]byte) {
	buffer := buffers.Get().(*[]byte)
	body, err := encodeJSON(*buffer, v)
	if err != nil {
		status = http.StatusInternalServerError
		body, _ = encodeJSON(*buffer, &problem{Code: codeName(functions.Internal), Message: "cannot encode the response as JSON: " + err.Error(), Effect: effectUnknown})
	}
	*buffer = body
	return status, buffer
}

// storedJSON is the whole body of a response to a read. A collection has produced it, so it needs no validation.
type storedJSON collections.JSON

// encodeJSON appends the JSON of v and a line break to dst.
func encodeJSON(dst []byte, v any) ([]byte, error) {
	if stored, ok := v.(storedJSON); ok {
		return append(append(dst, stored...), '\n'), nil
	}
	b := bytes.NewBuffer(dst)
	out := json.NewEncoder(b)
	out.SetEscapeHTML(false)
	err := out.Encode(v)
	return b.Bytes(), err
}

// serveOptions responds to OPTIONS with the methods allowed for a path. The page uses it to hide its editing controls
// when the API is read-only.
func (s *server) serveOptions(w http.ResponseWriter, r *http.Request, relPath string, query url.Values) error {
	var allow []string
	var notFound error
	exists := false
	for _, method := range []string{http.MethodGet, http.MethodHead, http.MethodPost, http.MethodPut, http.MethodPatch, http.MethodDelete} {
		route, pathParams, err := s.findRoute(method, relPath, query)
		if err != nil {
			notFound = err
			continue
		}
		exists = true
		if isSafeMethod(method) || s.mayWrite(r) && route.checkAccess(scopesOf(r), pathParams) == nil {
			allow = append(allow, method)
		}
	}
	if !exists {
		return notFound
	}
	w.Header().Set("Allow", strings.Join(append(allow, http.MethodOptions), ", "))
	w.WriteHeader(http.StatusNoContent)
	return nil
}

// serveAPI dispatches an API request to its route. If it returns an error, the caller writes the response.
func (s *server) serveAPI(w http.ResponseWriter, r *http.Request, relPath string) error {
	query, err := url.ParseQuery(r.URL.RawQuery)
	if err != nil {
		return invalidf("", "invalid query: %v", err)
	}
	if err := checkOriginalPath(r); err != nil {
		return err
	}
	if r.Method == http.MethodOptions {
		return s.serveOptions(w, r, relPath, query)
	}
	route, parts, err := s.findRoute(r.Method, relPath, query)
	if err != nil {
		return err
	}
	c := &call{server: s, http: r, w: w, route: route, pathParams: parts}
	c.results.call = c
	defer c.results.release()
	start := time.Now()
	status := c.serve(query)
	s.metrics.record(route, status, time.Since(start))
	return nil
}

// serve writes the response to the call and returns its status.
func (c *call) serve(query url.Values) (status int) {
	w := c.w
	err := c.ticketGate.check(c.route, c.pathParams, c.http.URL)
	if err == nil {
		err = c.checkScope()
	}
	if err == nil {
		c.params, err = c.route.parseQuery(query)
	}
	if err == nil {
		err = c.parseHeartbeat()
	}
	if err == nil {
		err = c.route.checkWriteHeaders(c.http.Header)
	}
	if err == nil { // A rejected request must not cause spans.
		c.http = continueTrace(c.http, c.net)
	}
	if err == nil && c.waits() {
		ctx, stop := c.whileAdmitted(c.http.Context())
		defer stop()
		c.http = c.http.WithContext(ctx)
	}
	if err == nil && c.route.stream != nil {
		if err = c.route.stream(w, c); err == nil {
			return http.StatusOK
		}
	}
	var free func()
	if err == nil {
		free, err = c.acquireSlots()
	}
	if err != nil {
		return c.respond(w, response{}, err, false)
	}
	c.extendWriteDeadline()
	var heartbeats *heartbeats
	if c.heartbeat != 0 && !acceptsEvents(c.http) { // An event stream has its own heartbeats.
		c.w = nil
		heartbeats = startHeartbeats(w, c.heartbeat)
	}
	defer heartbeats.stop() // after a panic
	res, err := c.execute(free)
	return c.respond(w, res, err, heartbeats.stop())
}

// respond writes the result of the call and returns its status. deferred is set if heartbeats have sent the headers.
func (c *call) respond(w http.ResponseWriter, res response, err error, deferred bool) (status int) {
	status = http.StatusOK
	var p *problem
	notModified := false
	if err == nil && !c.sent && !c.route.writes() {
		notModified, err = checkReadConditions(c.http.Header, res.etag)
	}
	switch {
	case err != nil:
		p = c.errorResponse(c.http, err)
		status, res = p.httpStatus(), response{value: p}
	case c.sent:
		return status
	case notModified:
		setCacheHeaders(w.Header(), res.etag)
		w.WriteHeader(http.StatusNotModified)
		return http.StatusNotModified
	case res.value == nil:
		status = http.StatusNoContent
	}
	if c.dedup.final && !deferred {
		w.Header()[idempotencyHeader] = replicatedValue
	}
	switch {
	case deferred:
		body, _ := encodeJSON(nil, deferredResult{Status: status, Body: res.value, Replicated: c.dedup.final})
		free, _ := c.holdResponse(len(body)) // A response that is already encoded is always sent.
		defer free()
		_ = writeSteadily(w, body, c.limits.writeTimeout) // Without this line, the client treats the response as lost.
	case p != nil && c.route.stream != nil && needsReconnect(c.http, p):
		writeReconnect(w, p)
	case p != nil:
		writeError(w, p)
	case res.value == nil:
		setCacheHeaders(w.Header(), res.etag)
		w.WriteHeader(status)
	default:
		return c.writeValue(w, res)
	}
	return status
}

// writeValue writes a successful response that has a body, and returns its status.
func (c *call) writeValue(w http.ResponseWriter, res response) int {
	status, body := encodeBody(http.StatusOK, res.value)
	defer recycle(body)
	free, err := c.holdResponse(len(*body))
	if err != nil {
		return c.respond(w, response{}, err, false)
	}
	defer free()
	setCacheHeaders(w.Header(), res.etag)
	w.Header()["Content-Type"] = jsonContentType
	w.WriteHeader(status)
	_ = writeSteadily(w, *body, c.limits.writeTimeout) // An error means that the client has disconnected.
	return status
}

// acquireSlots takes a request slot, or fails immediately if none is free, and reads the request body. The returned
// function releases the slot and the memory of the body.
func (c *call) acquireSlots() (free func(), err error) {
	if c.route.writes() && c.memory.usage(forMediumResults, forResults) > c.memory.hardLimit() { // The response to a write cannot be dropped.
		return nil, c.memory.errNoMemory()
	}
	class := c.route.class(c.params)
	err = c.occupancy.enter(class, c.w, c.http)
	if err != nil {
		return nil, err
	}
	select {
	case c.requestSlots <- struct{}{}:
	default:
		c.occupancy.leave(class, c.http)
		if c.acceptCtx.Err() != nil { // Drain holds the slots.
			return nil, context.Cause(c.acceptCtx)
		}
		return nil, errorf(functions.ResourceExhausted, "too many requests in flight: the limit is %d", cap(c.requestSlots))
	}
	c.metrics.inFlight.Inc()
	releaseSlot := func() {
		c.metrics.inFlight.Dec()
		<-c.requestSlots
		c.occupancy.leave(class, c.http)
	}
	if isSafeMethod(c.http.Method) {
		return releaseSlot, nil
	}
	use := forBodies
	if class != classOrdinary {
		use = forWaitingBodies
	}
	releaseBody, err := c.body.read(c.server, c.w, c.http, use)
	if err != nil {
		releaseSlot()
		return nil, err
	}
	return func() {
		releaseBody()
		releaseSlot()
	}, nil
}

// extendWriteDeadline moves the write deadline so that the request has its full timeout from this moment.
func (c *call) extendWriteDeadline() {
	longest := c.limits.uploadTimeout + c.timeout() + c.transferTime() + c.limits.writeTimeout
	if c.route.mayRemoveValue() { // HTTP/2 resets a stream at its deadline, even if no write is pending.
		longest += maxTimeout
	}
	_ = http.NewResponseController(c.w).SetWriteDeadline(time.Now().Add(longest))
}

// timeout returns the time allowed for the request, including the wait parameter but not transferTime.
func (c *call) timeout() time.Duration {
	def := defaultTimeout
	if c.route.timeout != 0 {
		def = c.route.timeout
	}
	return min(queryParam(c.params, "timeout", def+c.allowance()), maxTimeout) + c.params.wait()
}

// run calls the route handler with the request's timeout.
func (c *call) run(ctx context.Context) (response, error) {
	if c.route.kind == nil || c.route.claims || c.params.wait() > 0 { // Other calls end when the node closes their collection.
		var stop context.CancelFunc
		ctx, stop = c.requestContext(ctx)
		defer stop()
	}
	if c.route.kind != nil {
		c.results.Context = ctx
		return c.runOnCollection(&c.results)
	}
	ctx, cancel := context.WithTimeout(ctx, c.timeout()+c.transferTime())
	defer cancel()
	return c.route.serve(ctx, c)
}

// requestContext returns a child of ctx that is also canceled when the call must end; see [call.lifetime].
func (c *call) requestContext(ctx context.Context) (context.Context, context.CancelFunc) {
	return withLifetime(ctx, c.lifetime())
}

// withLifetime returns a child of ctx that is also canceled with lifetime, and then has the same cause.
func withLifetime(ctx, lifetime context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	stop := context.AfterFunc(lifetime, func() { cancel(context.Cause(lifetime)) })
	return ctx, func() {
		stop()
		cancel(nil)
	}
}

// streamContext returns the context for a streaming response. It has a deadline only if the request has a timeout
// parameter.
func (c *call) streamContext() (context.Context, context.CancelFunc) {
	ctx, stop := c.requestContext(c.http.Context())
	timeout, given := c.params["timeout"].(time.Duration)
	if !given {
		return ctx, stop
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	return ctx, func() {
		cancel()
		stop()
	}
}
