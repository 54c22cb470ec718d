package transporttest

import (
	"context"
	"errors"
	"io"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/link"
	"github.com/mosaik-go/mosaik/internal/transport"
)

func testIdentity(t *testing.T, b *fixture) {
	key := b.newKey()
	before := time.Now().UnixMilli()
	h := b.host(withKey(key))
	if h.ID() != id.PeerIDOf(key) {
		t.Errorf("ID is %v, want %v", h.ID(), id.PeerIDOf(key))
	}
	if got := int64(h.Incarnation()); got < before || got > time.Now().UnixMilli()+1000 {
		t.Errorf("incarnation %d is not the time of opening, %d ms", got, before)
	}
	addr := h.Addr()
	if addr.ID != h.ID() || len(addr.Addrs) == 0 {
		t.Errorf("address is %v, want the host's id and an address", addr)
	}
	if back, err := id.ParsePeerAddr(addr.String()); err != nil || !slices.Equal(back.Addrs, addr.Addrs) {
		t.Errorf("address %v does not survive a round trip through String: %v, %v", addr, back, err)
	}
}

func testConnect(t *testing.T, b *fixture) {
	from, to := b.host(), b.host()
	if from.Connected(to.ID()) || len(from.Peers()) != 0 {
		t.Fatal("connected before Connect")
	}
	b.connect(from, to)
	if got := from.Peers(); len(got) != 1 || got[0] != to.ID() {
		t.Errorf("dialer's peers are %v", got)
	}
	for h, other := range map[transport.Host]transport.Host{from: to, to: from} {
		got := h.Connections()
		if len(got) != 1 || got[0].Peer != other.ID() || got[0].Transport == "" || got[0].Dialled != (h == from) || got[0].Since.IsZero() {
			t.Errorf("connections %+v", got)
		}
	}
	if got := to.Peers(); len(got) != 1 || got[0] != from.ID() {
		t.Errorf("acceptor's peers are %v", got)
	}
	// A second Connect is a no-op and needs no address.
	if err := from.Connect(b.ctx(), id.PeerAddr{ID: to.ID()}); err != nil {
		t.Errorf("connect again: %v", err)
	}
}

func testConnectConcurrently(t *testing.T, b *fixture) {
	x, y := b.host(), b.host()
	handleEcho(x, "echo")
	handleEcho(y, "echo")
	var wg sync.WaitGroup
	for range 8 {
		for _, d := range [][2]transport.Host{{x, y}, {y, x}} {
			wg.Go(func() {
				if err := b.dial(d[0], d[1]); err != nil {
					t.Errorf("connect: %v", err)
				} else if err := echo(b.ctx(), d[0], d[1], "echo", "hello"); err != nil {
					t.Errorf("echo: %v", err)
				}
			})
		}
	}
	wg.Wait()
	if len(x.Peers()) != 1 || len(y.Peers()) != 1 {
		t.Errorf("peers are %v and %v, want one each", x.Peers(), y.Peers())
	}
}

func testConnectErrors(t *testing.T, b *fixture) {
	h, other := b.host(), b.host()
	if err := h.Connect(b.ctx(), h.Addr()); !errors.Is(err, transport.ErrSelf) {
		t.Errorf("connect to self: got %v, want ErrSelf", err)
	}
	if err := h.Connect(b.ctx(), id.PeerAddr{ID: other.ID()}); !errors.Is(err, transport.ErrNoAddress) {
		t.Errorf("connect without address: got %v, want ErrNoAddress", err)
	}
	if _, err := h.Open(b.ctx(), other.ID(), "p"); !errors.Is(err, transport.ErrNoAddress) {
		t.Errorf("open without address: got %v, want ErrNoAddress", err)
	}
	gone := b.host()
	addr := gone.Addr()
	gone.Close()
	if err := h.Connect(b.ctx(), addr); !errors.Is(err, transport.ErrUnreachable) {
		t.Errorf("connect to a closed host: got %v, want ErrUnreachable", err)
	}
	// A different peer listens at the address.
	outsider := id.PeerAddr{ID: id.PeerIDOf(b.newKey()), Addrs: other.Addr().Addrs}
	if err := h.Connect(b.ctx(), outsider); !errors.Is(err, transport.ErrUnreachable) {
		t.Errorf("connect to another identity: got %v, want ErrUnreachable", err)
	} else if found, ok := errors.AsType[*transport.OtherPeerError](err); !ok || found.Peer != other.ID() || found.Addr == "" {
		t.Errorf("connect to another identity: %v does not name the peer that responded", err)
	}
	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	if err := h.Connect(canceled, other.Addr()); !errors.Is(err, context.Canceled) {
		t.Errorf("connect with a canceled context: got %v, want context.Canceled", err)
	}
}

