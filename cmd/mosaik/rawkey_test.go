package main

import (
	"crypto/ed25519"
	"encoding/base64"
	"encoding/hex"
	"strings"
	"testing"
)

// No command takes a raw public key for a secret, with which its readers could issue tokens.
func TestRawPublicKey(t *testing.T) {
	t.Parallel()
	f := newTicketFixture(t)
	raw := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize)).Public().(ed25519.PublicKey)
	file, peer := f.path("raw.pub"), f.run("ticket", "id", f.path("node.key"))
	ticket := f.issue(peer)
	for _, text := range []string{base64.StdEncoding.EncodeToString(raw), hex.EncodeToString(raw)} {
		f.write("raw.pub", text+"\n")
		for _, args := range [][]string{
			{"token", "issue", file, "--scope", "admin:*"},
			{"ticket", "issue", file, peer},
			{"ticket", "verify", ticket, "--keys", file},
			{"ticket", "verify", ticket, "--fixed-key", file},
			{"web", t.Name(), "--http", "127.0.0.1:0", "--token-keys", file},
			{"node", t.Name(), "--http", "127.0.0.1:0", "--token-keys", file},
		} {
			if _, err := run(t, args...); err == nil || !strings.Contains(err.Error(), "neither PEM nor JWK") || strings.Contains(err.Error(), text) {
				t.Fatalf("%s: %v", args, err)
			}
		}
	}
}
