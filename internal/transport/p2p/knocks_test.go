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
	six, neighbor := netip.MustParseAddr("2001:db8::1"), netip.MustParseAddr("2001:db8::2")
	for _, a := range []netip.Addr{one, six} {
		for range 10 * knocksBurst {
			if !admits(a) {
				t.Fatalf("%v is limited before any rejection", a)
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
	for a, want := range map[netip.Addr]bool{one: false, mapped: false, other: true, six: false, neighbor: false, {}: true} {
		if got := admits(a); got != want {
			t.Errorf("allow(%v) = %v, want %v", a, got, want)
		}
	}
	now = now.Add(knocksEvery)
	for range 3 {
		if !admits(one) || admits(one) {
			t.Error("want exactly one more connection after a refill or refund")
		}
		k.letIn(one, now)
	}
	for i := range 2 * knocksMost {
		k.refused(netip.AddrFrom4([4]byte{10, 0, byte(i >> 8), byte(i)}), now)
	}
	if len(k.from) > knocksMost {
		t.Errorf("%d addresses are tracked", len(k.from))
	}
	now = now.Add(time.Hour)
	k.refused(other, now)
	if len(k.from) != 1 {
		t.Errorf("%d addresses are tracked after an hour, want 1", len(k.from))
	}
}

// Relayed connections do not count against the relay's address.
func TestOriginOfConnection(t *testing.T) {
	t.Parallel()
	const direct = "/ip4/192.0.2.1/tcp/4001"
	for text, want := range map[string]netip.Addr{
		direct: netip.MustParseAddr("192.0.2.1"),
		direct + "/p2p/12D3KooWD3eckifWpRn9wQpMG9R9hX3sD158z7EqHWmweQAJU5SA/p2p-circuit": {},
	} {
		if got := origin(remote{ma.StringCast(text)}); got != want {
			t.Errorf("%s counts against %v, want %v", text, got, want)
		}
	}
}

// A flood of invalid connections is rejected before the handshake. Connected peers are not affected, and new peers from
// the same address can still connect.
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
		eventually(t, "a newcomer connects", func() bool { return newcomer.Connect(t.Context(), v.Addr()) == nil })
	})
}
