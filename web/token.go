package web

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mosaik-go/mosaik/functions"
	"github.com/mosaik-go/mosaik/internal/base/chans"
	"github.com/mosaik-go/mosaik/internal/base/panics"
	"github.com/mosaik-go/mosaik/internal/base/scope"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/tickets/jwt"
)

// ScopedTokens requires every client to present a token that v accepts, and limits the client to the scopes of its
// token; see [IssueToken]. Clients present such a token in the same way as a [Token], and the two options can be
// combined.
//
// A token must have an expiry, unless v allows otherwise, and an id (jti). Requests and event streams end within a
// second after their token has expired or was revoked.
//
// The handler responds to scoped tokens with 503 until it has the revocations. With [RuntimeCollections], it reads them
// from a quorum of the "mosaik node" processes, and keeps them through an outage. In a network without such processes,
// give v the option [jwt.RevokedFile] or [jwt.Revoked].
func ScopedTokens(v *jwt.BearerValidator) Option {
	return func(o *options) error {
		if v == nil {
			return errors.New("web: ScopedTokens: the validator is nil")
		}
		o.validator = v
		return nil
	}
}

// IssueToken returns a token for [ScopedTokens] that is valid for the duration life.
//
// A scope has the form ACCESS:[KIND/]NAME, such as "consume:queue/jobs" or "read:prices*". NAME may end with an asterisk,
// which matches any suffix. KIND is a kind of collection, "function" or "stream". ACCESS is one of the following:
//
//   - read allows reads and event streams.
//   - call allows calling a function.
//   - produce allows pushing to a queue, appending to a log and publishing to a stream, but not reading.
//   - consume allows reading, taking jobs, using the cursors and worker groups of a log, and serving a function.
//   - write allows all of the above, and all other writes.
//   - admin also allows creating, configuring and deleting a collection.
//
// docs/operate/http-access.md has the details.
func IssueToken(signer *jwt.Signer, life time.Duration, scopes []string, opts ...jwt.Option) (string, error) {
	set, err := scope.ParseSet(scopes)
	if err != nil {
		return "", fmt.Errorf("web: %w", err)
	}
	if len(set) == 0 {
		return "", errors.New("web: a token needs at least one scope")
	}
	return signer.IssueBearer(life, append([]jwt.Option{jwt.Claim(scope.Claim, set.Strings())}, opts...)...)
}

// scopedToken is a token whose signature and claims have been validated.
type scopedToken struct {
	text     string
	id       string
	subject  string
	scopes   scope.Set
	expires  time.Time // zero if the token never expires
	limiter  *limiter
	revision atomic.Uint64 // revision of the validator at the last validation
}

const (
	// tokenCheckInterval is the time between two checks of the tokens of the requests in flight.
	tokenCheckInterval = 200 * time.Millisecond
	// cachedTokens is the size of a generation of tokenCache.tokens.
	cachedTokens = 10_000
)

// tokenCache validates scoped tokens, and cancels the requests whose token is no longer valid. It verifies the
// signature of a token only once per revision of the validator. It is safe for concurrent use.
type tokenCache struct {
	server   *server
	revision atomic.Uint64 // recent revision of the validator
	reporter panics.Reporter

	mu       sync.Mutex // guards the following fields
	tokens   generations[string, *scopedToken]
	requests map[*scopedToken]map[*context.CancelCauseFunc]struct{} // the requests in flight, by token
}

// get returns the valid token with the given text.
func (tc *tokenCache) get(ctx context.Context, text string) (*scopedToken, error) {
	tc.mu.Lock()
	t, ok := tc.tokens.get(text, cachedTokens)
	tc.mu.Unlock()
	if !ok {
		fresh, err := tc.validate(ctx, text)
		if err != nil {
			return nil, err
		}
		tc.mu.Lock()
		t, ok = tc.tokens.get(text, cachedTokens)
		if !ok { // Concurrent requests must share one rate limiter.
			t = fresh
			tc.tokens.put(text, t, cachedTokens)
		}
		tc.mu.Unlock()
	}
	if err := tc.check(ctx, t); err != nil {
		return nil, err
	}
	return t, tc.server.checkRevocation(ctx, t.id)
}

// validate verifies a token and parses its claims.
func (tc *tokenCache) validate(ctx context.Context, text string) (*scopedToken, error) {
	revision := tc.revision.Load()
	claims, expires, err := tc.server.options.validator.Validate(ctx, text)
	if err != nil && tc.server.options.static.configured() && strings.Count(text, ".") != 2 {
		err = fmt.Errorf("it matches no static token, and is not a scoped token (%w)", err)
	}
	if err != nil {
		return nil, invalidToken(err)
	}
	t := &scopedToken{text: text, id: claims.ID, subject: claims.Subject, expires: expires, limiter: tc.server.limits.newLimiter()}
	t.revision.Store(revision)
	var scopes []string
	if json.Unmarshal(claims.Claims[scope.Claim], &scopes) != nil {
		return nil, invalidToken(errors.New("the claim " + scope.Claim + " is not a list of scopes"))
	}
	if t.scopes, err = scope.ParseSet(scopes); err != nil {
		return nil, invalidToken(err)
	}
	if t.id == "" {
		return nil, invalidToken(errors.New("jti is missing, so the token cannot be revoked"))
	}
	if raw, ok := claims.Claims[scope.RateClaim]; ok {
		var perSecond int
		if json.Unmarshal(raw, &perSecond) != nil || perSecond < 0 {
			return nil, invalidToken(errors.New("the claim " + scope.RateClaim + " is not a number of requests"))
		}
		t.limiter = newLimiter(rateOf(perSecond))
	}
	return t, nil
}

