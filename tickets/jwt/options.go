package jwt

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/mosaik-go/mosaik/internal/base/fileutil"
)

// Option configures an issuer or a validator. [Issuer], [Audience], [Subject] and [Claim] apply to both. [TokenID],
// [NotBefore] and [IssuedAt] apply to issuers, and all other options apply to validators.
type Option func(*settings)

// role is the kind of object that options configure. Its value appears in error messages.
type role string

const (
	roleIssuer    role = "an issuer"
	roleValidator role = "a validator"
)

// settings holds the options of an issuer or a validator. It is immutable once the options are applied.
type settings struct {
	role role
	err  error // first error of an option

	issuers   []string
	audiences []string
	subject   []string                   // at most one element
	claims    map[string]json.RawMessage // required or issued claims, as canonical JSON

	keys             []Key
	file             *fileutil.Reloader[parsedKeys]
	binding          []string // claims other than sub and cnf that can bind a token to its peer
	revoked          []revocationSource
	maxLifetime      time.Duration
	maxAge           time.Duration
	leeway           time.Duration
	allowNonExpiring bool
	checks           []func(context.Context, Token) error

	tokenID             string
	issuedAt, notBefore time.Time
}

// with returns a copy of s with the options applied.
func (s *settings) with(opts []Option) (*settings, error) {
	out := *s
	out.issuers, out.audiences = slices.Clone(s.issuers), slices.Clone(s.audiences)
	out.claims = make(map[string]json.RawMessage)
	maps.Copy(out.claims, s.claims)
	for _, o := range opts {
		o(&out)
	}
	return &out, out.err
}

func (s *settings) fail(option string, err error) {
	if s.err == nil {
		s.err = fmt.Errorf("jwt: %s: %w", option, err)
	}
}

// requireRole records an error if the option does not apply to the object being configured.
func (s *settings) requireRole(want role, option string) {
	if s.role != want {
		s.fail(option, fmt.Errorf("the option applies to %s, not to %s", want, s.role))
	}
}

// addStrings appends the new values to a list. It records an error if there are no values or a value is empty.
func (s *settings) addStrings(option string, to *[]string, all []string) {
	if len(all) == 0 || slices.Contains(all, "") {
		s.fail(option, errors.New("a value is missing or empty"))
	}
	for _, text := range all {
		if !slices.Contains(*to, text) {
			*to = append(*to, text)
		}
	}
}

func (s *settings) requirePositive(option string, d time.Duration) {
	if d <= 0 {
		s.fail(option, fmt.Errorf("%v, want more than 0", d))
	}
}

// Issuer sets the issuer of tokens (iss). A validator may list several issuers, and rejects tokens that name none of
// them. Without this option, it accepts any issuer.
func Issuer(names ...string) Option {
	return func(s *settings) {
		if s.role == roleIssuer {
			s.issuers = nil
		}
		s.addStrings("Issuer", &s.issuers, names)
		if s.role == roleIssuer && len(s.issuers) > 1 {
			s.fail("Issuer", errors.New("an issuer has one name"))
		}
	}
}

// Audience sets the audiences of tokens (aud), such as a service name or a network id. A validator rejects tokens that
// have none of its audiences. A validator without this option rejects tokens that have an audience, because they are
// meant for another service.
//
// The audiences are part of the validator's signature, and thus of a group's id. To add one to a running group, see
// docs/operate/tickets.md.
func Audience(names ...string) Option {
	return func(s *settings) { s.addStrings("Audience", &s.audiences, names) }
}

// Subject sets the subject of tokens (sub), such as a user or an account. By default, an issuer writes the peer's id,
// and a validator accepts any subject. An issuer with this option binds each token to its peer with a confirmation
// claim (cnf).
func Subject(name string) Option {
	return func(s *settings) {
		s.subject = nil
		s.addStrings("Subject", &s.subject, []string{name})
	}
}

// registered maps the claims that [Claim] rejects to a hint for the error message.
var registered = map[string]string{
	"iss": "use Issuer", "aud": "use Audience", "sub": "use Subject", "jti": "use TokenID", "nbf": "use NotBefore", "iat": "use IssuedAt",
	"exp": "is derived from the ticket's lifetime", "cnf": "is derived from the peer's id",
}

// Claim sets a private claim to a value, which is encoded with [json.Marshal]. A validator rejects tokens in which the
// claim is missing or has a different value. The comparison ignores the order of object members, and 1.0 equals 1.
func Claim(name string, value any) Option {
	return func(s *settings) {
		if reason := registered[name]; reason != "" {
			s.fail("Claim", fmt.Errorf("%s: %s", quote(name), reason))
		}
		text, err := canonicalJSON(value)
		if err != nil {
			s.fail("Claim", fmt.Errorf("%s: %w", quote(name), err))
		}
		s.claims[name] = text
	}
}

