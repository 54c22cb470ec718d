package jwt

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/mosaik-go/mosaik/id"
)

// BindByAudience additionally accepts tokens that name the peer in their audience (aud). Use it with workload identity
// providers such as Kubernetes, SPIFFE and Google, which set the subject themselves and let the caller choose only the
// audience. With Audience("orders"), the token's audience must be either "orders/" followed by the peer's id, or a list
// that contains both "orders" and the id. Without [Audience], it must be only the id.
//
// Every client of the provider can request any audience, so restrict the workloads with [Subject], [Claim] or [Check].
// Otherwise the validator reports a warning; see [NewValidator].
//
// Workload tokens often have no id (jti). With this option, [Revoked] and [RevokedFile] accept such tokens; revoke them
// by peer id. The option is part of the validator's signature.
func BindByAudience() Option {
	return func(s *settings) { s.bindBy("BindByAudience", "aud") }
}

// BindByClaim additionally accepts tokens whose named top-level claim is the peer's id, or a list of strings that
// contains it. The option can be repeated. It affects revocation and the signature in the same way as [BindByAudience].
func BindByClaim(name string) Option {
	return func(s *settings) {
		switch {
		case name == "aud":
			s.fail("BindByClaim", errors.New(`"aud": use BindByAudience`))
		case registered[name] != "":
			s.fail("BindByClaim", fmt.Errorf("%s is a registered claim, want a private claim", quote(name)))
		}
		s.bindBy("BindByClaim", name)
	}
}

func (s *settings) bindBy(option, claim string) {
	s.requireRole(roleValidator, option)
	s.addStrings(option, &s.binding, []string{claim})
}

func (s *settings) bindsByAudience() bool { return slices.Contains(s.binding, "aud") }

// BoundTo returns an error unless the subject (sub) or the confirmation (cnf) binds the token to this peer. It checks
// nothing else.
func (t *Token) BoundTo(peer id.PeerID) error {
	holder, err := id.ParsePeerID(t.Subject)
	switch {
	case t.Confirms == Thumbprint(peer), t.Confirms == "" && err == nil && holder == peer:
		return nil
	case t.Confirms != "":
		return fmt.Errorf("the token is bound to another peer: cnf names the key %s, want %s", quote(t.Confirms), Thumbprint(peer))
	case err == nil:
		return fmt.Errorf("the token is bound to another peer: sub is %s, want %s", holder.Short(), peer.Short())
	}
	return fmt.Errorf("the token is bound to no peer: sub is %s, want the id of the peer, or cnf with the thumbprint of its key",
		quoteList([]string{t.Subject}))
}

// UsableBy returns an error unless some validator could accept the token as bound to this peer, either by
// [Token.BoundTo] or with [BindByAudience] or [BindByClaim]. A node uses it to check its own token, because it does not
// know the validators of its peers. Do not use it for authorization.
func (t *Token) UsableBy(peer id.PeerID) error {
	err := t.BoundTo(peer)
	if err == nil || t.Confirms != "" {
		return err
	}
	for _, audience := range t.Audience {
		if _, ok := cutPeer(audience, peer); ok {
			return nil
		}
	}
	for claim := range t.Claims {
		if t.hasPeer(claim, peer) {
			return nil
		}
	}
	return fmt.Errorf("%w; no other claim contains the id %s", err, peer)
}

// hasPeer reports whether a claim is the id of the peer, or a list that contains it.
func (t *Token) hasPeer(claim string, peer id.PeerID) bool {
	values, _ := jsonObject(t.Claims).getStrings(claim) // Values of other types name no peer.
	return slices.ContainsFunc(values, func(v string) bool { return isPeer(v, peer) })
}

func isPeer(text string, peer id.PeerID) bool {
	named, err := id.ParsePeerID(text)
	return err == nil && named == peer
}

// cutPeer returns NAME if audience has the form NAME/PEER for this peer.
func cutPeer(audience string, peer id.PeerID) (name string, ok bool) {
	slash := strings.LastIndexByte(audience, '/')
	if slash < 0 || !isPeer(audience[slash+1:], peer) {
		return "", false
	}
	return audience[:slash], true
}

// hasPeerAudience reports whether the validator binds by audience and the token contains an accepted audience in the
// form NAME/PEER. Such an audience satisfies both the binding and the Audience option.
func (s *settings) hasPeerAudience(t *Token, peer id.PeerID) bool {
	return s.bindsByAudience() && slices.ContainsFunc(t.Audience, func(audience string) bool {
		name, ok := cutPeer(audience, peer)
		return ok && slices.Contains(s.audiences, name)
	})
}

// checkAudience returns an error if the token is meant for another service (RFC 7519, section 4.1.3).
func (s *settings) checkAudience(t *Token, peer id.PeerID) error {
	// An entry that only binds the token to its peer names no service.
	namesService := func(audience string) bool { return !s.bindsByAudience() || !isPeer(audience, peer) }
	switch {
	case len(s.audiences) == 0 && slices.ContainsFunc(t.Audience, namesService):
		// The claim comes last, because groups and streams truncate a reason to 256 bytes.
		return fmt.Errorf("the validator has no audience; to add one and keep a group's id, pass the old validator to "+
			"CreatedWith or --created-with-ticket; the ticket's aud is %s", quoteList(t.Audience))
	case s.hasPeerAudience(t, peer):
		return nil
	}
	return oneOf("aud", s.audiences, t.Audience...)
}

// checkBinding returns an error if the token is not bound to the peer. A confirmation (cnf) takes precedence over all
// other claims.
func (s *settings) checkBinding(t *Token, peer id.PeerID) error {
	err := t.BoundTo(peer)
	switch {
	case t.markedAsBearer():
		return fmt.Errorf("%s is true: the token is a bearer token, not a ticket", bearerClaim)
	case err == nil || t.Confirms != "":
		return err
	case len(s.binding) == 0 && t.UsableBy(peer) == nil:
		return fmt.Errorf("%w; another claim contains the id, which requires BindByAudience or BindByClaim", err)
	case len(s.binding) == 0:
		return err
	case s.hasPeerAudience(t, peer), slices.ContainsFunc(s.binding, func(claim string) bool { return t.hasPeer(claim, peer) }):
		return nil
	}
	claim, want := s.binding[0], peer.String()
	if claim == "aud" && len(s.audiences) > 0 {
		want = s.audiences[0] + "/" + want
	}
	values, _ := jsonObject(t.Claims).getStrings(claim)
	return fmt.Errorf("the token is not bound to this peer: %s is %s, want %q", claim, quoteList(values), want)
}
