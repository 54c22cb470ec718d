package p2p

import (
	"net/netip"
	"testing"
	"time"

	ma "github.com/multiformats/go-multiaddr"

	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

func TestAcceptLimiter(t *testing.T) {
	t.Parallel()
	k := acceptLimiter{buckets: make(map[netip.Prefix]*addrBucket)}
	now := time.Now()
	admits := func(a netip.Addr) bool {
		ok, _ := k.allow(a, now)
		return ok
	}
	one, mapped, other := netip.MustParseAddr("192.0.2.1"), netip.MustParseAddr("::ffff:192.0.2.1"), netip.MustParseAddr("192.0.2.2")
	six, neighbor := netip.MustParseAddr("2001:db8::1"), netip.MustParseAddr("2001:db8::2")
	for _, a := range []netip.Addr{one, six} {
		for range 10 * acceptBurst {
			if !admits(a) {
				t.Fatalf("%v is limited before any rejection", a)
			}
		}
		k.recordRejection(a, now)
		for i := 1; i < acceptBurst; i++ {
			if !admits(a) {
				t.Fatalf("%v is rejected after %d connections", a, i)
			}
			k.recordRejection(a, now)
		}
	}
	if ok, shouldLog := k.allow(one, now); ok || !shouldLog {
		t.Errorf("after the burst: %v, %v", ok, shouldLog)
	}
	if ok, shouldLog := k.allow(one, now); ok || shouldLog {
		t.Errorf("once more: %v, %v", ok, shouldLog)
	}
	for a, want := range map[netip.Addr]bool{one: false, mapped: false, other: true, six: false, neighbor: false, {}: true} {
		if got := admits(a); got != want {
			t.Errorf("allow(%v) = %v, want %v", a, got, want)
		}
	}
	now = now.Add(acceptInterval)
	for range 3 {
		if !admits(one) || admits(one) {
			t.Error("want exactly one more connection after a refill or refund")
		}
		k.refund(one, now)
	}
	for i := range 2 * maxLimitedAddrs {
		k.recordRejection(netip.AddrFrom4([4]byte{10, 0, byte(i >> 8), byte(i)}), now)
	}
	if len(k.buckets) > maxLimitedAddrs {
		t.Errorf("%d addresses are tracked", len(k.buckets))
	}
	now = now.Add(time.Hour)
	k.recordRejection(other, now)
	if len(k.buckets) != 1 {
		t.Errorf("%d addresses are tracked after an hour, want 1", len(k.buckets))
	}
}

// Relayed connections do not count against the relay's address.
func TestSourceIP(t *testing.T) {
	t.Parallel()
	const direct = "/ip4/192.0.2.1/tcp/4001"
	for text, want := range map[string]netip.Addr{
		direct: netip.MustParseAddr("192.0.2.1"),
		direct + "/p2p/12D3KooWD3eckifWpRn9wQpMG9R9hX3sD158z7EqHWmweQAJU5SA/p2p-circuit": {},
	} {
		if got := sourceIP(remoteOnly{ma.StringCast(text)}); got != want {
			t.Errorf("%s counts against %v, want %v", text, got, want)
		}
	}
}

// A flood of invalid connections is rejected before the handshake. Connected peers are not affected, and new peers from
// the same address can still connect.
func TestDialFloodIsRateLimited(t *testing.T) {
	tier.Need(t, tier.CI, "it waits for many seconds")
	overBothTransports(t, func(t *testing.T, listen string) {
		v := newVictim(t, listen, "secret")
		m := validHello(v.network)
		payload := append(header(controlProtocol), append(framed(m.encode()), framed(append([]byte{frameProof}, random(32)...))...)...)
		a := newAttacker(t, listen)
		eventually(t, "a connection is rejected before the handshake", func() bool {
			p := a.addAddrs(v.Addr())
			for range acceptBurst {
				a.stack.swarm.Backoff().Clear(p)
				if c, err := a.stack.swarm.DialPeer(t.Context(), p); err == nil {
					readCloseCode(a.open(c, payload...))
					c.Close()
				}
			}
			return v.counterValue("mosaik_network_refused_total", link.CodeOverloaded.String()) > 0
		})
		if err := echo(t.Context(), v.honest, v.ID(), "hello"); err != nil {
			t.Errorf("the honest peer: %v", err)
		}
		newcomer := openHost(t, v.network, listen, withSecret("secret"))
		eventually(t, "a newcomer connects", func() bool { return newcomer.Connect(t.Context(), v.Addr()) == nil })
	})
}