// Identify works with each single address, including the host's own addresses and hosts of other networks.
func testIdentify(t *testing.T, b *fixture) {
	h, other := b.host(), b.host()
	foreign := b.host(func(c *transport.Config) { c.Network = id.Random() })
	seen := b.record(other)
	for _, there := range []transport.Host{other, foreign, h} {
		for _, a := range there.Addr().Addrs {
			sites, err := h.Resolve(b.ctx(), a)
			if err != nil || len(sites) != 1 {
				t.Fatalf("%s resolves to %v, %v", a, sites, err)
			}
			if p, err := h.Identify(b.ctx(), sites[0]); err != nil || p != there.ID() {
				t.Errorf("Identify(%s) = %s, %v; want %s", a, p.Short(), err, there.ID().Short())
			}
		}
	}
	if len(h.Peers()) != 0 || seen.has(transport.Connected, h.ID(), 0) {
		t.Error("Identify left a connection open")
	}
	for _, bad := range []string{"", "/nonsense", "10.0.0.256:1"} {
		if sites, err := h.Resolve(b.ctx(), bad); err == nil {
			t.Errorf("%q resolves to %v", bad, sites)
		}
	}
	gone := other.Addr().Addrs
	other.Close()
	if p, err := h.Identify(b.ctx(), gone); !errors.Is(err, transport.ErrUnreachable) {
		t.Errorf("Identify at the address of a closed host = %s, %v; want ErrUnreachable", p.Short(), err)
	}
	h.Close()
	if _, err := h.Identify(b.ctx(), gone); !errors.Is(err, transport.ErrClosed) {
		t.Errorf("on a closed host: %v, want ErrClosed", err)
	}
}

func testForeignNetwork(t *testing.T, b *fixture) {
	h := b.host()
	foreign := b.host(func(c *transport.Config) { c.Network = id.Random() })
	handleEcho(h, "echo")
	for _, d := range [][2]transport.Host{{foreign, h}, {h, foreign}} {
		seen := [2]*recorder{b.record(d[0]), b.record(d[1])}
		b.wantCode("connect to another network", b.dial(d[0], d[1]), link.CodeDifferentNetwork)
		b.eventually("both sides report the rejection", func() bool {
			return seen[0].has(transport.Rejected, d[1].ID(), link.CodeDifferentNetwork) &&
				seen[1].has(transport.Rejected, d[0].ID(), link.CodeDifferentNetwork)
		})
		if seen[0].has(transport.Connected, d[1].ID(), 0) || seen[1].has(transport.Connected, d[0].ID(), 0) {
			t.Error("a host of another network was reported as connected")
		}
		if d[0].Connected(d[1].ID()) || d[1].Connected(d[0].ID()) {
			t.Error("hosts of different networks are connected")
		}
	}
	member := b.host()
	b.connect(member, h)
	b.echo(member, h, "echo", "honest peers are not affected")
}

