package jwt

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/mosaik-go/mosaik/id"
)

// BindByAudience also accepts tokens that name the peer in their audience (aud). Use it with providers of workload
// identities, such as Kubernetes, SPIFFE and Google, which set the subject themselves and let the caller choose only the
// audience. With Audience("orders"), the audience of a token is either "orders/" followed by the peer's id, or a list with
// both "orders" and the id.
//
// Every client of the provider can request any audience, so restrict the workloads with [Subject], [Claim] or [Check]. A
// validator without one of these reports a warning, see [NewValidator].
//
// Workload tokens often have no id (jti). With this option, [Revoked] and [RevokedFile] accept such tokens; revoke them by
// the id of the peer. The option is part of the validator's signature.
func BindByAudience() Option {
	return func(s *settings) { s.bindBy("BindByAudience", "aud") }
}

// BindByClaim also accepts tokens that have the peer's id in the named top-level claim, as a string or in a list of strings.
// The option can be repeated. It changes revocation and the signature in the same way as [BindByAudience].
func BindByClaim(name string) Option {
	return func(s *settings) {
		switch {
		case name == "aud":
			s.fail("BindByClaim", errors.New(`"aud": use BindByAudience`))
		case registered[name] != "":
			s.fail("BindByClaim", fmt.Errorf("%s is a registered claim, want a private one", quote(name)))
		}
		s.bindBy("BindByClaim", name)
	}
}

func (s *settings) bindBy(option, claim string) {
	s.only(validating, option)
	s.texts(option, &s.binding, []string{claim})
}

// BoundTo returns nil if the subject (sub) or the confirmation (cnf) binds the token to this peer, and the reason otherwise.
// It checks nothing else.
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
		list([]string{t.Subject}))
}

// UsableBy returns nil if some validator can accept the token as bound to this peer: by [Token.BoundTo], or with
// [BindByAudience] or [BindByClaim]. A node uses it to check its own token, because it does not know the validators of its
// peers. Do not use it to decide on access.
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
	return fmt.Errorf("%w; no other claim has the id %s either", err, peer)
}

// hasPeer reports whether a claim is the id of the peer, or a list that contains it.
func (t *Token) hasPeer(claim string, peer id.PeerID) bool {
	values, _ := members(t.Claims).texts(claim) // a value of another type names no peer
	return slices.ContainsFunc(values, func(v string) bool { return isPeer(v, peer) })
}

func isPeer(text string, peer id.PeerID) bool {
	named, err := id.ParsePeerID(text)
	return err == nil && named == peer
}

// cutPeer returns the name in an audience of the form NAME/PEER, if it is for this peer.
func cutPeer(audience string, peer id.PeerID) (name string, ok bool) {
	slash := strings.LastIndexByte(audience, '/')
	if slash < 0 || !isPeer(audience[slash+1:], peer) {
		return "", false
	}
	return audience[:slash], true
}

// hasPeerAudience reports whether the validator binds by audience, and the token has one of its audiences in the form
// NAME/PEER. Such an audience satisfies both the binding and the option Audience.
func (s *settings) hasPeerAudience(t *Token, peer id.PeerID) bool {
	return slices.Contains(s.binding, "aud") && slices.ContainsFunc(t.Audience, func(audience string) bool {
		name, ok := cutPeer(audience, peer)
		return ok && slices.Contains(s.audiences, name)
	})
}

// checkAudience returns an error if the token is for none of the validator's audiences.
func (s *settings) checkAudience(t *Token, peer id.PeerID) error {
	if s.hasPeerAudience(t, peer) {
		return nil
	}
	return oneOf("aud", s.audiences, t.Audience...)
}

// checkBinding returns an error if the token is not bound to the peer. A confirmation (cnf) takes precedence over all
// other claims.
func (s *settings) checkBinding(t *Token, peer id.PeerID) error {
	err := t.BoundTo(peer)
	switch {
	case err == nil || t.Confirms != "":
		return err
	case len(s.binding) == 0 && t.UsableBy(peer) == nil:
		return fmt.Errorf("%w; another claim has the id, which requires BindByAudience or BindByClaim", err)
	case len(s.binding) == 0:
		return err
	case s.hasPeerAudience(t, peer), slices.ContainsFunc(s.binding, func(claim string) bool { return t.hasPeer(claim, peer) }):
		return nil
	}
	claim, want := s.binding[0], peer.String()
	if claim == "aud" && len(s.audiences) > 0 {
		want = s.audiences[0] + "/" + want
	}
	values, _ := members(t.Claims).texts(claim)
	return fmt.Errorf("the token is not bound to this peer: %s is %s, want %q", claim, list(values), want)
}
