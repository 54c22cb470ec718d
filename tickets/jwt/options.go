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

	"github.com/mosaik-go/mosaik/internal/fileutil"
)

// Option configures an issuer or a validator. [Issuer], [Audience], [Subject] and [Claim] are for both, [TokenID],
// [NotBefore] and [IssuedAt] for issuers, and all others for validators.
type Option func(*settings)

// side is what the options configure.
type side string

const (
	issuing    side = "an issuer"
	validating side = "a validator"
)

type settings struct {
	side side
	err  error // the first that an option has caused

	issuers   []string
	audiences []string
	subject   []string                   // none or one
	claims    map[string]json.RawMessage // by name, see canonical

	keys        []Key
	file        *fileutil.Reloader[parsedKeys]
	binding     []string // claims that can bind a token to its peer, besides sub and cnf
	revoked     []revocations
	maxLifetime time.Duration
	maxAge      time.Duration
	leeway      time.Duration
	eternal     bool
	checks      []func(context.Context, Token) error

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

// only fails if the option is given to the other side.
func (s *settings) only(of side, option string) {
	if s.side != of {
		s.fail(option, fmt.Errorf("this is an option of %s, not of %s", of, s.side))
	}
}

func (s *settings) texts(option string, to *[]string, all []string) {
	if len(all) == 0 || slices.Contains(all, "") {
		s.fail(option, errors.New("a text is missing or empty"))
	}
	for _, text := range all {
		if !slices.Contains(*to, text) {
			*to = append(*to, text)
		}
	}
}

func (s *settings) positive(option string, d time.Duration) {
	if d <= 0 {
		s.fail(option, fmt.Errorf("%v, want more than 0", d))
	}
}

// Issuer sets the issuer of tokens (iss). A validator accepts several, and rejects tokens with another one or none.
// Without this option it accepts all.
func Issuer(names ...string) Option {
	return func(s *settings) {
		if s.side == issuing {
			s.issuers = nil
		}
		if s.texts("Issuer", &s.issuers, names); s.side == issuing && len(s.issuers) > 1 {
			s.fail("Issuer", errors.New("an issuer has one name"))
		}
	}
}

// Audience sets the audiences of tokens (aud), such as a service or the id of a network. A validator rejects tokens
// that have none of its audiences. Always set it: without this option a validator also accepts tokens that were issued
// for other applications, and reports a warning. The audiences are part of the validator's signature.
func Audience(names ...string) Option {
	return func(s *settings) { s.texts("Audience", &s.audiences, names) }
}

// Subject sets the subject of tokens (sub), such as a user or an account. Without it an issuer writes the id of the
// peer, and a validator accepts any subject. Tokens with a subject of their own are bound to their peer by the
// confirmation (cnf), which the issuer adds.
func Subject(name string) Option {
	return func(s *settings) {
		s.subject = nil
		s.texts("Subject", &s.subject, []string{name})
	}
}

// registered maps the claims that [Claim] does not take to the reason.
var registered = map[string]string{
	"iss": "use Issuer", "aud": "use Audience", "sub": "use Subject", "jti": "use TokenID", "nbf": "use NotBefore", "iat": "use IssuedAt",
	"exp": "follows from the life of the ticket", "cnf": "follows from the peer",
}

// Claim sets any other claim to a value, which [json.Marshal] encodes. A validator rejects tokens in which the claim is
// missing or has another value. The order of members in objects does not matter, and 1.0 equals 1.
func Claim(name string, value any) Option {
	return func(s *settings) {
		if why := registered[name]; why != "" {
			s.fail("Claim", fmt.Errorf("%s: %s", quote(name), why))
		}
		text, err := canonical(value)
		if err != nil {
			s.fail("Claim", fmt.Errorf("%s: %w", quote(name), err))
		}
		s.claims[name] = text
	}
}

// Keys adds keys that verify tokens. They are part of the validator's signature, so groups with other keys have other
// ids. Use [KeyFile] for keys that change.
func Keys(keys ...Key) Option {
	return func(s *settings) {
		s.only(validating, "Keys")
		for _, k := range keys {
			if k.k == nil {
				s.fail("Keys", errors.New("a key is the zero value"))
			}
		}
		if s.keys = append(slices.Clip(s.keys), keys...); len(s.keys) > maxKeys {
			s.fail("Keys", errTooMany)
		}
	}
}

// MaxLifetime rejects tokens whose lifetime, from iat to exp, exceeds d, and tokens that never expire. Without iat the
// lifetime counts from now: the last part of a longer one is accepted. [MaxAge] requires iat.
func MaxLifetime(d time.Duration) Option {
	return func(s *settings) {
		s.only(validating, "MaxLifetime")
		s.positive("MaxLifetime", d)
		s.maxLifetime = d
	}
}

// MaxAge rejects tokens that were issued (iat) more than d ago, and tokens without iat.
func MaxAge(d time.Duration) Option {
	return func(s *settings) {
		s.only(validating, "MaxAge")
		s.positive("MaxAge", d)
		s.maxAge = d
	}
}

// AllowNonExpiring accepts tokens without an expiry (exp).
func AllowNonExpiring() Option {
	return func(s *settings) {
		s.only(validating, "AllowNonExpiring")
		s.eternal = true
	}
}

// Leeway is the difference between clocks that is tolerated: tokens are accepted d before nbf and until d after exp.
// The default is 0. The leeway is not part of the validator's signature.
func Leeway(d time.Duration) Option {
	return func(s *settings) {
		s.only(validating, "Leeway")
		if s.leeway = d; d < 0 {
			s.fail("Leeway", fmt.Errorf("%v, want 0 or more", d))
		}
	}
}

// Check adds a condition of the program's own. fn is called for each token that meets all other conditions, and its error
// rejects the token. It can block until ctx ends, and must be safe for concurrent use.
//
// A peer is checked when it connects and when its entry changes. A change in what fn returns does not disconnect it
// before: use [Revoked] or [RevokedFile] for revoked tokens. fn is not part of the validator's signature.
func Check(fn func(ctx context.Context, t Token) error) Option {
	return func(s *settings) {
		s.only(validating, "Check")
		if fn == nil {
			s.fail("Check", errors.New("the function is nil"))
		}
		s.checks = append(slices.Clip(s.checks), fn)
	}
}

// TokenID sets the id of a token (jti). The default is a random id.
func TokenID(id string) Option {
	return func(s *settings) {
		s.only(issuing, "TokenID")
		s.tokenID = id
	}
}

// NotBefore sets the time at which a token becomes valid (nbf). The default is none: it is valid at once.
func NotBefore(t time.Time) Option {
	return func(s *settings) {
		s.only(issuing, "NotBefore")
		s.notBefore = t
	}
}

// IssuedAt sets the time at which a token was issued (iat), from which its life counts. The default is now.
func IssuedAt(t time.Time) Option {
	return func(s *settings) {
		s.only(issuing, "IssuedAt")
		s.issuedAt = t
	}
}

// canonical encodes a value as JSON, equal values as equal texts.
func canonical(value any) (json.RawMessage, error) {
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
	return json.Marshal(oneForm(v)) // which sorts the members of objects
}

// oneForm writes equal numbers equally: 1.0 and 1e0 as 1.
func oneForm(v any) any {
	switch v := v.(type) {
	case json.Number:
		if f, err := v.Float64(); err == nil && strings.ContainsAny(v.String(), ".eE") {
			return json.Number(strconv.FormatFloat(f, 'f', -1, 64))
		}
	case []any:
		for i := range v {
			v[i] = oneForm(v[i])
		}
	case map[string]any:
		for name := range v {
			v[name] = oneForm(v[name])
		}
	}
	return v
}
