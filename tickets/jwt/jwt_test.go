package jwt

import (
	"crypto/rand"
	"crypto/rsa"
	"encoding/base64"
	"encoding/json"
	"maps"
	"strings"
	"testing"
	"time"

	jose "github.com/golang-jwt/jwt/v5"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/tickets"
)

var (
	noon   = time.Date(2030, 1, 1, 12, 0, 0, 0, time.UTC)
	holder = id.PeerID(id.Of("holder"))
	thief  = id.PeerID(id.Of("thief"))

	algorithms = []string{"HS256", "HS384", "HS512", "ES256", "ES384", "ES512", "ES256K", "EdDSA", "RS256", "PS256"}
)

func newKeyFor(t testing.TB, alg string) Key {
	t.Helper()
	k, err := GenerateKey(alg)
	if err != nil {
		t.Fatal(err)
	}
	return k
}

func newValidator(t testing.TB, opts ...Option) *validator {
	t.Helper()
	v, err := NewValidator(opts...)
	if err != nil {
		t.Fatal(err)
	}
	return v.(*validator)
}

// issue returns a ticket for holder that was issued at noon.
func issue(t testing.TB, k Key, life time.Duration, opts ...Option) tickets.Ticket {
	t.Helper()
	s, err := NewIssuer(k)
	if err != nil {
		t.Fatal(err)
	}
	ticket, err := s.Issue(holder, life, append([]Option{IssuedAt(noon)}, opts...)...)
	if err != nil {
		t.Fatal(err)
	}
	return ticket
}

// sign returns a token with an arbitrary header and arbitrary claims.
func sign(t testing.TB, k Key, header map[string]any, claims any) []byte {
	t.Helper()
	h := map[string]any{"alg": k.k.alg}
	maps.Copy(h, header)
	text := encode(t, h) + "." + encode(t, claims)
	signature, err := methods[k.k.alg].Sign(text, k.k.private)
	if err != nil {
		t.Fatal(err)
	}
	return []byte(text + "." + base64.RawURLEncoding.EncodeToString(signature))
}

func encode(t testing.TB, v any) string {
	t.Helper()
	text, err := json.Marshal(v)
	if err != nil {
		t.Fatal(err)
	}
	return base64.RawURLEncoding.EncodeToString(text)
}

// checkRejected checks that a token is rejected with an error that contains reason and does not leak the token.
func checkRejected(t testing.TB, v *validator, token []byte, peer id.PeerID, now time.Time, reason string) {
	t.Helper()
	e, err := v.validate(t.Context(), token, peer, now)
	if err == nil || !strings.Contains(err.Error(), reason) {
		t.Errorf("accepted until %v or rejected with %v, want the reason %q", e, err, reason)
	}
	if parts := strings.Split(string(token), "."); err != nil && len(parts[len(parts)-1]) > 10 && strings.Contains(err.Error(), parts[len(parts)-1]) {
		t.Errorf("the reason shows the token: %v", err)
	}
}

// With each algorithm, a ticket is valid for its peer until it expires. It is rejected for another peer, with another
// key, and after a bit flip.
//
// defects: 91, 92
func TestAlgorithms(t *testing.T) {
	tier.Need(t, tier.CI, "it generates RSA keys")
	t.Parallel()
	for _, alg := range algorithms {
		t.Run(alg, func(t *testing.T) {
			t.Parallel()
			k := newKeyFor(t, alg)
			ticket := issue(t, k, time.Hour)
			verifying := k
			if !strings.HasPrefix(alg, "HS") {
				var err error
				if verifying, err = k.Public(); err != nil || verifying.IsPrivate() {
					t.Fatal(verifying, err)
				}
				if _, err := NewIssuer(verifying); err == nil {
					t.Error("a public key issues tickets")
				}
			}
			v := newValidator(t, Keys(verifying))
			if e, err := v.validate(t.Context(), ticket.Data, holder, noon); err != nil || !e.At.Equal(noon.Add(time.Hour)) {
				t.Fatalf("%v, %v", e, err)
			}
			checkRejected(t, v, ticket.Data, thief, noon, "bound to another peer")
			checkRejected(t, newValidator(t, Keys(newKeyFor(t, alg))), ticket.Data, holder, noon, "no key for "+alg+" has this id")
			checkRejected(t, newValidator(t, Keys(newKeyFor(t, alg).WithID(""))), ticket.Data, holder, noon, "the signature is wrong")

			step := max(1, len(ticket.Data)/50) // RSA and P-521 are slow.
			for i := 0; i < len(ticket.Data); i += step {
				changed := []byte(string(ticket.Data))
				changed[i] ^= 1
				if changed[i] == '/' { // Skip the separating dots.
					continue
				}
				if _, err := v.validate(t.Context(), changed, holder, noon); err == nil {
					t.Errorf("still valid after changing byte %d", i)
				}
			}
		})
	}
}