// Hosts without a common version reject each other, and both report the two ranges. Hosts with a common version
// connect.
func testOtherVersions(t *testing.T, b *fixture) {
	withVersions := func(oldest, latest uint8) transport.Host {
		return b.host(func(c *transport.Config) { c.Versions = transport.Versions{Min: oldest, Max: latest} })
	}
	h, newer, old := withVersions(2, 4), withVersions(5, 6), withVersions(1, 1)
	for _, other := range []transport.Host{newer, old} {
		for _, d := range [][2]transport.Host{{other, h}, {h, other}} {
			seen := [2]*recorder{b.record(d[0]), b.record(d[1])}
			reports := func(i int) bool {
				return slices.ContainsFunc(seen[i].all(), func(e transport.Event) bool {
					return e.Kind == transport.Rejected && e.Peer == d[1-i].ID() && strings.Contains(e.Detail, "versions 2 to 4") &&
						(strings.Contains(e.Detail, "versions 5 to 6") || strings.Contains(e.Detail, "version 1"))
				})
			}
			// A dialer that is too slow to read the hello before the acceptor closes the connection receives only the
			// code. Its next attempt receives the versions.
			for attempt := 1; ; attempt++ {
				err := b.dial(d[0], d[1])
				b.wantCode("connect without a common version", err, link.CodeIncompatibleVersion)
				if err == nil || strings.Contains(err.Error(), "versions 2 to 4") || attempt == 5 {
					break
				}
			}
			b.eventually("the dialer reports the versions", func() bool { return reports(0) })
			b.eventually("the acceptor reports the versions", func() bool { return reports(1) })
		}
	}
	b.connect(withVersions(1, 2), h)
	later := withVersions(4, 9)
	b.connect(later, h)
	accepted := b.handleSilent(h, "versions")
	s := b.stream(later, h, "versions")
	if _, err := s.Write([]byte("x")); err != nil {
		t.Fatal(err)
	}
	there := receive(b, "the stream", accepted)
	if got, want := [2]transport.Versions{s.PeerVersions(), there.PeerVersions()}, [2]transport.Versions{{Min: 2, Max: 4}, {Min: 4, Max: 9}}; got != want {
		t.Errorf("the two sides of the stream report the peer versions %v, want %v", got, want)
	}
}

func testWrongSecret(t *testing.T, b *fixture) {
	h := b.host(withSecret("open sesame"))
	for _, secret := range []string{"wrong", ""} {
		outsider := b.host(withSecret(secret))
		for _, d := range [][2]transport.Host{{outsider, h}, {h, outsider}} {
			seen := [2]*recorder{b.record(d[0]), b.record(d[1])}
			b.wantCode("connect with secret "+secret, b.dial(d[0], d[1]), link.CodeBadProof)
			b.eventually("both sides report the rejection", func() bool {
				return seen[0].has(transport.Rejected, d[1].ID(), link.CodeBadProof) &&
					seen[1].has(transport.Rejected, d[0].ID(), link.CodeBadProof)
			})
			if d[0].Connected(d[1].ID()) || d[1].Connected(d[0].ID()) {
				t.Errorf("connected with secret %q", secret)
			}
		}
	}
	member := b.host(withSecret("open sesame"))
	handleEcho(h, "echo")
	b.connect(member, h)
	b.echo(member, h, "echo", "honest peers are not affected")
}

func testRightSecret(_ *testing.T, b *fixture) {
	x, y := b.host(withSecret("open sesame")), b.host(withSecret("open sesame"))
	handleEcho(y, "echo")
	b.connect(x, y)
	b.echo(x, y, "echo", "hello")
}

// During a secret rotation, hosts with any secret in common connect, regardless of which side dials.
func testFormerSecret(t *testing.T, b *fixture) {
	hosts := func(secret string, former ...string) [2]transport.Host {
		change := func(c *transport.Config) { c.Secret, c.FormerSecrets = secret, former }
		return [2]transport.Host{b.host(change), b.host(change)}
	}
	before, during, after, open := hosts("old"), hosts("new", "older", "old"), hosts("new"), hosts("")
	handleEcho(before[0], "echo")
	b.connect(before[0], during[0])
	b.connect(during[0], after[0])
	b.connect(after[1], during[1])
	b.connect(during[1], before[1])
	b.connect(during[0], during[1])
	b.echo(during[0], before[0], "echo", "hello")
	for _, d := range [][2]transport.Host{{before[0], after[0]}, {after[0], before[0]}, {during[0], open[0]}, {open[0], during[0]}} {
		b.wantCode("connect without a common secret", b.dial(d[0], d[1]), link.CodeBadProof)
	}
}

// A host with an optional secret connects to hosts with that secret and to hosts without a secret, regardless of which
// side dials.
func testOptionalSecret(_ *testing.T, b *fixture) {
	optional := func(c *transport.Config) { c.Secret, c.FormerSecrets = "new", []string{transport.NoSecret} }
	during := b.host(optional)
	for _, other := range []func(*transport.Config){withSecret(""), withSecret("new"), optional} {
		b.connect(during, b.host(other))
		b.connect(b.host(other), during)
	}
	outsider := b.host(withSecret("another"))
	b.wantCode("dial a host with another secret", b.dial(during, outsider), link.CodeBadProof)
	b.wantCode("dial from a host with another secret", b.dial(outsider, during), link.CodeBadProof)
}

