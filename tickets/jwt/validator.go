package jwt

import (
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/clockskew"
	"github.com/mosaik-go/mosaik/internal/base/humanize"
	"github.com/mosaik-go/mosaik/tickets"
)

// validator implements tickets.Validator. It is immutable, except for the content of its files and revocation lists.
type validator struct {
	*settings
	signature id.ID
	bearer    bool // tokens are not bound to a peer; see BearerValidator
}

var (
	_ tickets.Validator = (*validator)(nil)
	_ tickets.Reviser   = (*validator)(nil)
	_ tickets.Warner    = (*validator)(nil)
)

// NewValidator returns a validator of JWT tickets. It requires [Keys] or [KeyFile]. A token is accepted if
//
//   - one of the keys verifies its signature,
//   - it is bound to the peer (see [Token.BoundTo], [BindByAudience] and [BindByClaim]),
//   - it has one of the validator's audiences (aud), or neither has an audience (see [Audience]),
//   - it has an expiry (exp), unless [AllowNonExpiring] is set, and has not expired,
//   - it was issued (iat) at most 30 s in the future,
//   - it is already valid (nbf), with the same allowance if nbf is not after iat, and
//   - it meets the conditions of all other options.
//
// The error for a rejected token names the claim, its value and the expected value.
//
// The validator is a [tickets.Reviser]: peers are disconnected within a second after they are revoked or their key is
// removed from the [KeyFile]. It is also a [tickets.Warner]: a warning appears in the node's log and status if
// [BindByAudience] admits every workload, and while one of the validator's files is unusable.
func NewValidator(opts ...Option) (tickets.Validator, error) {
	v, err := validatorOf(opts)
	if err != nil {
		return nil, err
	}
	return v, nil
}

func validatorOf(opts []Option) (*validator, error) {
	s, err := (&settings{role: roleValidator}).with(opts)
	switch {
	case err != nil:
		return nil, err
	case len(s.keys) == 0 && s.file == nil:
		return nil, errors.New("jwt: new validator: no keys; set Keys or KeyFile")
	case s.allowNonExpiring && s.maxLifetime > 0:
		return nil, errors.New("jwt: new validator: AllowNonExpiring and MaxLifetime contradict each other")
	}
	return &validator{settings: s, signature: s.signature()}, nil
}

// signature identifies the settings, regardless of the order of the options. It excludes the content of the key file
// and the leeway; see docs/decisions/0008-keys-rotate.md.
func (s *settings) signature() id.ID {
	var keys, claims []string
	for _, k := range s.keys {
		keys = append(keys, k.k.alg+" "+string(jwkOf(k.k.public).canonical()))
	}
	for name, value := range s.claims {
		claims = append(claims, id.ID{}.Derive([]byte(name), value).String())
	}
	out := class.Derive([]byte("validator v1"))
	for _, list := range [][]string{keys, claims, s.issuers, s.audiences, s.subject} {
		var parts [][]byte
		for _, text := range slices.Compact(slices.Sorted(slices.Values(list))) {
			parts = append(parts, []byte(text))
		}
		out = out.Derive(parts...)
	}
	out = out.Derive(fmt.Append(nil, s.file != nil, s.allowNonExpiring, int64(s.maxLifetime), int64(s.maxAge)))
	// Bindings contribute only if they are set, so that groups created by v0.3 keep their ids.
	for _, claim := range slices.Sorted(slices.Values(s.binding)) {
		out = out.Derive([]byte("binding"), []byte(claim))
	}
	return out
}

// Class implements tickets.Validator.
func (v *validator) Class() id.ID { return class }

// Signature implements tickets.Validator.
func (v *validator) Signature() id.ID { return v.signature }

// Revision implements tickets.Reviser.
func (v *validator) Revision() uint64 {
	now := time.Now()
	var all maphash.Hash
	all.SetSeed(seed)
	if v.file != nil {
		maphash.WriteComparable(&all, v.file.Revision(now))
	}
	for _, r := range v.revoked {
		maphash.WriteComparable(&all, r.version(now))
	}
	return all.Sum64()
}

