package web

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"mime"
	"net/http"
	"net/netip"
	"net/url"
	"os"
	"path"
	"strings"
	"time"

	"github.com/mosaik-go/mosaik/functions"
)

// answer is what a route returns.
type answer struct {
	value any    // as JSON; nil: nothing
	etag  string // of the value, with quotes; empty: none
}

// ServeHTTP implements http.Handler.
func (s *site) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	defer s.setDeadlines(w, r)()
	harden(w.Header())
	w.Header().Set(serverHeader, s.run)
	full := escapedPath(r.URL)
	if !strings.HasPrefix(full, "/") {
		full = "/" + full // http.StripPrefix("/mosaik/", …) takes the first slash, too
	}
	at, ok := strings.CutPrefix(full, s.options.prefix)
	switch {
	case !ok && full+"/" == s.options.prefix:
		to := path.Base(s.options.prefix) + "/" // the page has addresses relative to its own
		if r.URL.RawQuery != "" {
			to += "?" + r.URL.RawQuery
		}
		w.Header().Set("Location", to)
		w.WriteHeader(http.StatusMovedPermanently)
		return
	case !ok:
		http.NotFound(w, r)
		return
	case s.share(w, r):
		return
	case safe(r.Method) && at != "" && files[at] != nil:
		files[at].serve(w, r)
		return
	case safe(r.Method) && at == "" && s.signIn(w, r):
		return
	}
	err := s.enter(r, at)
	if at != "" {
		if err == nil {
			err = s.handle(w, r, at)
		}
		if err != nil {
			refuse(w, s.problemOf(r, err))
		}
		return
	}
	switch p := (*problem)(nil); {
	case err == nil:
		files[""].serve(w, r)
	case errors.As(err, &p) && p.httpStatus() == http.StatusUnauthorized && s.options.token != nil:
		w.Header().Set("Content-Type", kindsOfFiles[".html"])
		w.WriteHeader(http.StatusUnauthorized)
		_, _ = io.WriteString(w, askToken)
	default:
		http.Error(w, err.Error(), explain(err).httpStatus())
	}
}

// setDeadlines limits how long the client may take for its body, which the server reads to the end before it answers, and to
// read the answer. Routes that take longer set others. The function that it returns gives the client time for what the server
// still has in its buffers at the end.
func (s *site) setDeadlines(w http.ResponseWriter, r *http.Request) (end func()) {
	control := http.NewResponseController(w) // where it has no deadlines, the server has others
	if r.ContentLength != 0 {
		_ = control.SetReadDeadline(time.Now().Add(s.limits.upload)) // the server removes it when it has the body
	}
	_ = control.SetWriteDeadline(time.Now().Add(s.limits.upload + s.limits.stall))
	return func() { _ = control.SetWriteDeadline(time.Now().Add(s.limits.stall)) }
}

// enter returns an error if the request may not be made, or not now.
func (s *site) enter(r *http.Request, at string) error {
	from, _ := netip.ParseAddrPort(r.RemoteAddr)
	rate := s.rates.of(from.Addr(), &s.limits)
	if at == followPath { // browsers do not try again after an error
		ctx, cancel := context.WithTimeout(r.Context(), s.limits.upload)
		defer cancel()
		if rate.Wait(ctx) == nil {
			rate = nil
		}
	}
	if rate != nil && !rate.Allow() {
		return failf(functions.ResourceExhausted, "too many requests from this address: more than %v a second", s.limits.perSecond)
	}
	if err := s.admit(r); err != nil {
		return err
	}
	return s.start()
}

// problemOf returns the response to a request that has failed. A write that names another server is never told to retry:
// its client would conclude that no earlier attempt was applied.
func (s *site) problemOf(r *http.Request, err error) *problem {
	p := explain(err)
	if status := p.httpStatus(); status == http.StatusTooManyRequests || status == http.StatusServiceUnavailable {
		if other := s.checkServer(r); other != nil {
			return explain(other)
		}
	}
	return p
}