func testDisconnect(t *testing.T, b *fixture) {
	from, to := b.pair()
	accepted := b.handleSilent(to, "silent")
	s := b.stream(from, to, "silent")
	if _, err := s.Write([]byte("x")); err != nil {
		t.Fatal(err)
	}
	there := receive(b, "the handler gets the stream", accepted)
	seenFrom, seenTo := b.record(from), b.record(to)
	from.Disconnect(to.ID(), link.CodeProtocolViolation)
	b.eventually("both sides report the code", func() bool {
		return seenFrom.has(transport.Disconnected, to.ID(), link.CodeProtocolViolation) &&
			seenTo.has(transport.Disconnected, from.ID(), link.CodeProtocolViolation)
	})
	for _, s := range []transport.Stream{s, there} {
		s.SetReadDeadline(time.Now().Add(waitTimeout))
		if _, err := io.Copy(io.Discard, s); err == nil || isTimeout(err) {
			t.Errorf("read on a stream of a closed connection: got %v, want an error", err)
		}
	}
	if from.Connected(to.ID()) || to.Connected(from.ID()) {
		t.Error("still connected")
	}
	b.connect(from, to)
}

// ReportExit affects only the given incarnation.
func testReportExit(t *testing.T, b *fixture) {
	from, to := b.pair()
	accepted := b.handleSilent(to, "silent")
	s := b.stream(from, to, "silent")
	if _, err := s.Write([]byte("x")); err != nil {
		t.Fatal(err)
	}
	receive(b, "the handler gets the stream", accepted)
	if s.Incarnation() != to.Incarnation() {
		t.Errorf("the stream is of incarnation %v, the peer has %v", s.Incarnation(), to.Incarnation())
	}
	seen := b.record(from)
	from.ReportExit(to.ID(), to.Incarnation()-1)
	b.eventually("the exit of an earlier incarnation is reported", func() bool { return seen.has(transport.PeerExited, to.ID(), 0) })
	if _, err := s.Write([]byte("x")); err != nil || !from.Connected(to.ID()) {
		t.Errorf("the current incarnation was disconnected: %v", err)
	}
	if s.Transport() == "tcp" {
		return
	}
	from.ReportExit(to.ID(), to.Incarnation())
	b.eventually("the connection is closed", func() bool {
		return seen.has(transport.Disconnected, to.ID(), link.CodeProcessEnded)
	})
	s.SetReadDeadline(time.Now().Add(waitTimeout))
	_, err := io.Copy(io.Discard, s)
	b.wantCode("read on a stream of the peer", err, link.CodeProcessEnded)
}

func testBan(t *testing.T, b *fixture) {
	h, bad := b.host(), b.host()
	b.connect(bad, h)
	seen := b.record(bad)
	const ban = time.Second
	start := time.Now()
	h.Ban(bad.ID(), ban)
	b.eventually("the banned peer learns why it was disconnected", func() bool {
		return seen.has(transport.Disconnected, h.ID(), link.CodeBanned)
	})
	if err := h.Connect(b.ctx(), bad.Addr()); time.Since(start) < ban {
		b.wantCode("connect to a banned peer", err, link.CodeBanned)
	}
	if err := bad.Connect(b.ctx(), h.Addr()); time.Since(start) < ban {
		b.wantCode("connect of a banned peer", err, link.CodeBanned)
	}
	b.eventually("the peer is accepted after the ban", func() bool { return bad.Connect(b.ctx(), h.Addr()) == nil })
	if took := time.Since(start); took < ban {
		t.Errorf("accepted after %v, banned for %v", took, ban)
	}
}

// advanceIncarnation waits so that the next host starts with a higher incarnation.
func advanceIncarnation() { time.Sleep(3 * time.Millisecond) }

// outlastHello lets the hosts run for longer than a hello takes. A host that has just started cannot distinguish a
// duplicate from its own earlier run, and would exceed it.
func outlastHello() { time.Sleep(500 * time.Millisecond) }