// check returns an error if the validator no longer accepts a token.
func (tc *tokenCache) check(ctx context.Context, t *scopedToken) error {
	if !t.expires.IsZero() && !time.Now().Before(t.expires) {
		return invalidToken(fmt.Errorf("the token has expired at %s", t.expires.UTC().Format(time.RFC3339)))
	}
	if revision := tc.revision.Load(); t.revision.Load() != revision {
		err := errors.New("the validator panicked") // unless it returns
		tc.guard(func() { _, _, err = tc.server.options.validator.Validate(ctx, t.text) })
		if err != nil {
			return invalidToken(err)
		}
		t.revision.Store(revision)
	}
	return nil
}

// guard calls a method of the validator, which may call application code, and logs its panic.
func (tc *tokenCache) guard(call func()) {
	if p := panics.Isolate(call); p != nil {
		tc.reporter.Report(node.Of(tc.server.net).Logger, "the token validator panicked", p)
	}
}

// tokenKey is the context key of the scoped token of a request.
type tokenKey struct{}

// bind returns a context that carries t and is canceled when t becomes invalid. The caller must call release.
func (tc *tokenCache) bind(ctx context.Context, t *scopedToken) (_ context.Context, release func()) {
	ctx, cancel := context.WithCancelCause(context.WithValue(ctx, tokenKey{}, t))
	tc.mu.Lock()
	defer tc.mu.Unlock()
	if tc.requests == nil {
		tc.requests = make(map[*scopedToken]map[*context.CancelCauseFunc]struct{})
	}
	if tc.requests[t] == nil {
		tc.requests[t] = make(map[*context.CancelCauseFunc]struct{})
	}
	tc.requests[t][&cancel] = struct{}{}
	return ctx, func() {
		tc.mu.Lock()
		delete(tc.requests[t], &cancel)
		tc.mu.Unlock()
		cancel(nil)
	}
}

// errTokenEnded is the cause with which a request is canceled when its token becomes invalid. It is not a *problem,
// whose effect would override the outcome of an interrupted write.
var errTokenEnded = errors.New("the token has expired or was revoked during the request")

// validatorWarnings returns the current problems of the validator's files.
func (s *server) validatorWarnings() []string {
	v := s.options.validator
	warnings := v.Warnings()
	if slices.ContainsFunc(s.options.static.current(), func(t *staticToken) bool { return v.InRevokedFile(t.text) }) {
		warnings = append(warnings, "the revocation file lists a static token, which remains valid; remove it from the token file, or replace it")
	}
	return warnings
}

// run follows the revision of the validator, logs its new warnings and checks the tokens of the requests in flight, until ctx
// is done.
func (tc *tokenCache) run(ctx context.Context) {
	tick := time.NewTicker(tokenCheckInterval)
	defer tick.Stop()
	var logged []string
	for {
		revision := rand.Uint64() // after a panic, all tokens are validated again
		tc.guard(func() { revision = tc.server.options.validator.Revision() })
		tc.revision.Store(revision)
		warnings := tc.server.validatorWarnings()
		for _, warning := range warnings {
			if !slices.Contains(logged, warning) {
				node.Of(tc.server.net).Logger.Warn("a file for scoped tokens needs attention", "reason", warning)
			}
		}
		logged = warnings
		for _, t := range tc.inUse() {
			err := tc.check(ctx, t)
			if meta := tc.server.meta; err == nil && meta != nil && meta.Settled() { // Waiting would delay the other tokens.
				err = tc.server.checkRevocation(ctx, t.id)
			}
			if err != nil && toProblem(err).Code == codeName(functions.Unauthenticated) {
				tc.mu.Lock()
				for cancel := range tc.requests[t] {
					(*cancel)(errTokenEnded)
				}
				tc.mu.Unlock()
			}
		}
		if !chans.Wait(ctx, tick.C) {
			return
		}
	}
}

// inUse returns the tokens that have requests in flight, and removes the other tokens from tc.requests.
func (tc *tokenCache) inUse() (tokens []*scopedToken) {
	tc.mu.Lock()
	defer tc.mu.Unlock()
	for t, requests := range tc.requests {
		if len(requests) == 0 {
			delete(tc.requests, t)
		} else {
			tokens = append(tokens, t)
		}
	}
	return tokens
}
