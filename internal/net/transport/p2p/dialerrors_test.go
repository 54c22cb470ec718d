package p2p

import (
	"crypto/ed25519"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/mosaik-go/mosaik/id"
)

// libp2p's peer IDs in error messages are replaced with mosaik's short IDs.
func TestSanitizeError(t *testing.T) {
	t.Parallel()
	peerID := id.PeerIDOf(ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize)))
	p, err := toLibp2pID(peerID)
	if err != nil {
		t.Fatal(err)
	}
	cause := errors.New("cause")
	got := sanitizeError(fmt.Errorf("failed to dial %s: /ip4/127.0.0.1/tcp/1/p2p/%s: %w", p, p, cause))
	if text := got.Error(); strings.Contains(text, "12D3") || strings.Count(text, peerID.Short()) != 2 || !errors.Is(got, cause) {
		t.Errorf("got %q", text)
	}
	if sanitizeError(cause) != cause {
		t.Error("an error without ids was changed")
	}
}