func testNewerIncarnation(t *testing.T, b *fixture) {
	h := b.host()
	handleEcho(h, "echo")
	key := b.newKey()
	old := b.host(withKey(key))
	b.connect(old, h)
	seenByH, seenByOld := b.record(h), b.record(old)
	advanceIncarnation()
	newer := b.host(withKey(key))
	if newer.Incarnation() <= old.Incarnation() {
		t.Fatalf("incarnations do not increase: %d after %d", newer.Incarnation(), old.Incarnation())
	}
	if err := b.dial(newer, h); err != nil {
		t.Fatalf("connect in a new incarnation: %v", err)
	}
	b.eventually("the old incarnation is disconnected", func() bool {
		return seenByOld.has(transport.Disconnected, h.ID(), link.CodeSupplanted)
	})
	b.eventually("the old incarnation detects the duplicate", func() bool {
		return seenByOld.has(transport.DuplicateIdentity, old.ID(), 0)
	})
	b.eventually("the new incarnation is reported", func() bool {
		return slices.ContainsFunc(seenByH.all(), func(e transport.Event) bool {
			return e.Kind == transport.Connected && e.Incarnation == newer.Incarnation()
		})
	})
	b.echo(newer, h, "echo", "hello")
}

func testOlderIncarnation(t *testing.T, b *fixture) {
	h := b.host()
	key := b.newKey()
	old := b.host(withKey(key))
	outlastHello()
	newer := b.host(withKey(key))
	b.connect(newer, h)
	seen, seenByH := b.record(old), b.record(h)
	b.wantCode("connect in an old incarnation", b.dial(old, h), link.CodeSupplanted)
	b.eventually("the old incarnation detects the duplicate", func() bool {
		return seen.has(transport.DuplicateIdentity, old.ID(), 0)
	})
	if seenByH.has(transport.Disconnected, newer.ID(), 0) || !h.Connected(newer.ID()) {
		t.Error("an old incarnation disturbed the new one")
	}
}

// A lower incarnation that is still running takes over once the higher incarnation is known to have exited.
func testNewerIncarnationExited(t *testing.T, b *fixture) {
	h := b.host()
	key := b.newKey()
	old := b.host(withKey(key))
	outlastHello()
	newer := b.host(withKey(key))
	b.connect(newer, h)
	newer.Kill()
	b.eventually("the newer incarnation is disconnected", func() bool { return !h.Connected(newer.ID()) })
	b.wantCode("connect before the exit is known", b.dial(old, h), link.CodeSupplanted)
	h.Supersede(newer.ID(), newer.Incarnation(), transport.SilentForever)
	if err := b.dial(old, h); err != nil {
		t.Fatalf("connect after the exit is known: %v", err)
	}
	if old.Incarnation() <= newer.Incarnation() {
		t.Errorf("the incarnation is %d, after %d", old.Incarnation(), newer.Incarnation())
	}
}

func testSupersede(t *testing.T, b *fixture) {
	from, to := b.pair()
	seen := b.record(from)
	to.Supersede(from.ID(), from.Incarnation(), 0)
	if !to.Connected(from.ID()) {
		t.Fatal("Supersede with the current incarnation closed the connection")
	}
	outlastHello()
	to.Supersede(from.ID(), from.Incarnation()+1, 0)
	b.eventually("the old connection is closed", func() bool {
		return seen.has(transport.Disconnected, to.ID(), link.CodeSupplanted) && !to.Connected(from.ID())
	})
	b.wantCode("connect in a superseded incarnation", b.dial(from, to), link.CodeSupplanted)
	if err := to.Connect(b.ctx(), from.Addr()); err == nil {
		t.Error("connected to a superseded incarnation")
	}
}

func withClock(ahead time.Duration) func(*transport.Config) {
	return func(c *transport.Config) { c.Clock = func() time.Time { return time.Now().Add(ahead) } }
}