// The key, not the token, determines how the signature is verified.
//
// defects: 91
func TestAlgorithmConfusion(t *testing.T) {
	t.Parallel()
	claims := map[string]any{"sub": holder.String(), "exp": noon.Add(time.Hour).Unix()}
	for _, alg := range algorithms {
		k := newKeyFor(t, alg).WithID("k")
		v := newValidator(t, Keys(k))
		if _, err := v.validate(t.Context(), sign(t, k, nil, claims), holder, noon); err != nil {
			t.Fatalf("%s: %v", alg, err)
		}
		for _, none := range []any{"none", "None", "NONE", "", nil, 1, []string{alg}, strings.ToLower(alg) + " "} {
			unsigned := []byte(encode(t, map[string]any{"alg": none}) + "." + encode(t, claims) + ".")
			checkRejected(t, v, unsigned, holder, noon, "alg is ")
		}
		empty := []byte(encode(t, map[string]any{"alg": alg}) + "." + encode(t, claims) + ".")
		checkRejected(t, v, empty, holder, noon, "the signature is wrong")
		zeros := append(empty, base64.RawURLEncoding.EncodeToString(make([]byte, 64))...)
		checkRejected(t, v, zeros, holder, noon, "the signature is wrong")

		// Public key material must not be usable as an HMAC secret.
		for _, secret := range [][]byte{jwkOf(k.k.public).canonical(), jwkOf(k.k.public).X, jwkOf(k.k.public).N} {
			if len(secret) < 32 || alg[:2] == "HS" {
				continue
			}
			shared, err := PrivateKey("HS256", secret)
			if err != nil {
				t.Fatal(err)
			}
			checkRejected(t, v, sign(t, shared, nil, claims), holder, noon, `alg is "HS256", and the keys are for `+alg)
		}
		// A key that is embedded in the token must be ignored.
		own := newKeyFor(t, "EdDSA")
		public, err := own.Public()
		if err != nil {
			t.Fatal(err)
		}
		text, err := public.JWK()
		if err != nil {
			t.Fatal(err)
		}
		embeddedKey := sign(t, own, map[string]any{"jwk": json.RawMessage(text), "kid": "k"}, claims)
		if _, err := v.validate(t.Context(), embeddedKey, holder, noon); err == nil {
			t.Errorf("%s: a key in the token was used", alg)
		}
		checkRejected(t, v, sign(t, k, map[string]any{"crit": []string{"exp"}}, claims), holder, noon, "crit")
	}
}

// An RSA key verifies only the algorithm that it is configured for.
func TestRSAIsForOneAlgorithm(t *testing.T) {
	t.Parallel()
	rs := newKeyFor(t, "RS256")
	ps, err := rs.WithAlgorithm("PS256")
	if err != nil {
		t.Fatal(err)
	}
	checkRejected(t, newValidator(t, Keys(rs)), issue(t, ps, time.Hour).Data, holder, noon, `alg is "PS256", and the keys are for RS256`)
	if _, err := newValidator(t, Keys(rs, ps)).validate(t.Context(), issue(t, ps, time.Hour).Data, holder, noon); err != nil {
		t.Error(err)
	}
	for _, alg := range []string{"HS256", "ES256", "RS1", "none", ""} {
		if k, err := rs.WithAlgorithm(alg); err == nil {
			t.Errorf("an RSA key became %v", k)
		}
	}
	short, err := rsa.GenerateKey(rand.Reader, 1024)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := newKey("", short); err == nil || !strings.Contains(err.Error(), "1024 bits, want at least 2048") {
		t.Errorf("a short key: %v", err)
	}
}

// The issued tokens are standard JWTs that golang-jwt can parse.
func TestTokensParseWithGolangJWT(t *testing.T) {
	t.Parallel()
	k := newKeyFor(t, "ES256")
	ticket := issue(t, k, time.Hour, Issuer("ops"), Audience("a", "b"), Claim("role", "db"), Subject("alice"))
	var claims struct {
		jose.RegisteredClaims
		Role string `json:"role"`
	}
	token, err := jose.ParseWithClaims(string(ticket.Data), &claims, func(*jose.Token) (any, error) { return k.k.public, nil },
		jose.WithIssuer("ops"), jose.WithAudience("b"), jose.WithSubject("alice"), jose.WithTimeFunc(func() time.Time { return noon }))
	if err != nil || token.Header["kid"] != k.ID() || claims.Role != "db" || claims.ID == "" {
		t.Errorf("%+v, %v", token, err)
	}
}
