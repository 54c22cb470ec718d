package jwt

import (
	"crypto/rand"
	"errors"
	"fmt"
	"math"
	"time"

	jose "github.com/golang-jwt/jwt/v5"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/humanize"
	"github.com/mosaik-go/mosaik/tickets"
)

// Signer issues tickets. Create it with [NewIssuer]. It is safe for concurrent use.
type Signer struct {
	key      Key
	settings *settings
}

// NewIssuer returns a [Signer] that signs with a private key. The options [Issuer], [Audience], [Subject] and [Claim]
// apply to all of its tickets.
func NewIssuer(key Key, opts ...Option) (*Signer, error) {
	if !key.IsPrivate() {
		return nil, fmt.Errorf("jwt: new issuer: %s cannot sign, want a private key", key)
	}
	s, err := (&settings{role: roleIssuer}).with(opts)
	if err != nil {
		return nil, err
	}
	return &Signer{key, s}, nil
}

// Issue returns a ticket for a peer. It expires after the duration life, counted from the start of the current second.
// If life is zero, the ticket never expires, and validators reject it unless [AllowNonExpiring] is set. A negative life
// yields an expired ticket.
//
// The options apply to this ticket only. [Issuer] and [Subject] replace the values given to [NewIssuer]; [Audience] and
// [Claim] add to them.
func (s *Signer) Issue(peer id.PeerID, life time.Duration, opts ...Option) (tickets.Ticket, error) {
	o, err := s.settings.with(opts)
	if err != nil {
		return tickets.Ticket{}, err
	}
	if peer.IsZero() {
		return tickets.Ticket{}, errors.New("jwt: issue a ticket: the peer's id is zero")
	}
	claims := jose.MapClaims{"sub": peer.String()}
	if len(o.subject) > 0 {
		claims["sub"], claims["cnf"] = o.subject[0], map[string]string{"jkt": Thumbprint(peer)}
	}
	text, err := s.sign("ticket", o, claims, life)
	if err != nil {
		return tickets.Ticket{}, err
	}
	return tickets.Ticket{Class: class, Data: []byte(text)}, nil
}

// sign adds the claims of the options and the lifetime to claims, and returns the signed token. what names the token in
// errors.
func (s *Signer) sign(what string, o *settings, claims jose.MapClaims, life time.Duration) (string, error) {
	for name, value := range o.claims {
		claims[name] = value
	}
	claims["jti"] = o.tokenID
	if o.tokenID == "" {
		claims["jti"] = rand.Text()
	}
	if len(o.issuers) > 0 {
		claims["iss"] = o.issuers[0]
	}
	switch len(o.audiences) {
	case 0:
	case 1:
		claims["aud"] = o.audiences[0] // Some libraries do not accept a list.
	default:
		claims["aud"] = o.audiences
	}
	if o.issuedAt.IsZero() {
		o.issuedAt = time.Now()
	}
	claims["iat"] = o.issuedAt.Unix()
	if life != 0 {
		claims["exp"] = o.issuedAt.Unix() + int64(math.Ceil(life.Seconds()))
	}
	if !o.notBefore.IsZero() {
		claims["nbf"] = o.notBefore.Unix()
	}
	token := jose.NewWithClaims(methods[s.key.k.alg], claims)
	if s.key.k.id != "" {
		token.Header["kid"] = s.key.k.id
	}
	text, err := token.SignedString(s.key.k.private)
	if err != nil {
		return "", fmt.Errorf("jwt: issue a %s: %w", what, err)
	}
	if len(text) > maxTokenSize {
		return "", fmt.Errorf("jwt: issue a %s: the token has %s, at most %s are allowed", what, humanize.Count(len(text), "byte"), humanize.Number(maxTokenSize))
	}
	return text, nil
}