// A clock that was wrong during an earlier run does not lock a node out. The node exceeds the earlier incarnation as
// soon as a peer reports it, regardless of which side dials.
func testClockWasAhead(t *testing.T, b *fixture) {
	for _, dials := range []bool{true, false} {
		h := b.host()
		key := b.newKey()
		former := b.host(withKey(key), withClock(10*365*24*time.Hour))
		b.connect(former, h)
		former.Kill()
		b.eventually("the earlier incarnation is disconnected", func() bool { return !h.Connected(former.ID()) })
		advanceIncarnation()
		next := b.host(withKey(key))
		seen := b.record(next)
		if next.Incarnation() >= former.Incarnation() {
			t.Fatalf("the next incarnation is %d, want less than %d from the clock that was ahead", next.Incarnation(), former.Incarnation())
		}
		if dials {
			if err := b.dial(next, h); err != nil {
				t.Fatalf("connect after the clock was corrected: %v", err)
			}
		} else {
			b.eventually("connected from the other side", func() bool { return h.Connect(b.ctx(), next.Addr()) == nil })
		}
		b.eventually("the raise is reported", func() bool { return seen.has(transport.IncarnationRaised, next.ID(), 0) })
		if next.Incarnation() <= former.Incarnation() {
			t.Errorf("the incarnation is %d, want more than the earlier incarnation %d", next.Incarnation(), former.Incarnation())
		}
		if seen.has(transport.DuplicateIdentity, next.ID(), 0) {
			t.Error("the earlier incarnation was reported as a duplicate")
		}
	}
}

// After Forget, a peer may reconnect with any incarnation.
func testForget(t *testing.T, b *fixture) {
	h := b.host()
	key := b.newKey()
	former := b.host(withKey(key), withClock(time.Hour))
	b.connect(former, h)
	former.Kill()
	b.eventually("the earlier incarnation is disconnected", func() bool { return !h.Connected(former.ID()) })
	h.Forget(former.ID())
	advanceIncarnation()
	next := b.host(withKey(key))
	before := next.Incarnation()
	b.connect(next, h)
	if next.Incarnation() != before {
		t.Error("the earlier incarnation was not forgotten")
	}
}

func testEvents(t *testing.T, b *fixture) {
	h, other := b.host(), b.host()
	seen := b.record(h)
	const rounds = 5
	count := func() int { return len(seen.all()) }
	for i := range rounds {
		b.connect(other, h)
		b.eventually("Connected is reported", func() bool { return count() > 2*i })
		other.Disconnect(h.ID(), link.CodeSuccess)
		b.eventually("Disconnected is reported", func() bool { return count() > 2*i+1 })
	}
	for i, e := range seen.all() {
		want := transport.Event{Kind: transport.Connected, Peer: other.ID(), Incarnation: other.Incarnation()}
		if i%2 == 1 {
			want = transport.Event{Kind: transport.Disconnected, Peer: other.ID(), Code: link.CodeSuccess, Incarnation: e.Incarnation}
		}
		if e != want {
			t.Errorf("event %d is %+v, want %+v", i, e, want)
		}
	}
}

func testWatchCancel(t *testing.T, b *fixture) {
	h, other := b.host(), b.host()
	var mu sync.Mutex
	calls, canceled := 0, false
	cancel := h.Watch(func(transport.Event) {
		mu.Lock()
		defer mu.Unlock()
		calls++
		if canceled {
			t.Error("called after cancel")
		}
	})
	still := b.record(h)
	b.connect(other, h)
	b.eventually("both watchers are called", func() bool {
		mu.Lock()
		defer mu.Unlock()
		return calls == 1 && len(still.all()) == 1
	})
	cancel()
	mu.Lock()
	canceled = true
	mu.Unlock()
	cancel() // a second cancel does nothing
	other.Disconnect(h.ID(), link.CodeSuccess)
	b.eventually("the other watcher is called again", func() bool { return len(still.all()) == 2 })
}

func testRTT(t *testing.T, b *fixture) {
	from, to := b.pair()
	for _, d := range [][2]transport.Host{{from, to}, {to, from}} {
		b.eventually("a round-trip time is measured", func() bool {
			_, ok := d[0].RTT(d[1].ID())
			return ok
		})
		if rtt, _ := d[0].RTT(d[1].ID()); rtt <= 0 || rtt > waitTimeout {
			t.Errorf("round-trip time is %v", rtt)
		}
	}
	if rtt, ok := from.RTT(id.PeerIDOf(b.newKey())); ok {
		t.Errorf("a peer that is not connected has the round-trip time %v", rtt)
	}
}
