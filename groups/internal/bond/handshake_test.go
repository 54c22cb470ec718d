package bond

import (
	"testing"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
	"github.com/mosaik-go/mosaik/internal/net/handshake"
	"github.com/mosaik-go/mosaik/internal/net/link"
)

// While a group changes its secret, members bond if they have any secret in common.
func TestSecondSecret(t *testing.T) {
	t.Parallel()
	group, old, next := id.Of("g"), id.Of("old"), id.Of("next")
	a, b := id.PeerID{1}, id.PeerID{2}
	na, nb := handshake.NewNonce(), handshake.NewNonce()
	member := func(secret, second id.ID) *localGroup {
		return &localGroup{GroupConfig: &GroupConfig{Group: group, Secret: secret, SecondSecret: second}}
	}
	before, during, after := member(old, id.ID{}), member(next, old), member(next, id.ID{})
	for _, c := range []struct {
		name string
		x, y *localGroup
		meet bool
	}{
		{"before and during", before, during, true},
		{"during", during, during, true},
		{"during and after", during, after, true},
		{"before and after", before, after, false},
	} {
		for _, pair := range [][2]*localGroup{{c.x, c.y}, {c.y, c.x}} {
			var f proofFrame
			f.mac, f.secondMAC = prove(testNetwork, pair[0], a, b, na, nb)
			var decoded proofFrame
			if err := wirefmt.Decode(f.append(nil)[1:], &decoded); err != nil || decoded != f {
				t.Fatalf("%+v decodes as %+v, %v", f, decoded, err)
			}
			if verify(&decoded, testNetwork, pair[1], a, b, na, nb) != c.meet {
				t.Errorf("%s: verified %v, want %v", c.name, !c.meet, c.meet)
			}
		}
	}
}

// v0.15 skips one number before the fields of an echo.
func TestEchoBytes(t *testing.T) {
	t.Parallel()
	if got := (echoFrame{response: true, sentAt: 7}).append(nil); string(got) != "\x01\x00\x01\x07" {
		t.Errorf("the frame is %x", got)
	}
}

// A ping may be empty, and pings from later releases may have trailing data.
func TestPings(t *testing.T) {
	t.Parallel()
	for body, want := range map[string]link.Code{"": 0, "\x01": 0, "\x02 and more": 0, "\xff": link.CodeProtocolViolation} {
		if err := new(mux).handle(kindPing, []byte(body)); err != nil && link.CodeOf(err) != want || (err != nil) != (want != 0) {
			t.Errorf("%q: %v, want the code %d", body, err, want)
		}
	}
}
