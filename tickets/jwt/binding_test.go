package jwt

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/tickets"
)

// A workload token names its peer in the audience or in a private claim. It is accepted only from that peer, and only
// by a validator that enables the binding.
func TestBinding(t *testing.T) {
	t.Parallel()
	const account = "system:serviceaccount:shop:node"
	k, self, other := newKeyFor(t, "EdDSA"), holder.String(), thief.String()
	byAudience, byClaim := []Option{Audience("orders"), BindByAudience()}, []Option{Audience("orders"), BindByClaim("node")}
	for name, c := range map[string]struct {
		claims claims
		opts   []Option
		reason string // empty if the token is accepted
	}{
		"one audience":             {claims{"aud": "orders/" + self}, byAudience, ""},
		"two audiences":            {claims{"aud": []string{"orders", self}}, byAudience, ""},
		"audience is a URL":        {claims{"aud": "spiffe://shop/orders/" + self}, []Option{Audience("spiffe://shop/orders"), BindByAudience()}, ""},
		"no Audience":              {claims{"aud": self}, []Option{BindByAudience()}, ""},
		"application, no Audience": {claims{"aud": []string{"canteen", self}}, []Option{BindByAudience()}, "the validator has no audience"},
		"two ids, no Audience":     {claims{"aud": []string{other, self}, "sub": self}, []Option{BindByAudience()}, "the validator has no audience"},
		"id without the option":    {claims{"aud": self, "sub": self}, nil, "the validator has no audience"},
		"id without application":   {claims{"aud": self}, byAudience, `want "orders"`},
		"application without id":   {claims{"aud": "orders"}, byAudience, `not bound to this peer: aud is "orders", want "orders/` + self},
		"another application":      {claims{"aud": "canteen/" + self}, byAudience, "not bound to this peer"},
		"mixed applications":       {claims{"aud": []string{"orders", "canteen/" + self}}, byAudience, "not bound to this peer"},
		"audience of another peer": {claims{"aud": []string{"orders/" + other, self}}, byAudience, `want "orders"`},
		"binding not enabled":      {claims{"aud": []string{"orders", self}}, []Option{Audience("orders")}, "requires BindByAudience or BindByClaim"},
		"audience, not a claim":    {claims{"aud": "orders/" + self}, byClaim, "node is missing"},
		"claim":                    {claims{"aud": "orders", "node": strings.ToUpper(self)}, byClaim, ""},
		"claim, a list":            {claims{"aud": "orders", "node": []string{self}}, byClaim, ""},
		"claim, an object":         {claims{"aud": "orders", "node": claims{"id": self}}, byClaim, "not bound to this peer"},
		"another claim":            {claims{"aud": "orders", "name": self}, byClaim, "not bound to this peer"},
		"claim, no audience":       {claims{"node": self}, byClaim, "aud is missing"},
		"cnf comes first":          {claims{"aud": "orders/" + self, "cnf": claims{"jkt": "of another key"}}, byAudience, "bound to another peer: cnf"},
		"sub still binds":          {claims{"aud": "orders", "sub": self}, byAudience, ""},
		"another workload":         {claims{"aud": "orders/" + self}, append([]Option{Subject("other")}, byAudience...), `want "other"`},
	} {
		c.claims["exp"] = noon.Add(time.Hour).Unix()
		if c.claims["sub"] == nil {
			c.claims["sub"] = account
		}
		v, data := newValidator(t, append(c.opts, Keys(k))...), sign(t, k, nil, c.claims)
		if _, err := v.validate(t.Context(), data, thief, noon); err == nil && name != "audience of another peer" {
			t.Errorf("%s: accepted from another peer", name)
		}
		_, err := v.validate(t.Context(), data, holder, noon)
		if (err == nil) != (c.reason == "") || err != nil && !strings.Contains(err.Error(), c.reason) {
			t.Errorf("%s: got %v, want %q", name, err, c.reason)
		}
		if token, _ := Read(tickets.Ticket{Class: class, Data: data}); err == nil && (token.UsableBy(holder) != nil || token.UsableBy(thief) == nil) {
			t.Errorf("%s: usable by its peer: %v, by another: %v", name, token.UsableBy(holder), token.UsableBy(thief))
		}
	}
	for claim, reason := range map[string]string{"aud": "use BindByAudience", "sub": "registered claim", "": "empty"} {
		if _, err := NewValidator(Keys(k), BindByClaim(claim)); err == nil || !strings.Contains(err.Error(), reason) {
			t.Errorf("BindByClaim(%q): %v", claim, err)
		}
	}
}

