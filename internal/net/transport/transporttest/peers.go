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
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/net/transport"
)

func testIdentity(t *testing.T, f *fixture) {
	key := f.newKey()
	before := time.Now().UnixMilli()
	h := f.host(withKey(key))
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

func testConnect(t *testing.T, f *fixture) {
	from, to := f.host(), f.host()
	if from.Connected(to.ID()) || len(from.Peers()) != 0 {
		t.Fatal("connected before Connect")
	}
	f.connect(from, to)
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
	if err := from.Connect(f.ctx(), id.PeerAddr{ID: to.ID()}); err != nil {
		t.Errorf("connect again: %v", err)
	}
}

func testConnectConcurrently(t *testing.T, f *fixture) {
	x, y := f.host(), f.host()
	handleEcho(x, "echo")
	handleEcho(y, "echo")
	var wg sync.WaitGroup
	for range 8 {
		for _, d := range [][2]transport.Host{{x, y}, {y, x}} {
			wg.Go(func() {
				if err := f.dial(d[0], d[1]); err != nil {
					t.Errorf("connect: %v", err)
				} else if err := echo(f.ctx(), d[0], d[1], "echo", "hello"); err != nil {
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

func testConnectErrors(t *testing.T, f *fixture) {
	h, other := f.host(), f.host()
	if err := h.Connect(f.ctx(), h.Addr()); !errors.Is(err, transport.ErrSelf) {
		t.Errorf("connect to self: got %v, want ErrSelf", err)
	}
	if err := h.Connect(f.ctx(), id.PeerAddr{ID: other.ID()}); !errors.Is(err, transport.ErrNoAddress) {
		t.Errorf("connect without address: got %v, want ErrNoAddress", err)
	}
	if _, err := h.Open(f.ctx(), other.ID(), "p"); !errors.Is(err, transport.ErrNoAddress) {
		t.Errorf("open without address: got %v, want ErrNoAddress", err)
	}
	gone := f.host()
	addr := gone.Addr()
	gone.Close()
	if err := h.Connect(f.ctx(), addr); !errors.Is(err, transport.ErrUnreachable) {
		t.Errorf("connect to a closed host: got %v, want ErrUnreachable", err)
	}
	// A different peer listens at the address.
	outsider := id.PeerAddr{ID: id.PeerIDOf(f.newKey()), Addrs: other.Addr().Addrs}
	if err := h.Connect(f.ctx(), outsider); !errors.Is(err, transport.ErrUnreachable) {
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
func testIdentify(t *testing.T, f *fixture) {
	h, other := f.host(), f.host()
	foreign := f.host(func(c *transport.Config) { c.Network = id.Random() })
	seen := f.record(other)
	for _, target := range []transport.Host{other, foreign, h} {
		for _, a := range target.Addr().Addrs {
			sites, err := h.Resolve(f.ctx(), a)
			if err != nil || len(sites) != 1 {
				t.Fatalf("%s resolves to %v, %v", a, sites, err)
			}
			if p, err := h.Identify(f.ctx(), sites[0]); err != nil || p != target.ID() {
				t.Errorf("Identify(%s) = %s, %v; want %s", a, p.Short(), err, target.ID().Short())
			}
		}
	}
	if len(h.Peers()) != 0 || seen.has(transport.Connected, h.ID(), 0) {
		t.Error("Identify left a connection open")
	}
	for _, bad := range []string{"", "/nonsense", "10.0.0.256:1"} {
		if sites, err := h.Resolve(f.ctx(), bad); err == nil {
			t.Errorf("%q resolves to %v", bad, sites)
		}
	}
	gone := other.Addr().Addrs
	other.Close()
	if p, err := h.Identify(f.ctx(), gone); !errors.Is(err, transport.ErrUnreachable) {
		t.Errorf("Identify at the address of a closed host = %s, %v; want ErrUnreachable", p.Short(), err)
	}
	h.Close()
	if _, err := h.Identify(f.ctx(), gone); !errors.Is(err, transport.ErrClosed) {
		t.Errorf("on a closed host: %v, want ErrClosed", err)
	}
}

func testForeignNetwork(t *testing.T, f *fixture) {
	h := f.host()
	foreign := f.host(func(c *transport.Config) { c.Network = id.Random() })
	handleEcho(h, "echo")
	for _, d := range [][2]transport.Host{{foreign, h}, {h, foreign}} {
		seen := f.wantRejected("connect to another network", d[0], d[1], link.CodeDifferentNetwork)
		if seen[0].has(transport.Connected, d[1].ID(), 0) || seen[1].has(transport.Connected, d[0].ID(), 0) {
			t.Error("a host of another network was reported as connected")
		}
	}
	member := f.host()
	f.connect(member, h)
	f.echo(member, h, "echo", "honest peers are not affected")
}

// Hosts without a common version reject each other, and both report the two ranges. Hosts with a common version
// connect.
func testOtherVersions(t *testing.T, f *fixture) {
	withVersions := func(oldest, latest uint8) transport.Host {
		return f.host(func(c *transport.Config) { c.Versions = transport.Versions{Min: oldest, Max: latest} })
	}
	h, newer, old := withVersions(2, 4), withVersions(5, 6), withVersions(1, 1)
	for _, other := range []transport.Host{newer, old} {
		for _, d := range [][2]transport.Host{{other, h}, {h, other}} {
			seen := [2]*recorder{f.record(d[0]), f.record(d[1])}
			reports := func(i int) bool {
				return slices.ContainsFunc(seen[i].all(), func(e transport.Event) bool {
					return e.Kind == transport.Rejected && e.Peer == d[1-i].ID() && strings.Contains(e.Detail, "versions 2 to 4") &&
						(strings.Contains(e.Detail, "versions 5 to 6") || strings.Contains(e.Detail, "version 1"))
				})
			}
			// A dialer that is too slow to read the hello before the acceptor closes the connection receives only the
			// code. Its next attempt receives the versions.
			for attempt := 1; ; attempt++ {
				err := f.dial(d[0], d[1])
				f.wantCode("connect without a common version", err, link.CodeIncompatibleVersion)
				if err == nil || strings.Contains(err.Error(), "versions 2 to 4") || attempt == 5 {
					break
				}
			}
			f.eventually("the dialer reports the versions", func() bool { return reports(0) })
			f.eventually("the acceptor reports the versions", func() bool { return reports(1) })
		}
	}
	f.connect(withVersions(1, 2), h)
	later := withVersions(4, 9)
	f.connect(later, h)
	s, remote := f.ends(later, h, "versions")
	if got, want := [2]transport.Versions{s.PeerVersions(), remote.PeerVersions()}, [2]transport.Versions{{Min: 2, Max: 4}, {Min: 4, Max: 9}}; got != want {
		t.Errorf("the two sides of the stream report the peer versions %v, want %v", got, want)
	}
}

func testWrongSecret(t *testing.T, f *fixture) {
	h := f.host(withSecret("open sesame"))
	for _, secret := range []string{"wrong", ""} {
		outsider := f.host(withSecret(secret))
		for _, d := range [][2]transport.Host{{outsider, h}, {h, outsider}} {
			f.wantRejected("connect with secret "+secret, d[0], d[1], link.CodeBadProof)
		}
	}
	member := f.host(withSecret("open sesame"))
	handleEcho(h, "echo")
	f.connect(member, h)
	f.echo(member, h, "echo", "honest peers are not affected")
}

func testRightSecret(_ *testing.T, f *fixture) {
	x, y := f.host(withSecret("open sesame")), f.host(withSecret("open sesame"))
	handleEcho(y, "echo")
	f.connect(x, y)
	f.echo(x, y, "echo", "hello")
}

// During a secret rotation, hosts with any secret in common connect, regardless of which side dials.
func testFormerSecret(t *testing.T, f *fixture) {
	hosts := func(secret string, former ...string) [2]transport.Host {
		change := func(c *transport.Config) { c.Secret, c.FormerSecrets = secret, former }
		return [2]transport.Host{f.host(change), f.host(change)}
	}
	before, during, after, open := hosts("old"), hosts("new", "older", "old"), hosts("new"), hosts("")
	handleEcho(before[0], "echo")
	f.connect(before[0], during[0])
	f.connect(during[0], after[0])
	f.connect(after[1], during[1])
	f.connect(during[1], before[1])
	f.connect(during[0], during[1])
	f.echo(during[0], before[0], "echo", "hello")
	for _, d := range [][2]transport.Host{{before[0], after[0]}, {after[0], before[0]}, {during[0], open[0]}, {open[0], during[0]}} {
		f.wantCode("connect without a common secret", f.dial(d[0], d[1]), link.CodeBadProof)
	}
}

// A host with an optional secret connects to hosts with that secret and to hosts without a secret, regardless of which
// side dials.
func testOptionalSecret(_ *testing.T, f *fixture) {
	optional := func(c *transport.Config) { c.Secret, c.FormerSecrets = "new", []string{transport.NoSecret} }
	during := f.host(optional)
	for _, other := range []func(*transport.Config){withSecret(""), withSecret("new"), optional} {
		f.connect(during, f.host(other))
		f.connect(f.host(other), during)
	}
	outsider := f.host(withSecret("another"))
	f.wantCode("dial a host with another secret", f.dial(during, outsider), link.CodeBadProof)
	f.wantCode("dial from a host with another secret", f.dial(outsider, during), link.CodeBadProof)
}

func testDisconnect(t *testing.T, f *fixture) {
	from, to := f.pair()
	s, remote := f.ends(from, to, "silent")
	seenFrom, seenTo := f.record(from), f.record(to)
	from.Disconnect(to.ID(), link.CodeProtocolViolation)
	f.eventually("both sides report the code", func() bool {
		return seenFrom.has(transport.Disconnected, to.ID(), link.CodeProtocolViolation) &&
			seenTo.has(transport.Disconnected, from.ID(), link.CodeProtocolViolation)
	})
	for _, s := range []transport.Stream{s, remote} {
		f.wantBroken("a stream of a closed connection", s)
	}
	if from.Connected(to.ID()) || to.Connected(from.ID()) {
		t.Error("still connected")
	}
	f.connect(from, to)
}

// ReportExit affects only the given incarnation.
func testReportExit(t *testing.T, f *fixture) {
	from, to := f.pair()
	s, _ := f.ends(from, to, "silent")
	if s.Incarnation() != to.Incarnation() {
		t.Errorf("the stream is of incarnation %v, the peer has %v", s.Incarnation(), to.Incarnation())
	}
	seen := f.record(from)
	from.ReportExit(to.ID(), to.Incarnation()-1)
	f.awaitEvent("the exit of an earlier incarnation is reported", seen, transport.PeerExited, to.ID(), 0)
	if _, err := s.Write([]byte("x")); err != nil || !from.Connected(to.ID()) {
		t.Errorf("the current incarnation was disconnected: %v", err)
	}
	if s.Transport() == "tcp" {
		return
	}
	from.ReportExit(to.ID(), to.Incarnation())
	f.awaitEvent("the connection is closed", seen, transport.Disconnected, to.ID(), link.CodeProcessEnded)
	s.SetReadDeadline(time.Now().Add(waitTimeout))
	_, err := io.Copy(io.Discard, s)
	f.wantCode("read on a stream of the peer", err, link.CodeProcessEnded)
}

func testBan(t *testing.T, f *fixture) {
	h, bad := f.host(), f.host()
	f.connect(bad, h)
	seen := f.record(bad)
	const ban = time.Second
	start := time.Now()
	h.Ban(bad.ID(), ban)
	f.awaitEvent("the banned peer learns why it was disconnected", seen, transport.Disconnected, h.ID(), link.CodeBanned)
	if err := h.Connect(f.ctx(), bad.Addr()); time.Since(start) < ban {
		f.wantCode("connect to a banned peer", err, link.CodeBanned)
	}
	if err := bad.Connect(f.ctx(), h.Addr()); time.Since(start) < ban {
		f.wantCode("connect of a banned peer", err, link.CodeBanned)
	}
	f.eventually("the peer is accepted after the ban", func() bool { return bad.Connect(f.ctx(), h.Addr()) == nil })
	if took := time.Since(start); took < ban {
		t.Errorf("accepted after %v, banned for %v", took, ban)
	}
}

// advanceIncarnation waits so that the next host starts with a higher incarnation.
func advanceIncarnation() { time.Sleep(3 * time.Millisecond) }

// outlastHello lets the hosts run for longer than a hello takes. A host that has just started cannot distinguish a
// duplicate from its own earlier run, and would exceed it.
func outlastHello() { time.Sleep(500 * time.Millisecond) }

func testNewerIncarnation(t *testing.T, f *fixture) {
	h := f.host()
	handleEcho(h, "echo")
	key := f.newKey()
	old := f.host(withKey(key))
	f.connect(old, h)
	seenByH, seenByOld := f.record(h), f.record(old)
	advanceIncarnation()
	newer := f.host(withKey(key))
	if newer.Incarnation() <= old.Incarnation() {
		t.Fatalf("incarnations do not increase: %d after %d", newer.Incarnation(), old.Incarnation())
	}
	if err := f.dial(newer, h); err != nil {
		t.Fatalf("connect in a new incarnation: %v", err)
	}
	f.awaitEvent("the old incarnation is disconnected", seenByOld, transport.Disconnected, h.ID(), link.CodeSupplanted)
	f.awaitEvent("the old incarnation detects the duplicate", seenByOld, transport.DuplicateIdentity, old.ID(), 0)
	f.eventually("the new incarnation is reported", func() bool {
		return slices.ContainsFunc(seenByH.all(), func(e transport.Event) bool {
			return e.Kind == transport.Connected && e.Incarnation == newer.Incarnation()
		})
	})
	f.echo(newer, h, "echo", "hello")
}

func testOlderIncarnation(t *testing.T, f *fixture) {
	h := f.host()
	key := f.newKey()
	old := f.host(withKey(key))
	outlastHello()
	newer := f.host(withKey(key))
	f.connect(newer, h)
	seen, seenByH := f.record(old), f.record(h)
	f.wantCode("connect in an old incarnation", f.dial(old, h), link.CodeSupplanted)
	f.awaitEvent("the old incarnation detects the duplicate", seen, transport.DuplicateIdentity, old.ID(), 0)
	if seenByH.has(transport.Disconnected, newer.ID(), 0) || !h.Connected(newer.ID()) {
		t.Error("an old incarnation disturbed the new one")
	}
}

// A lower incarnation that is still running takes over once the higher incarnation is known to have exited.
func testNewerIncarnationExited(t *testing.T, f *fixture) {
	h := f.host()
	key := f.newKey()
	old := f.host(withKey(key))
	outlastHello()
	newer := f.host(withKey(key))
	f.connect(newer, h)
	newer.Kill()
	f.eventually("the newer incarnation is disconnected", func() bool { return !h.Connected(newer.ID()) })
	f.wantCode("connect before the exit is known", f.dial(old, h), link.CodeSupplanted)
	h.Supersede(newer.ID(), newer.Incarnation(), transport.SilentForever)
	if err := f.dial(old, h); err != nil {
		t.Fatalf("connect after the exit is known: %v", err)
	}
	if old.Incarnation() <= newer.Incarnation() {
		t.Errorf("the incarnation is %d, after %d", old.Incarnation(), newer.Incarnation())
	}
}

func testSupersede(t *testing.T, f *fixture) {
	from, to := f.pair()
	seen := f.record(from)
	to.Supersede(from.ID(), from.Incarnation(), 0)
	if !to.Connected(from.ID()) {
		t.Fatal("Supersede with the current incarnation closed the connection")
	}
	outlastHello()
	to.Supersede(from.ID(), from.Incarnation()+1, 0)
	f.eventually("the old connection is closed", func() bool {
		return seen.has(transport.Disconnected, to.ID(), link.CodeSupplanted) && !to.Connected(from.ID())
	})
	f.wantCode("connect in a superseded incarnation", f.dial(from, to), link.CodeSupplanted)
	if err := to.Connect(f.ctx(), from.Addr()); err == nil {
		t.Error("connected to a superseded incarnation")
	}
}

func withClock(ahead time.Duration) func(*transport.Config) {
	return func(c *transport.Config) { c.Clock = func() time.Time { return time.Now().Add(ahead) } }
}

// A clock that was wrong during an earlier run does not lock a node out. The node exceeds the earlier incarnation as
// soon as a peer reports it, regardless of which side dials.
func testClockWasAhead(t *testing.T, f *fixture) {
	for _, dials := range []bool{true, false} {
		h := f.host()
		key := f.newKey()
		former := f.host(withKey(key), withClock(10*365*24*time.Hour))
		f.connect(former, h)
		former.Kill()
		f.eventually("the earlier incarnation is disconnected", func() bool { return !h.Connected(former.ID()) })
		advanceIncarnation()
		next := f.host(withKey(key))
		seen := f.record(next)
		if next.Incarnation() >= former.Incarnation() {
			t.Fatalf("the next incarnation is %d, want less than %d from the clock that was ahead", next.Incarnation(), former.Incarnation())
		}
		if dials {
			if err := f.dial(next, h); err != nil {
				t.Fatalf("connect after the clock was corrected: %v", err)
			}
		} else {
			f.eventually("connected from the other side", func() bool { return h.Connect(f.ctx(), next.Addr()) == nil })
		}
		f.awaitEvent("the raise is reported", seen, transport.IncarnationRaised, next.ID(), 0)
		if next.Incarnation() <= former.Incarnation() {
			t.Errorf("the incarnation is %d, want more than the earlier incarnation %d", next.Incarnation(), former.Incarnation())
		}
		if seen.has(transport.DuplicateIdentity, next.ID(), 0) {
			t.Error("the earlier incarnation was reported as a duplicate")
		}
	}
}

// After Forget, a peer may reconnect with any incarnation.
func testForget(t *testing.T, f *fixture) {
	h := f.host()
	key := f.newKey()
	former := f.host(withKey(key), withClock(time.Hour))
	f.connect(former, h)
	former.Kill()
	f.eventually("the earlier incarnation is disconnected", func() bool { return !h.Connected(former.ID()) })
	h.Forget(former.ID())
	advanceIncarnation()
	next := f.host(withKey(key))
	before := next.Incarnation()
	f.connect(next, h)
	if next.Incarnation() != before {
		t.Error("the earlier incarnation was not forgotten")
	}
}

func testEvents(t *testing.T, f *fixture) {
	h, other := f.host(), f.host()
	seen := f.record(h)
	const rounds = 5
	count := func() int { return len(seen.all()) }
	for i := range rounds {
		f.connect(other, h)
		f.eventually("Connected is reported", func() bool { return count() > 2*i })
		other.Disconnect(h.ID(), link.CodeSuccess)
		f.eventually("Disconnected is reported", func() bool { return count() > 2*i+1 })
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

func testWatchCancel(t *testing.T, f *fixture) {
	h, other := f.host(), f.host()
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
	still := f.record(h)
	f.connect(other, h)
	f.eventually("both watchers are called", func() bool {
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
	f.eventually("the other watcher is called again", func() bool { return len(still.all()) == 2 })
}

func testRTT(t *testing.T, f *fixture) {
	from, to := f.pair()
	for _, d := range [][2]transport.Host{{from, to}, {to, from}} {
		f.eventually("a round-trip time is measured", func() bool {
			_, ok := d[0].RTT(d[1].ID())
			return ok
		})
		if rtt, _ := d[0].RTT(d[1].ID()); rtt <= 0 || rtt > waitTimeout {
			t.Errorf("round-trip time is %v", rtt)
		}
	}
	if rtt, ok := from.RTT(id.PeerIDOf(f.newKey())); ok {
		t.Errorf("a peer that is not connected has the round-trip time %v", rtt)
	}
}
