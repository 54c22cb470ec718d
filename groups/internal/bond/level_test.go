package bond

import (
	"slices"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
	"github.com/mosaik-go/mosaik/internal/net/handshake"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/net/transport/simnet"
)

// Both members know each other's level when their bond comes up. A peer of level 0 receives messages in the old format.
func TestLevels(t *testing.T) {
	inWorld(t, simnet.Options{}, func(t *testing.T, w *world) {
		n0, n1 := w.node(), w.node()
		s0, s1 := n0.join(id.Of("g"), nil), n1.join(id.Of("g"), nil)
		w.within(time.Second, "the bond", bonded(s0, s1))
		b := s0.bond(n1)
		if b.level != wire.Level || s1.bond(n0).level != wire.Level {
			t.Fatalf("levels %d and %d, want %d", b.level, s1.bond(n0).level, wire.Level)
		}
		hello := &wire.Hello{Seq: 1, Condition: wire.ConditionPresent | wire.Closing}
		b.Send(hello)
		b.level = 0
		b.Send(hello)
		w.within(time.Second, "two hellos", func() bool {
			return slices.Equal(s1.messages(), []string{"hello with condition 3", "hello with condition 0"})
		})
	})
}

// While a group changes its secret, members bond if they have any secret in common.
func TestSecondSecret(t *testing.T) {
	t.Parallel()
	group, old, next := id.Of("g"), id.Of("old"), id.Of("next")
	a, b := id.PeerID{1}, id.PeerID{2}
	na, nb := handshake.NewNonce(), handshake.NewNonce()
	member := func(secret, second id.ID) *localGroup {
		return &localGroup{GroupConfig: GroupConfig{Group: group, Secret: secret, SecondSecret: second}}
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

// Pings from older releases are empty, and pings from later releases may have trailing data.
func TestPings(t *testing.T) {
	t.Parallel()
	x := new(mux)
	x.level.Store(5)
	for _, c := range []struct {
		body  string
		level int
		code  link.Code
	}{{"", 5, 0}, {"\x01", 1, 0}, {"\x02 and more", 2, 0}, {"\xff", 2, link.CodeProtocolViolation}} {
		if err := x.handle(kindPing, []byte(c.body)); err != nil && link.CodeOf(err) != c.code || (err != nil) != (c.code != 0) || int(x.level.Load()) != c.level {
			t.Errorf("%q: level %d, %v; want level %d", c.body, x.level.Load(), err, c.level)
		}
	}
}