var seed = maphash.MakeSeed() // Revisions are compared only within this process.

// Validate implements tickets.Validator.
func (v *validator) Validate(ctx context.Context, data []byte, peer tickets.Subject) (tickets.Expiration, error) {
	return v.validate(ctx, data, peer.Peer, time.Now())
}

func (v *validator) validate(ctx context.Context, data []byte, peer id.PeerID, now time.Time) (e tickets.Expiration, err error) {
	t, err := v.accept(ctx, data, peer, now)
	if err != nil {
		return e, err
	}
	return v.expires(&t), nil
}

// accept returns the claims of a token that meets all conditions.
func (v *validator) accept(ctx context.Context, data []byte, peer id.PeerID, now time.Time) (t Token, err error) {
	s, err := splitToken(data)
	if err != nil {
		return t, err
	}
	if err := v.verify(s, now); err != nil {
		return t, err
	}
	if t, err = s.decodeClaims(); err != nil {
		return t, err
	}
	if err := v.checkClaims(&t, peer, now); err != nil {
		return t, err
	}
	for _, check := range v.checks {
		if err := check(ctx, t); err != nil {
			return t, &rejection{err, math.MaxInt, t.Expires}
		}
	}
	return t, nil
}

// checkClaims returns the first error in the claims. It checks issuer, subject, binding and audience before the times,
// so that [tickets.Check] reports the ticket that was meant for this validator.
func (v *validator) checkClaims(t *Token, peer id.PeerID, now time.Time) error {
	binding, audience := checkUnbound(t), v.checkBearerAudience(t)
	if !v.bearer {
		binding, audience = v.checkBinding(t, peer), v.checkAudience(t, peer)
	}
	for i, err := range []error{
		oneOf("iss", v.issuers, t.Issuer), oneOf("sub", v.subject, t.Subject), binding, audience,
		v.checkCustomClaims(t), v.checkTimes(t, now), v.checkRevocation(t.ID, peer, now),
	} {
		if err != nil {
			return &rejection{err, 1 + i, t.Expires}
		}
	}
	return nil
}

// rejection is the error for a token that has a valid signature but unacceptable claims.
type rejection struct {
	error
	met     int // number of conditions that the token met
	expires time.Time
}

func (r *rejection) Unwrap() error { return r.error }

// Rank lets [tickets.Check] choose which of several rejections to report.
func (r *rejection) Rank() (conditions int, expires time.Time) { return r.met, r.expires }

// verify checks the signature with each key that has the token's algorithm and no conflicting key id.
func (v *validator) verify(s *signedToken, now time.Time) error {
	keys, ignored, err := v.keys, error(nil), error(nil)
	if v.file != nil {
		var more parsedKeys
		more, err = v.file.Load(now)
		keys, ignored = slices.Concat(keys, more.keys), more.unusable
	}
	if len(keys) == 0 {
		return ignored // The error reports that the file has no keys.
	}
	algs := make(map[string]bool)
	tried, named := false, false
	for _, k := range keys {
		algs[k.k.alg] = true
		if !k.k.verifies(s.alg) {
			continue
		}
		named = true
		if k.k.id != "" && s.kid != "" && k.k.id != s.kid {
			continue
		}
		tried = true
		if methods[s.alg].Verify(s.signingInput, s.signature, k.k.public) == nil {
			return nil
		}
	}
	var reason error
	switch {
	case tried:
		reason = errors.New("the signature is wrong: the token was signed with another key, or changed")
	case named:
		reason = fmt.Errorf("kid is %s, and no key for %s has this id", quote(s.kid), s.alg)
	default:
		reason = fmt.Errorf("alg is %s, and the keys are for %s", quote(s.alg), strings.Join(slices.Sorted(maps.Keys(algs)), ", "))
	}
	switch {
	case err != nil:
		return fmt.Errorf("%w; new keys could not be read: %w", reason, err)
	case errors.Is(ignored, errStrayText), errors.Is(ignored, errIncompletePEM):
		return fmt.Errorf("%w; a part of the validator's key file is skipped", reason)
	case ignored != nil:
		return fmt.Errorf("%w; %w", reason, ignored)
	}
	return reason
}