// A token without jti, as issued by SPIFFE and Google, is accepted until its peer is on the revocation list.
func TestRevokeWorkload(t *testing.T) {
	t.Parallel()
	k := newKeyFor(t, "EdDSA")
	token := sign(t, k, nil, claims{"sub": "spiffe://shop/node", "aud": "orders/" + holder.String(), "exp": noon.Add(time.Hour).Unix()})
	for entry, revoked := range map[string]bool{"": false, thief.String(): false, holder.String(): true, holder.Short(): true} {
		v := newValidator(t, Keys(k), Audience("orders"), BindByAudience(), Revoked(&idList{ids: map[string]bool{entry: true}}))
		if _, err := v.validate(t.Context(), token, holder, noon); (err != nil) != revoked {
			t.Errorf("with %q in the list: %v", entry, err)
		}
	}
	plain := sign(t, k, nil, claims{"sub": holder.String(), "exp": noon.Add(time.Hour).Unix()})
	checkRejected(t, newValidator(t, Keys(k), Revoked(&idList{})), plain, holder, noon, "jti is missing")
}

// An RSA key without alg, as in a SPIFFE bundle, verifies all RSA algorithms. A key with alg verifies only that
// algorithm, and the keys of certificate authorities verify nothing.
func TestSPIFFEBundle(t *testing.T) {
	t.Parallel()
	rsaKey, authority := rsaTestKey(t), newKeyFor(t, "ES256").WithID("")
	member := func(k Key, use, alg string) *jwk {
		j := jwkOf(k.k.public)
		j.Use, j.Algorithm = use, alg
		return j
	}
	bundle := func(keys ...*jwk) []byte {
		text, err := json.Marshal(claims{"keys": keys, "spiffe_sequence": 1, "spiffe_refresh_hint": 300})
		if err != nil {
			t.Fatal(err)
		}
		return text
	}
	text := bundle(member(authority, "x509-svid", ""), member(rsaKey, "jwt-svid", ""))
	parsed, err := ParseKey(text)
	if err != nil {
		t.Fatal(err)
	}
	fromFile, fixed := newValidator(t, KeyFile(keyFileWith(t, "bundle.json", string(text)))), newValidator(t, Keys(parsed))
	checkRejected(t, fromFile, issue(t, authority, time.Hour).Data, holder, noon, `alg is "ES256"`)
	for _, alg := range []string{"RS256", "RS384", "RS512", "PS256", "PS384", "PS512"} {
		k, err := rsaKey.WithAlgorithm(alg)
		if err != nil {
			t.Fatal(err)
		}
		token := issue(t, k, time.Hour).Data
		named := newValidator(t, KeyFile(keyFileWith(t, "keys.json", string(bundle(member(rsaKey, "sig", alg))))))
		for _, v := range []*validator{fromFile, named} {
			if _, err := v.validate(t.Context(), token, holder, noon); err != nil {
				t.Errorf("%s: %v", alg, err)
			}
		}
		if alg != "RS256" {
			checkRejected(t, named, issue(t, rsaKey, time.Hour).Data, holder, noon, "the keys are for "+alg)
			// The validator's signature covers only RS256.
			checkRejected(t, fixed, token, holder, noon, "the keys are for RS256")
		}
	}
	modulus, err := PrivateKey("HS256", jwkOf(rsaKey.k.public).N)
	if err != nil {
		t.Fatal(err)
	}
	checkRejected(t, fromFile, issue(t, modulus, time.Hour).Data, holder, noon, `alg is "HS256"`)
}
