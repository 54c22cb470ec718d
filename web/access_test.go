package web

import (
	"testing"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/internal/testutil/vtime"
	"github.com/mosaik-go/mosaik/tickets/jwt"
)

func TestLocalUsers(t *testing.T) {
	t.Parallel()
	const token = "the-token-of-the-server"
	secret := mosaik.WithSecret("0f3c9a7e51b24d68a0c1e7f94b3d2856")
	for name, test := range map[string]struct {
		node            []mosaik.Option
		handler         []Option
		direct, proxied int // the status without a token
	}{
		"no secret":         {nil, nil, 200, 403},
		"secret":            {[]mosaik.Option{secret}, nil, 403, 403},
		"optional secret":   {[]mosaik.Option{secret, mosaik.WithSecretOptional()}, nil, 200, 403},
		"allowed":           {[]mosaik.Option{secret}, []Option{AllowLocalUsers()}, 200, 403},
		"token":             {[]mosaik.Option{secret}, []Option{Token(token)}, 401, 401},
		"token and allowed": {[]mosaik.Option{secret}, []Option{Token(token), AllowLocalUsers()}, 200, 401},
	} {
		t.Run(name, func(t *testing.T) {
			vtime.Run(t, func(t *testing.T) {
				c := serve(t, vtime.Net(t, 0).Add(test.node...), test.handler...)
				for _, path := range []string{"api/status", "status"} {
					c.want(test.direct, "", "GET", path, "")
					c.want(test.proxied, "", "GET", path, "", "X-Forwarded-For", "192.0.2.1")
					c.want(test.proxied, "", "GET", path, "", "Host", "other.example")
					c.want(403, "cross-origin", "GET", path, "", "Origin", "https://other.example")
				}
			})
		})
	}
}

// A handler that has no revocations rejects only scoped tokens, however long it has found no storage node.
func TestScopedTokensNeedRevocations(t *testing.T) {
	t.Parallel()
	for remedy, opts := range map[string][]Option{"web.RuntimeCollections": nil, "--revoked-tokens": {RuntimeCollections()}} {
		vtime.Run(t, func(t *testing.T) {
			const static = "the-token-of-the-server"
			key, net := noError[jwt.Key](t)(jwt.GenerateKey("EdDSA")), vtime.Net(t, 1).Node(0)
			token := noError[string](t)(IssueToken(noError[*jwt.Signer](t)(jwt.NewIssuer(key)), time.Hour, []string{"read:*"}))
			validator := noError[*jwt.BearerValidator](t)(jwt.NewBearerValidator(jwt.Keys(noError[jwt.Key](t)(key.Public()))))
			handler := Handler(net, append(opts, Token(static), ScopedTokens(validator))...)
			c := serveHandler(t, net, handler)
			c.want(503, remedy, "GET", "api/about", "", bearer(token)...)
			c.want(200, "", "GET", "api/about", "", bearer(static)...)
			c.want(200, "", "GET", "api/maps", "", bearer(static)...)
			if err := Ready(t.Context(), handler); (err == nil) != (opts != nil) {
				t.Errorf("with %d options, Ready returned %v", len(opts), err)
			}
		})
	}
}
