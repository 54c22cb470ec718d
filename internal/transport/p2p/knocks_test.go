package p2p

import (
	"net/netip"
	"testing"
	"time"

	ma "github.com/multiformats/go-multiaddr"

	"github.com/mosaik-go/mosaik/internal/link"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

func TestKnocks(t *testing.T) {
	t.Parallel()
	k := knocks{from: make(map[netip.Prefix]*knocker)}
	now := time.Now()
	admits := func(a netip.Addr) bool {
		ok, _ := k.admits(a, now)
		return ok
	}
	one, mapped, other := netip.MustParseAddr("192.0.2.1"), netip.MustParseAddr("::ffff:192.0.2.1"), netip.MustParseAddr("192.0.2.2")
	six, neighbour := netip.MustParseAddr("2001:db8::1"), netip.MustParseAddr("2001:db8::2")
	for _, a := range []netip.Addr{one, six} {
		for range 10 * knocksBurst {
			if !admits(a) {
				t.Fatalf("%v is rejected without a refusal", a)
			}
		}
		k.refused(a, now)
		for i := 1; i < knocksBurst; i++ {
			if !admits(a) {
				t.Fatalf("%v is rejected after %d connections", a, i)
			}
			k.refused(a, now)
		}
	}
	if ok, news := k.admits(one, now); ok || !news {
		t.Errorf("after the burst: %v, %v", ok, news)
	}
	if ok, news := k.admits(one, now); ok || news {
		t.Errorf("once more: %v, %v", ok, news)
	}
	for a, want := range map[netip.Addr]bool{one: false, mapped: false, other: true, six: false, neighbour: false, {}: true} {
		if got := admits(a); got != want {
			t.Errorf("%v is let in: %v, want %v", a, got, want)
		}
	}
	now = now.Add(knocksEvery)
	for range 3 {
		if !admits(one) || admits(one) {
			t.Error("after a while there is not one more connection")
		}
		k.letIn(one, now)
	}
	for i := range 2 * knocksMost {
		k.refused(netip.AddrFrom4([4]byte{10, 0, byte(i >> 8), byte(i)}), now)
	}
	if len(k.from) > knocksMost {
		t.Errorf("%d addresses are remembered", len(k.from))
	}
	now = now.Add(time.Hour)
	k.refused(other, now)
	if len(k.from) != 1 {
		t.Errorf("%d addresses are remembered after an hour, want 1", len(k.from))
	}
}

// A relay does not answer for the strangers that come through it.
func TestOriginOfConnection(t *testing.T) {
	t.Parallel()
	const direct = "/ip4/192.0.2.1/tcp/4001"
	for text, want := range map[string]netip.Addr{
		direct: netip.MustParseAddr("192.0.2.1"),
		direct + "/p2p/12D3KooWD3eckifWpRn9wQpMG9R9hX3sD158z7EqHWmweQAJU5SA/p2p-circuit": {},
	} {
		if got := origin(remote{ma.StringCast(text)}); got != want {
			t.Errorf("%s counts for %v, want %v", text, got, want)
		}
	}
}

// Strangers that dial without end are rejected before the handshake. Peers that are connected do not notice, and others
// from the same address get in.
func TestFloodOfDials(t *testing.T) {
	tier.Need(t, tier.CI, "it waits for many seconds")
	onBoth(t, func(t *testing.T, listen string) {
		v := newVictim(t, listen, "secret")
		m := helloOf(v.network)
		say := append(header(controlProtocol), append(framed(m.encode()), framed(append([]byte{frameProof}, random(32)...))...)...)
		a := newAttacker(t, listen)
		eventually(t, "a connection is rejected before the handshake", func() bool {
			p := a.aimAt(v.Addr())
			for range knocksBurst {
				a.stack.swarm.Backoff().Clear(p)
				if c, err := a.stack.swarm.DialPeer(t.Context(), p); err == nil {
					told(a.open(c, say...))
					c.Close()
				}
			}
			return v.counted("mosaik_network_refused_total", link.CodeOverloaded.String()) > 0
		})
		if err := ask(t.Context(), v.honest, v.ID(), "hello"); err != nil {
			t.Errorf("the honest peer: %v", err)
		}
		newcomer := openHost(t, v.network, listen, withSecret("secret"))
		eventually(t, "a newcomer gets in", func() bool { return newcomer.Connect(t.Context(), v.Addr()) == nil })
	})
}
