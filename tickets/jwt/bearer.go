package jwt

import (
	"context"
	"errors"
	"fmt"
	"time"

	jose "github.com/golang-jwt/jwt/v5"

	"github.com/mosaik-go/mosaik/id"
)

// bearerClaim is true in a bearer token whose subject has the form of a peer id. No other claim distinguishes such a token
// from a ticket, which every peer can read.
const bearerClaim = "mosaik_bearer"

func (t *Token) markedAsBearer() bool { return string(t.Claims[bearerClaim]) == "true" }

// IssueBearer returns a bearer token, which is bound to no peer and is valid for any client that presents it. Such a token is
// not a ticket: only a [BearerValidator] accepts it. life and the options have the same meaning as in [Signer.Issue].
func (s *Signer) IssueBearer(life time.Duration, opts ...Option) (string, error) {
	o, err := s.settings.with(opts)
	if err != nil {
		return "", err
	}
	claims := jose.MapClaims{}
	if len(o.subject) > 0 {
		claims["sub"] = o.subject[0]
		if _, err := id.ParsePeerID(o.subject[0]); err == nil {
			claims[bearerClaim] = true
		}
	}
	return s.sign("token", o, claims, life)
}

// BearerValidator validates bearer tokens, such as the access tokens of package web. It is safe for concurrent use.
type BearerValidator struct{ v *validator }

// NewBearerValidator returns a validator of bearer tokens. It takes the options of [NewValidator], except for
// [BindByAudience] and [BindByClaim], and applies the same conditions except for the binding to a peer. Every node can
// read the tickets of its peers, so it rejects tokens that are bound to a peer. A subject of 64 hexadecimal digits
// counts as a peer id unless the claim mosaik_bearer is true. [Signer.IssueBearer] sets that claim for such subjects.
//
// Without an [Audience], the validator rejects tokens that have an audience, because they are meant for another service.
func NewBearerValidator(opts ...Option) (*BearerValidator, error) {
	v, err := validatorOf(opts)
	if err != nil {
		return nil, err
	}
	if len(v.binding) > 0 {
		return nil, errors.New("jwt: new validator: a bearer token is not bound to a peer; remove BindByAudience and BindByClaim")
	}
	v.bearer = true
	return &BearerValidator{v}, nil
}

// Validate checks a token in its compact form, and returns its claims and the time until which it is valid. That time
// is zero if the token never expires.
func (b *BearerValidator) Validate(ctx context.Context, token string) (Token, time.Time, error) {
	t, err := b.v.accept(ctx, []byte(token), id.PeerID{}, time.Now())
	if err != nil {
		return Token{}, time.Time{}, err
	}
	return t, b.v.expires(&t).At, nil
}

// Revision returns a number that changes when the keys or the revocations change. A caller that caches the results of
// Validate must then discard them.
func (b *BearerValidator) Revision() uint64 { return b.v.Revision() }

// Warnings returns the current problems of the key file and the revocation files, each as one line.
func (b *BearerValidator) Warnings() []string { return b.v.fileWarnings() }

// checkBearerAudience returns an error if the token is meant for another service (RFC 7519, section 4.1.3).
func (s *settings) checkBearerAudience(t *Token) error {
	if len(s.audiences) == 0 && len(t.Audience) > 0 {
		return fmt.Errorf("aud is %s, and the server has no audience; if the token is meant for this server, "+
			"set --token-audience or jwt.Audience", quoteList(t.Audience))
	}
	return oneOf("aud", s.audiences, t.Audience...)
}

// checkUnbound returns an error if the token is a ticket.
func checkUnbound(t *Token) error {
	const bound = "the token is a ticket that is bound to a peer, not a bearer token"
	if t.Confirms != "" {
		return errors.New(bound)
	}
	if _, err := id.ParsePeerID(t.Subject); err == nil && !t.markedAsBearer() {
		return errors.New(bound + "; if sub is not a peer id, issue the token with the claim " + bearerClaim + " set to true")
	}
	return nil
}