// refuse answers with a problem.
func refuse(w http.ResponseWriter, p *problem) {
	h := w.Header()
	switch status := p.httpStatus(); status {
	case http.StatusTooManyRequests, http.StatusServiceUnavailable:
		h.Set("Retry-After", "1")
	case http.StatusUnauthorized:
		h.Set("WWW-Authenticate", "Bearer")
	}
	send(w, p.httpStatus(), answer{value: p})
}

// send writes an answer.
func send(w http.ResponseWriter, status int, a answer) {
	h := w.Header()
	h.Set("Cache-Control", "private, no-cache")
	if a.etag != "" {
		h.Set("ETag", a.etag)
	}
	if a.value == nil {
		w.WriteHeader(http.StatusNoContent)
		return
	}
	var b bytes.Buffer
	out := json.NewEncoder(&b)
	out.SetEscapeHTML(false)
	if err := out.Encode(a.value); err != nil {
		b.Reset()
		status = http.StatusInternalServerError
		_ = out.Encode(&problem{Code: codeName(functions.Internal), Message: "the answer has no JSON: " + err.Error(), Effect: unknown})
	}
	h.Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_, _ = w.Write(b.Bytes()) // the client is gone
}

// offer answers with the methods that a path has for this client: the page offers no changes where none are allowed.
func (s *site) offer(w http.ResponseWriter, at string, query url.Values) error {
	var allow []string
	var missing error
	exists := false
	for _, method := range []string{http.MethodGet, http.MethodHead, http.MethodPost, http.MethodPut, http.MethodDelete} {
		if _, _, err := s.find(method, at, query); err != nil {
			missing = err
			continue
		}
		exists = true
		if safe(method) || !s.options.readOnly {
			allow = append(allow, method)
		}
	}
	if !exists {
		return missing
	}
	w.Header().Set("Allow", strings.Join(append(allow, http.MethodOptions), ", "))
	w.WriteHeader(http.StatusNoContent)
	return nil
}

// handle has a request to the interface done by its route.
func (s *site) handle(w http.ResponseWriter, r *http.Request, at string) error {
	query, err := url.ParseQuery(r.URL.RawQuery)
	if err != nil {
		return wrongf("", "the query cannot be read: %v", err)
	}
	if err := checkOriginalPath(r); err != nil {
		return err
	}
	if r.Method == http.MethodOptions {
		return s.offer(w, at, query)
	}
	route, parts, err := s.find(r.Method, at, query)
	if err != nil {
		return err
	}
	c := &call{site: s, http: r, out: w, route: route, parts: parts}
	c.warnOfKeyInPath(query)
	if err := c.parse(query); err != nil {
		return err
	}
	if err := c.conditions(); err != nil {
		return err
	}
	if route.stream != nil {
		return route.stream(w, c)
	}
	free, err := c.enter()
	if err != nil {
		return err
	}
	c.allowTime()
	var a answer
	if err := s.checkServer(r); err != nil { // after the body was read, so that a client that is still sending gets the response
		free()
		return err
	}
	if key := r.Header.Get("Idempotency-Key"); key != "" && !safe(r.Method) {
		a, err = s.once.do(r.Context(), c, key, free)
	} else {
		defer free()
		a, err = c.run(r.Context())
	}
	switch {
	case err != nil:
		return err
	case c.sent:
	case safe(r.Method) && a.etag != "" && r.Header.Get("If-None-Match") == a.etag:
		w.Header().Set("ETag", a.etag)
		w.WriteHeader(http.StatusNotModified)
	default:
		send(w, http.StatusOK, a)
	}
	return nil
}

// enter waits for nothing: it takes a place among the requests that are handled, and reads the body. The function that it
// returns gives back the place, and that of a large body.
func (c *call) enter() (free func(), err error) {
	select {
	case c.busy <- struct{}{}:
	default:
		return nil, failf(functions.ResourceExhausted, "%d requests are under way, which is the limit", c.limits.requests)
	}
	leave := func() { <-c.busy }
	if safe(c.http.Method) {
		return leave, nil
	}
	drop, err := c.read(c.out)
	if err != nil {
		leave()
		return nil, err
	}
	return func() {
		drop()
		leave()
	}, nil
}