// Keys adds verification keys. They are part of the validator's signature, so changing them changes the id of a group.
// Use [KeyFile] for keys that are rotated.
func Keys(keys ...Key) Option {
	return func(s *settings) {
		s.requireRole(roleValidator, "Keys")
		for _, k := range keys {
			if k.k == nil {
				s.fail("Keys", errors.New("a key is the zero value"))
			}
		}
		s.keys = append(slices.Clip(s.keys), keys...)
		if len(s.keys) > maxKeys {
			s.fail("Keys", errTooManyKeys)
		}
	}
}

// MaxLifetime rejects tokens whose lifetime, from iat to exp, exceeds d, and tokens that never expire. If iat is
// missing, the lifetime counts from the current time, so a long-lived token is accepted shortly before it expires. Use
// [MaxAge] to require iat.
func MaxLifetime(d time.Duration) Option {
	return func(s *settings) {
		s.requireRole(roleValidator, "MaxLifetime")
		s.requirePositive("MaxLifetime", d)
		s.maxLifetime = d
	}
}

// MaxAge rejects tokens that were issued (iat) more than d ago, and tokens without iat.
func MaxAge(d time.Duration) Option {
	return func(s *settings) {
		s.requireRole(roleValidator, "MaxAge")
		s.requirePositive("MaxAge", d)
		s.maxAge = d
	}
}

// AllowNonExpiring accepts tokens without an expiry (exp).
func AllowNonExpiring() Option {
	return func(s *settings) {
		s.requireRole(roleValidator, "AllowNonExpiring")
		s.allowNonExpiring = true
	}
}

// Leeway sets the tolerated clock skew: tokens are accepted from d before nbf until d after exp. The default is 0. The
// leeway is not part of the validator's signature.
func Leeway(d time.Duration) Option {
	return func(s *settings) {
		s.requireRole(roleValidator, "Leeway")
		s.leeway = d
		if d < 0 {
			s.fail("Leeway", fmt.Errorf("%v, want 0 or more", d))
		}
	}
}

// Check adds a custom condition. The validator calls fn for each token that meets all other conditions, and rejects the
// token if fn returns an error. fn may block until ctx is done, and must be safe for concurrent use.
//
// A peer is validated when it connects and when its entry changes, so a change in fn's result does not disconnect it
// immediately. Use [Revoked] or [RevokedFile] for revocation. fn is not part of the validator's signature.
func Check(fn func(ctx context.Context, t Token) error) Option {
	return func(s *settings) {
		s.requireRole(roleValidator, "Check")
		if fn == nil {
			s.fail("Check", errors.New("the function is nil"))
		}
		s.checks = append(slices.Clip(s.checks), fn)
	}
}

// TokenID sets the id of a token (jti). The default is a random id.
func TokenID(id string) Option {
	return func(s *settings) {
		s.requireRole(roleIssuer, "TokenID")
		s.tokenID = id
	}
}

// NotBefore sets the time at which a token becomes valid (nbf). By default, it is valid immediately.
func NotBefore(t time.Time) Option {
	return func(s *settings) {
		s.requireRole(roleIssuer, "NotBefore")
		s.notBefore = t
	}
}

// IssuedAt sets the issue time of a token (iat), from which its lifetime counts. The default is the current time.
func IssuedAt(t time.Time) Option {
	return func(s *settings) {
		s.requireRole(roleIssuer, "IssuedAt")
		s.issuedAt = t
	}
}

// canonicalJSON encodes a value as JSON, such that equal values have identical encodings.
func canonicalJSON(value any) (json.RawMessage, error) {
	text, err := json.Marshal(value)
	if err != nil {
		return nil, err
	}
	var v any
	dec := json.NewDecoder(bytes.NewReader(text))
	dec.UseNumber()
	if err := dec.Decode(&v); err != nil {
		return nil, err
	}
	return json.Marshal(normalizeNumbers(v)) // Marshal sorts object members.
}

// normalizeNumbers rewrites all numbers in v to one form, for example 1.0 and 1e0 to 1.
func normalizeNumbers(v any) any {
	switch v := v.(type) {
	case json.Number:
		if f, err := v.Float64(); err == nil && strings.ContainsAny(v.String(), ".eE") {
			return json.Number(strconv.FormatFloat(f, 'f', -1, 64))
		}
	case []any:
		for i := range v {
			v[i] = normalizeNumbers(v[i])
		}
	case map[string]any:
		for name := range v {
			v[name] = normalizeNumbers(v[name])
		}
	}
	return v
}
