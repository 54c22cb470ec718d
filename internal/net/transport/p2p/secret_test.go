package p2p

import (
	"errors"
	"testing"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/net/transport"
)

// A host proves its normalized secret to current peers, and its secret as configured to older peers, whichever side
// dials.
func TestOlderPeersGetUnnormalizedSecret(t *testing.T) {
	t.Parallel()
	const clean, given = "open sesame", "open sesame\n"
	network := id.Random()
	cleaned := func(c *transport.Config) { c.Secret, c.RawSecret = clean, given }
	earlier, latest := transport.Versions{Min: 1, Max: versionCleanSecrets - 1}, transport.SupportedVersions
	for _, c := range []struct {
		name   string
		speaks transport.Versions
		secret string
		meets  bool
	}{
		{"earlier, configured secret", earlier, given, true},
		{"earlier, normalized secret", earlier, clean, false},
		{"same version, normalized secret", latest, clean, true},
	} {
		for _, dials := range []bool{true, false} {
			t.Run(c.name, func(t *testing.T) {
				t.Parallel()
				h, other := openHost(t, network, overTCP, cleaned), openHost(t, network, overTCP, withSecret(c.secret), func(cfg *transport.Config) { cfg.Versions = c.speaks })
				from, to := h, other
				if !dials {
					from, to = other, h
				}
				if c.meets {
					connect(t, from, to)
				} else if err := from.Connect(t.Context(), to.Addr()); !errors.Is(err, &link.CloseError{Code: link.CodeBadProof}) {
					t.Errorf("got %v", err)
				}
			})
		}
	}
}

// Older peers accept only one proof per attempt. A host with several secrets still reaches such a peer, even if it
// dials other peers in between.
func TestFormerSecretOfEarlierVersion(t *testing.T) {
	t.Parallel()
	network := id.Random()
	earlier := func(c *transport.Config) { c.Versions = transport.Versions{Min: 1, Max: versionCleanSecrets - 1} }
	h := openHost(t, network, overTCP, withSecret("new"), func(c *transport.Config) { c.FormerSecrets = []string{"old"} })
	stranger, other := openHost(t, network, overTCP, withSecret("another"), earlier), openHost(t, network, overTCP, withSecret("old"), earlier)
	for range 40 {
		if err := h.Connect(t.Context(), stranger.Addr()); err == nil {
			t.Fatal("connected without a common secret")
		}
		if h.Connect(t.Context(), other.Addr()) == nil {
			return
		}
	}
	t.Error("never connected")
}

// An open host of an earlier version accepts only a single zero proof. A host with an optional secret sends that first,
// and proves its secret after a rejection.
func TestOptionalSecretWithEarlierVersions(t *testing.T) {
	t.Parallel()
	network := id.Random()
	h := openHost(t, network, overTCP, withSecret("new"), func(c *transport.Config) { c.FormerSecrets = []string{transport.NoSecret} })
	for _, version := range []uint8{versionCleanSecrets - 1, versionOptionalSecret - 1} {
		speaks := transport.Versions{Min: 1, Max: version}
		earlier := func(c *transport.Config) { c.Versions = speaks }
		open, private := openHost(t, network, overTCP, earlier), openHost(t, network, overTCP, withSecret("new"), earlier)
		for _, peer := range []id.PeerID{open.ID(), private.ID()} {
			if offered := h.secrets.offered(peer, speaks); len(offered.keys) != 0 || !offered.open {
				t.Errorf("version %d gets %d keys, and the zero proof: %v", version, len(offered.keys), offered.open)
			}
		}
		connect(t, h, open)
		// The first hello is rejected. Connect can still succeed if it dials again before it sees the rejection.
		if err := h.Connect(t.Context(), private.Addr()); err != nil && !errors.Is(err, &link.CloseError{Code: link.CodeBadProof}) {
			t.Errorf("version %d, first attempt: %v", version, err)
		}
		if offered := h.secrets.offered(private.ID(), speaks); len(offered.keys) == 0 || offered.open {
			t.Errorf("after the rejection, version %d gets %d keys, and the zero proof: %v", version, len(offered.keys), offered.open)
		}
		connect(t, h, private)
	}
}