// allowTime moves the write deadline, so that the request has its whole timeout from now on.
func (c *call) allowTime() {
	_ = http.NewResponseController(c.out).SetWriteDeadline(time.Now().Add(c.limits.upload + c.timeout() + c.limits.stall))
}

// timeout returns how long the request may take.
func (c *call) timeout() time.Duration {
	usual := timeoutUsual
	if c.route.usual != 0 {
		usual = c.route.usual
	}
	return min(get(c, "timeout", usual), timeoutMost) + c.wait()
}

// wait returns how long the client wants to wait for a job or a lock.
func (c *call) wait() time.Duration { return min(get(c, "wait", time.Duration(0)), timeoutMost) }

// run calls the route. Its context ends with the site, too.
func (c *call) run(ctx context.Context) (answer, error) {
	ctx, cancel := context.WithTimeout(ctx, c.timeout())
	defer cancel()
	ctx, end := c.within(ctx)
	defer end()
	defer c.release()
	a, err := c.route.serve(ctx, c)
	if err != nil && c.outgrown(err) {
		c.shelf.retire(c.opened)
		c.release()
		a, err = c.route.serve(ctx, c)
	}
	if err != nil {
		err = c.why(err)
	}
	return a, err
}

// within returns a context that ends with the site, too.
func (s *site) within(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, end := context.WithCancelCause(ctx)
	stop := context.AfterFunc(s.life, func() { end(context.Cause(s.life)) })
	return ctx, func() {
		stop()
		end(nil)
	}
}

// lasting returns a context for a request that may take as long as the client waits, unless it says how long.
func (c *call) lasting() (context.Context, context.CancelFunc) {
	ctx, end := c.within(c.http.Context())
	most, given := c.params["timeout"].(time.Duration)
	if !given {
		return ctx, end
	}
	ctx, cancel := context.WithTimeout(ctx, most)
	return ctx, func() {
		cancel()
		end()
	}
}

// read reads the body. The function that it returns frees the place of a large one.
func (c *call) read(w http.ResponseWriter) (free func(), err error) {
	free = func() {}
	header := c.http.Header.Get("Content-Type")
	kind, _, err := mime.ParseMediaType(header)
	if header != "" && err != nil && !errors.Is(err, mime.ErrInvalidMediaParameter) {
		return nil, wrongf("Content-Type", "the header Content-Type is %.80q, want one type, such as application/json", header)
	}
	c.binary = kind == "application/octet-stream"
	c.plain = !c.binary && kind != "application/json" && !strings.HasSuffix(kind, "+json")
	in := http.MaxBytesReader(w, c.http.Body, c.limits.body)
	c.body, err = io.ReadAll(io.LimitReader(in, c.limits.small))
	if err == nil && int64(len(c.body)) == c.limits.small {
		wait := time.NewTimer(c.limits.upload / 2) // the other half is for the rest of the body
		defer wait.Stop()
		select {
		case c.large <- struct{}{}:
			free = func() { <-c.large }
		case <-wait.C:
			return nil, failf(functions.ResourceExhausted, "%d requests with large bodies are under way, which is the limit", c.limits.large)
		case <-c.http.Context().Done():
			return nil, context.Cause(c.http.Context())
		}
		var rest []byte
		rest, err = io.ReadAll(in)
		c.body = append(c.body, rest...)
	}
	if err == nil {
		return free, nil
	}
	free()
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return nil, failf(functions.DeadlineExceeded, "the body did not arrive within %v", c.limits.upload).with(http.StatusRequestTimeout)
	}
	if _, ok := errors.AsType[*http.MaxBytesError](err); ok {
		return nil, failf(functions.ResourceExhausted, "the body is longer than %d bytes", c.limits.body).with(http.StatusRequestEntityTooLarge)
	}
	return nil, failf(functions.InvalidArgument, "the body cannot be read: %v", err)
}
