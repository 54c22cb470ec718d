package web

import (
	"context"
	"errors"
	"fmt"
	"math"
	"net/http"
	"net/netip"
	"sync"

	"golang.org/x/time/rate"

	"github.com/mosaik-go/mosaik/functions"
)

// DefaultRateLimit is the number of requests per second that a token may send to one handler; see [RateLimit].
const DefaultRateLimit = 100_000

// addressRateLimit is the number of requests per second and address that the handler accepts before it knows the client.
const addressRateLimit = 1000

// RateLimit sets the number of requests per second that the handler accepts for each token, with bursts of twice that
// number. Zero removes the limit. The default is [DefaultRateLimit]. Requests that fail authentication do not count.
// After a poll for a function call has waited for at least a second and received no call, the next poll does not count.
//
// A handler without tokens applies the limit to each client address. With [Authorize], it does so before it calls the
// application, and the default is 1,000.
func RateLimit(perSecond int) Option {
	return func(o *options) error {
		if perSecond < 0 {
			return fmt.Errorf("web: RateLimit: %d is negative", perSecond)
		}
		o.rateLimit = &perSecond
		return nil
	}
}

// rateOf returns the rate and the burst size for a number of requests per second, where zero means no limit.
func rateOf(perSecond int) (rate.Limit, int) {
	if perSecond == 0 {
		return rate.Inf, 0
	}
	return rate.Limit(perSecond), 2 * min(perSecond, math.MaxInt/2)
}

// newLimiter returns the token bucket for a client that the handler accepts.
func (l *limits) newLimiter() *limiter { return newLimiter(l.perSecond, l.burst) }

// rateLimiters holds the token buckets of a server, except for the buckets of scoped tokens.
type rateLimiters struct {
	static   *limiter        // for the static token
	accepted addressLimiters // for clients that need no token
	rejected addressLimiters // for requests that fail authentication
}

// configureAccess applies the options that concern access control.
func (s *server) configureAccess() {
	if n := s.options.rateLimit; n != nil {
		s.limits.perSecond, s.limits.burst = rateOf(*n)
	} else if s.options.authorize != nil {
		s.limits.perSecond, s.limits.burst = rateOf(addressRateLimit)
	}
	s.rateLimiters.static, s.tokens.server = s.limits.newLimiter(), s
}

// admit applies access control and the rate limits to a request. It returns the request to use from then on, also after
// an error. The caller must call release when the request is finished.
func (s *server) admit(r *http.Request, relPath string) (_ *http.Request, release func(), err error) {
	release = func() {}
	if s.options.authorize != nil { // The limit also protects the application's function.
		r, err = s.takeToken(r, relPath, s.rateLimiters.accepted.get(r, s.limits.newLimiter), "from this address")
		if err != nil {
			return r, release, err
		}
	}
	token, err := s.authenticate(r, relPath)
	switch {
	case s.options.authorize != nil:
	case err != nil:
		err = s.limitRejected(r, err)
	case token.scoped != nil:
		var ctx context.Context
		ctx, release = s.tokens.bind(r.Context(), token.scoped)
		r = r.WithContext(ctx)
		r, err = s.takeToken(r, relPath, token.scoped.limiter, "with this token")
	case token.static != nil:
		r, release = token.static.bind(r)
		r, err = s.takeToken(r, relPath, s.rateLimiters.static, "with this token")
	default:
		r, err = s.takeToken(r, relPath, s.rateLimiters.accepted.get(r, s.limits.newLimiter), "from this address")
	}
	if err == nil && s.options.readOnly && !isSafeMethod(r.Method) && r.Method != http.MethodOptions {
		err = errorf(functions.PermissionDenied, "this API is read-only")
	}
	if err == nil {
		err = s.start()
	}
	return r, release, err
}

// limitRejected charges a request that has failed authentication with err to its address. It returns the error for the client.
func (s *server) limitRejected(r *http.Request, err error) error {
	create := func() *limiter { return newLimiter(rateOf(addressRateLimit)) }
	if !s.rateLimiters.rejected.get(r, create).Allow() {
		return errorf(functions.ResourceExhausted, "rate limit exceeded: more than %d rejected requests per second from this address", addressRateLimit)
	}
	return err
}

// takeToken charges a request to a token bucket. whose describes the bucket for the error. It returns the request to use
// from then on.
func (s *server) takeToken(r *http.Request, relPath string, bucket *limiter, whose string) (*http.Request, error) {
	if isFunctionPoll(r.Method, relPath) {
		r = r.WithContext(context.WithValue(r.Context(), limiterKey{}, bucket))
		if bucket.takePollCredit() {
			return r, nil
		}
	}
	if isEventSourcePath(relPath) { // Wait instead of rejecting, because EventSource does not retry after an error status.
		ctx, cancel := context.WithTimeout(r.Context(), s.limits.uploadTimeout)
		defer cancel()
		if bucket.Wait(ctx) == nil {
			return r, nil
		}
	}
	if !bucket.Allow() {
		return r, errorf(functions.ResourceExhausted, "rate limit exceeded: more than %v requests per second %s", bucket.Limit(), whose)
	}
	return r, nil
}

// accessError adjusts the error of a request to its token. It reports a cancellation because of the token as an
// authentication error, and removes what the token may not read.
func accessError(r *http.Request, p *problem) *problem {
	if errors.Is(context.Cause(r.Context()), errTokenEnded) {
		ended := invalidToken(errTokenEnded)
		ended.Effect = p.Effect
		return ended
	}
	return redact(r, p)
}

// cachedAddresses is the size of a generation of addressLimiters.
const cachedAddresses = 10_000

// addressLimiters holds a token bucket for each client address. It is safe for concurrent use.
type addressLimiters struct {
	mu      sync.Mutex
	buckets generations[netip.Addr, *limiter]
}

// get returns the token bucket for the address of a request. It calls create if there is none.
func (a *addressLimiters) get(r *http.Request, create func() *limiter) *limiter {
	remote, _ := netip.ParseAddrPort(r.RemoteAddr)
	from := remote.Addr()
	if from.Is6() && !from.Is4In6() {
		if net, err := from.Prefix(64); err == nil { // One IPv6 host often controls a whole /64.
			from = net.Addr()
		}
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	bucket, ok := a.buckets.get(from, cachedAddresses)
	if !ok {
		bucket = create()
		a.buckets.put(from, bucket, cachedAddresses)
	}
	return bucket
}

// generations is a bounded cache. When the current generation is full, it replaces the previous generation, which
// discards the entries that were unused for a whole generation.
type generations[K comparable, V any] struct{ current, previous map[K]V }

// get returns the value of a key. size is the size of a generation.
func (g *generations[K, V]) get(key K, size int) (V, bool) {
	v, ok := g.current[key]
	if !ok {
		v, ok = g.previous[key]
		if ok {
			g.put(key, v, size)
		}
	}
	return v, ok
}

// put adds an entry to the current generation.
func (g *generations[K, V]) put(key K, v V, size int) {
	if g.current == nil || len(g.current) >= size {
		g.current, g.previous = make(map[K]V), g.current
	}
	g.current[key] = v
}