// oneOf checks that a claim has one of the wanted values. If want is empty, any value is accepted.
func oneOf(claim string, want []string, got ...string) error {
	if len(want) == 0 || slices.ContainsFunc(got, func(s string) bool { return slices.Contains(want, s) }) {
		return nil
	}
	one := ""
	if len(want) > 1 {
		one = "one of "
	}
	return fmt.Errorf("%s is %s, want %s%s", claim, quoteList(got), one, quoteList(want))
}

// quoteList quotes the first few values and counts the rest.
func quoteList(values []string) string {
	const maxShown = 5
	var out []string
	for i, text := range values {
		if i == maxShown {
			out = append(out, fmt.Sprintf("%d more", len(values)-maxShown))
			break
		}
		if text != "" {
			out = append(out, quote(text))
		}
	}
	if len(out) == 0 {
		return "missing"
	}
	return strings.Join(out, ", ")
}

// checkTimes checks nbf, exp and iat.
func (v *validator) checkTimes(t *Token, now time.Time) error {
	until := func(at time.Time) string { return humanize.Duration(at.Sub(now).Abs()) }
	ahead, early := max(v.leeway, clockskew.Max), max(v.leeway, clockskew.NotBefore(t.NotBefore, t.IssuedAt))
	if start := t.NotBefore; now.Add(early).Before(start) {
		return &tickets.NotYetError{At: start.Add(-early),
			Err: fmt.Errorf("nbf is %s, in %s: the token is not valid yet", formatTime(start), until(start))}
	}
	if t.Expires.IsZero() && !v.allowNonExpiring {
		return errors.New("exp is missing: the token never expires")
	}
	if end := t.Expires; !end.IsZero() && !now.Before(end.Add(v.leeway)) {
		return fmt.Errorf("exp is %s, %s ago: the token has expired", formatTime(end), until(end))
	}
	if at := t.IssuedAt; at.After(now.Add(ahead)) {
		return &tickets.NotYetError{At: at.Add(-ahead),
			Err: fmt.Errorf("iat is %s, in %s: the issuer's clock or the local clock is wrong", formatTime(at), until(at))}
	}
	if v.maxLifetime > 0 {
		start := t.IssuedAt
		if start.IsZero() {
			start = now.Add(v.leeway)
		}
		if life := t.Expires.Sub(start); life > v.maxLifetime {
			return fmt.Errorf("exp is %s after the token was issued, want at most %s", humanize.Duration(life), humanize.Duration(v.maxLifetime))
		}
	}
	if v.maxAge > 0 {
		if t.IssuedAt.IsZero() {
			return errors.New("iat is missing, so the age of the token is unknown")
		}
		if age := now.Sub(t.IssuedAt); age > v.maxAge+v.leeway {
			return fmt.Errorf("iat is %s ago, want at most %s", humanize.Duration(age), humanize.Duration(v.maxAge))
		}
	}
	return nil
}

func formatTime(t time.Time) string { return t.Format(time.RFC3339) }

// checkCustomClaims checks the claims that the Claim option requires.
func (v *validator) checkCustomClaims(t *Token) error {
	for _, name := range slices.Sorted(maps.Keys(v.claims)) {
		raw, has := t.Claims[name]
		if !has {
			return fmt.Errorf("%s is missing, want %s", quote(name), quoteJSON(v.claims[name]))
		}
		if got, err := canonicalJSON(raw); err != nil || string(got) != string(v.claims[name]) {
			return fmt.Errorf("%s is %s, want %s", quote(name), quoteJSON(raw), quoteJSON(v.claims[name]))
		}
	}
	return nil
}

// expires returns when the token expires or exceeds the maximum age.
func (v *validator) expires(t *Token) (e tickets.Expiration) {
	if !t.Expires.IsZero() {
		e.At = t.Expires.Add(v.leeway)
	}
	if v.maxAge > 0 {
		e = e.Earlier(tickets.Expiration{At: t.IssuedAt.Add(v.maxAge + v.leeway + 1)}) // MaxAge is inclusive.
	}
	return e
}
