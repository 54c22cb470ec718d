package jwt

import (
	"encoding/json"
	"os"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/id"
)

// Tokens and keys that PyJWT and jose produced are accepted. The scripts in testdata generated them.
func TestAcceptsTokensOfOtherLibraries(t *testing.T) {
	t.Parallel()
	peer, err := id.ParsePeerID("5ec77b1c8e4d7b0f8e0fb9b3d8a6f4c1e2d3c4b5a69788796a5b4c3d2e1f0a0b")
	if err != nil {
		t.Fatal(err)
	}
	for file, algs := range map[string]int{"testdata/pyjwt.json": 10, "testdata/jose.json": 10} {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		var made map[string]struct {
			Key   json.RawMessage
			Token string
		}
		if err := json.Unmarshal(text, &made); err != nil || len(made) != algs {
			t.Fatalf("%s has %d algorithms: %v", file, len(made), err)
		}
		for alg, m := range made {
			k, err := ParseKey(m.Key)
			if err != nil || k.Algorithm() != algorithmName(alg) {
				t.Errorf("%s: %s: %v, %v", file, alg, k, err)
				continue
			}
			ticket, err := ParseTicket([]byte("Bearer " + m.Token + "\r\n"))
			if err != nil {
				t.Errorf("%s: %s: %v", file, alg, err)
			}
			v := newValidator(t, Keys(k), Issuer("https://id.example"), Audience("prices"), Claim("roles", claims{"größe": []float64{1.5, 2}}))
			if e, err := v.validate(t.Context(), ticket.Data, peer, noon); err != nil || !e.At.Equal(time.Unix(4102444800, 0)) {
				t.Errorf("%s: %s: until %v, %v", file, alg, e, err)
			}
			checkRejected(t, v, ticket.Data, holder, noon, "bound to another peer")
		}
	}
}
