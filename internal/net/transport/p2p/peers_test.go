package p2p

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/net/transport"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

func TestMergeAddrs(t *testing.T) {
	t.Parallel()
	var many []string
	for i := range maxAddrs {
		many = append(many, fmt.Sprint("/", i))
	}
	for _, c := range []struct {
		known, more, want []string
		worked            string
	}{
		{nil, []string{"/a"}, []string{"/a"}, ""},
		{[]string{"/a", "/b"}, []string{"/c"}, []string{"/a", "/b", "/c"}, "/a"},
		{[]string{"/a", "/b"}, []string{"/a"}, []string{"/b", "/a"}, ""},
		{[]string{"/a"}, []string{"/b", "/b"}, []string{"/a", "/b"}, ""},
		{many, []string{"/x", "/y"}, append(slices.Clone(many[2:]), "/x", "/y"), ""},
		{many, []string{"/x", "/y"}, append(slices.Clone(many[2:]), "/x", "/y"), "/y"},
		{many, []string{"/x", "/y"}, append(append([]string{"/0"}, many[3:]...), "/x", "/y"), "/0"},
		{[]string{"/old"}, many, many, "/gone"},
		{[]string{"/old"}, many, append([]string{"/old"}, many[1:]...), "/old"},
	} {
		before := slices.Clone(c.known)
		if got := mergeAddrs(c.known, c.more, c.worked); !slices.Equal(got, c.want) {
			t.Errorf("%v and %v: got %v, want %v", c.known, c.more, got, c.want)
		}
		if !slices.Equal(c.known, before) {
			t.Errorf("%v was changed to %v", before, c.known)
		}
	}
}

// usableCount returns the number of usable connections that h has to a peer.
func usableCount(h *host, to id.PeerID) int {
	h.mu.Lock()
	defer h.mu.Unlock()
	if st := h.peers[to]; st != nil {
		return len(st.usable)
	}
	return 0
}

// Two hosts that dial each other simultaneously converge on the same single connection, without a stream error or a
// disconnect event.
func TestSimultaneousDials(t *testing.T) {
	tier.Need(t, tier.CI, "it waits for many seconds")
	overBothTransports(t, func(t *testing.T, listen string) {
		network := id.Random()
		type pair struct {
			hosts [2]*host
			seen  [2]*eventLog
		}
		var pairs []pair
		var wg sync.WaitGroup
		for range 10 {
			x, y := openHost(t, network, listen), openHost(t, network, listen)
			pairs = append(pairs, pair{[2]*host{x, y}, [2]*eventLog{watch(t, x), watch(t, y)}})
			for _, d := range [][2]*host{{x, y}, {y, x}} {
				d[0].Learn(d[1].Addr())
				wg.Go(func() {
					for i := range 10 {
						if err := echo(context.Background(), d[0], d[1].ID(), "hello"); err != nil {
							t.Errorf("exchange %d: %v", i, err)
							return
						}
					}
				})
			}
		}
		wg.Wait()
		twice := 0
		for _, p := range pairs {
			if usableCount(p.hosts[0], p.hosts[1].ID()) > 1 {
				twice++
			}
		}
		t.Logf("%d of %d pairs were connected twice", twice, len(pairs))
		// If the sides chose different connections, both would be closed by now.
		time.Sleep(2*duplicateGrace + 500*time.Millisecond)
		for _, p := range pairs {
			x, y := p.hosts[0], p.hosts[1]
			for start := time.Now(); ; time.Sleep(10 * time.Millisecond) {
				local, remote := usableCount(x, y.ID()), usableCount(y, x.ID())
				if local == 1 && remote == 1 {
					break
				}
				if time.Since(start) > testTimeout {
					t.Fatalf("the sides list %d and %d connections, want one; they saw %v and %v", local, remote, p.seen[0].all(), p.seen[1].all())
				}
			}
			for i, other := range []*host{y, x} {
				if e, ok := p.seen[i].find(transport.Disconnected, other.ID(), 0); ok {
					t.Errorf("a side was disconnected: %v", e.Code)
				}
			}
		}
	})
}

// Resolving duplicate connections does not close a stream, even if nothing has been written to it.
func TestDuplicateConnectionKeepsUnwrittenStream(t *testing.T) {
	tier.Need(t, tier.CI, "it waits for many seconds")
	overBothTransports(t, func(t *testing.T, listen string) {
		network := id.Random()
		type opened struct {
			stream transport.Stream
			from   *host
		}
		var mu sync.Mutex
		var all []opened
		var wg sync.WaitGroup
		for range 10 {
			x, y := openHost(t, network, listen), openHost(t, network, listen)
			for _, d := range [][2]*host{{x, y}, {y, x}} {
				d[0].Learn(d[1].Addr())
				wg.Go(func() {
					// A dial can time out on a loaded system.
					if s, err := d[0].Open(t.Context(), d[1].ID(), "echo"); err == nil {
						mu.Lock()
						defer mu.Unlock()
						all = append(all, opened{s, d[0]})
					}
				})
			}
		}
		wg.Wait()
		// Without a duplicate connection, the header is not sent early, and the stream may time out after five seconds.
		all = slices.DeleteFunc(all, func(o opened) bool { return usableCount(o.from, o.stream.Peer()) < 2 })
		t.Logf("%d streams have a duplicate connection", len(all))
		time.Sleep(2*duplicateGrace + 500*time.Millisecond)
		for _, o := range all {
			o.stream.SetReadDeadline(time.Now().Add(testTimeout))
			_, err := o.stream.Write([]byte("x"))
			if err == nil {
				_, err = o.stream.Read(make([]byte, 1))
			}
			if link.CodeOf(err) == link.CodeUnneeded {
				t.Errorf("a stream was lost with its connection: %v", err)
			}
			o.stream.Close()
		}
		for _, o := range all {
			eventually(t, "one connection is left", func() bool { return usableCount(o.from, o.stream.Peer()) < 2 })
		}
	})
}

// Among duplicate connections, both sides use the latest connection that the smaller peer ID dialed.
func TestBestConnection(t *testing.T) {
	t.Parallel()
	h := &host{self: id.PeerID{5}}
	small, large := id.PeerID{1}, id.PeerID{9}
	for _, c := range []struct {
		name  string
		peer  id.PeerID
		conns []conn
		want  int
	}{
		{"single connection", small, []conn{{dialed: true, dialSeq: 1}}, 0},
		{"the peer is smaller", small, []conn{{dialed: true, dialSeq: 9}, {dialed: false, dialSeq: 1}}, 1},
		{"this side is smaller", large, []conn{{dialed: true, dialSeq: 1}, {dialed: false, dialSeq: 9}}, 0},
		{"the latest", small, []conn{{dialSeq: 1}, {dialSeq: 3}, {dialSeq: 2}}, 1},
		{"the latest that the smaller side dialed", large,
			[]conn{{dialed: true, dialSeq: 1}, {dialed: true, dialSeq: 2}, {dialed: false, dialSeq: 3}}, 1},
		{"the latest, if the smaller side dialed none", large, []conn{{dialSeq: 1}, {dialSeq: 2}}, 1},
	} {
		var st peerState
		for i := range c.conns {
			c.conns[i].host, c.conns[i].peer = h, c.peer
			st.usable = append(st.usable, &c.conns[i])
		}
		if got := slices.Index(st.usable, st.best()); got != c.want {
			t.Errorf("%s: connection %d, want %d", c.name, got, c.want)
		}
	}
	if new(peerState).best() != nil {
		t.Error("best returned a connection for a peer without any")
	}
}

// Above the idle limit, the connections that have been idle longest are closed. Active and protected connections stay
// open.
func TestIdleConnectionsAreClosed(t *testing.T) {
	t.Parallel()
	network := id.Random()
	h := openTuned(t, tuning{interval: 20 * time.Millisecond, maxIdle: 2, idleTimeout: time.Second}, network, overTCP)
	running := make(chan struct{}, 1)
	h.Handle("wait", func(s transport.Stream) {
		defer s.Close()
		running <- struct{}{}
		s.Read(make([]byte, 1))
	})
	var peers []*host
	for range 6 {
		peers = append(peers, openHost(t, network, overTCP))
	}
	inUse, protected := peers[0], peers[1]
	h.Protect(protected.ID(), "test")
	connect(t, inUse, h)
	s, err := inUse.Open(t.Context(), h.ID(), "wait")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := s.Write(nil); err != nil { // This sends the header. The handler then blocks.
		t.Fatal(err)
	}
	<-running
	for _, p := range peers[1:] {
		connectTo(t, p, h.Addr()) // If this is slow, some connections are closed before all are open.
	}
	var seen []*eventLog
	for _, p := range peers {
		seen = append(seen, watch(t, p))
	}
	eventually(t, "all but two idle connections are closed", func() bool { return len(h.Peers()) == 4 })
	time.Sleep(200 * time.Millisecond) // Any excess closes would have happened by now.
	eventually(t, "four peers are left", func() bool { return len(h.Peers()) == 4 })
	for name, p := range map[string]*host{"in use": inUse, "protected": protected} {
		if !h.Connected(p.ID()) {
			t.Errorf("the connection that is %s was closed", name)
		}
	}
	for i, w := range seen {
		if e, ok := w.find(transport.Disconnected, h.ID(), 0); ok && e.Code != link.CodeUnneeded {
			t.Errorf("peer %d received %v", i, e.Code)
		}
	}
	h.Unprotect(protected.ID(), "test")
	eventually(t, "one more is closed", func() bool { return len(h.Peers()) == 3 })
	if !h.Connected(inUse.ID()) {
		t.Error("the connection that is in use was closed")
	}
}

// The peer table is bounded, and keeps connected and protected peers.
func TestPeerTableIsBounded(t *testing.T) {
	t.Parallel()
	network := id.Random()
	h, member := openHost(t, network, overTCP), openHost(t, network, overTCP)
	connect(t, member, h)
	kept := id.Of("protected")
	h.Protect(id.PeerID(kept), "test")
	for range maxPeers + 1000 {
		h.Learn(id.PeerAddr{ID: id.PeerID(id.Random()), Addrs: []string{"/ip4/127.0.0.1/tcp/1"}})
	}
	h.mu.Lock()
	n, protected := len(h.peers), h.peers[id.PeerID(kept)] != nil
	h.mu.Unlock()
	if n > maxPeers || n < maxPeers/2 {
		t.Errorf("%d peers are remembered, want at most %d", n, maxPeers)
	}
	if !protected || !h.Connected(member.ID()) {
		t.Error("a protected or connected peer was forgotten")
	}
}

// The ban table is bounded, and evicts the ban that expires first.
func TestBansAreBounded(t *testing.T) {
	t.Parallel()
	h := openHost(t, id.Random(), overTCP)
	now := time.Now()
	first, last := id.PeerID(id.Random()), id.PeerID(id.Random())
	h.mu.Lock()
	defer h.mu.Unlock()
	h.banLocked(first, now.Add(time.Hour))
	for range maxBans - 1 {
		h.banLocked(id.PeerID(id.Random()), now.Add(2*time.Hour))
	}
	h.banLocked(first, now.Add(time.Hour)) // Renewing a ban needs no new entry.
	if len(h.bans) != maxBans || !h.bannedLocked(first) {
		t.Fatalf("%d bans, want %d, the first among them", len(h.bans), maxBans)
	}
	h.banLocked(last, now.Add(2*time.Hour))
	if len(h.bans) != maxBans || h.bannedLocked(first) || !h.bannedLocked(last) {
		t.Errorf("%d bans, want %d, the last and not the first among them", len(h.bans), maxBans)
	}
}

// Rejected peers leave no state in the host or in libp2p's peerstore.
func TestRejectedPeersLeaveNoState(t *testing.T) {
	t.Parallel()
	v := newVictim(t, overTCP, "")
	for range 10 {
		foreign := openHost(t, id.Random(), overTCP)
		eventually(t, "the peer is rejected", func() bool {
			err := foreign.Connect(t.Context(), v.Addr())
			if link.CodeOf(err) != link.CodeDifferentNetwork && !isTransient(err) {
				t.Fatalf("got %v", err)
			}
			return !isTransient(err)
		})
		foreign.Close()
	}
	eventually(t, "only members remain in the tables", func() bool {
		v.mu.Lock()
		conns, peers := len(v.conns), len(v.peers)
		v.mu.Unlock()
		return conns == 1 && peers <= 2 && len(v.stack.swarm.Peerstore().PeersWithKeys()) <= 3
	})
}

// A slow watcher does not make the event queue grow without bound.
func TestEventsAreBounded(t *testing.T) {
	t.Parallel()
	h := openHost(t, id.Random(), overTCP)
	block := make(chan struct{})
	var calls atomic.Int32
	h.Watch(func(transport.Event) {
		<-block
		calls.Add(1)
	})
	h.mu.Lock()
	for range 3 * maxQueuedEvents {
		h.emitLocked(transport.Event{Kind: transport.Rejected})
	}
	h.emitLocked(transport.Event{Kind: transport.Connected})
	n := h.events.LenLocked()
	h.mu.Unlock()
	close(block)
	if n < maxQueuedEvents || n > maxQueuedEvents+1 {
		t.Errorf("%d events are queued, want %d plus the Connected event", n, maxQueuedEvents)
	}
	eventually(t, "all queued events are delivered", func() bool { return int(calls.Load()) >= n })
}

// The metrics have the documented names, and several hosts of one network can share a registerer.
func TestMetrics(t *testing.T) {
	t.Parallel()
	network, registry := id.Random(), prometheus.NewRegistry()
	with := func(c *transport.Config) { c.Metrics = registry }
	x, y := openHost(t, network, overTCP, with), openHost(t, network, overTCP, with)
	connect(t, x, y)
	if err := echo(t.Context(), x, y.ID(), "hello"); err != nil {
		t.Fatal(err)
	}
	foreign := openHost(t, id.Random(), overTCP, with)
	foreign.Connect(t.Context(), x.Addr())
	want := []string{
		"mosaik_network_connections", "mosaik_network_connections_closed_total", "mosaik_network_connections_opened_total",
		"mosaik_network_received_bytes_total", "mosaik_network_refused_total", "mosaik_network_relayed_bytes_total",
		"mosaik_network_relayed_connections", "mosaik_network_relayed_peers", "mosaik_network_relays", "mosaik_network_rtt_seconds",
		"mosaik_network_sent_bytes_total",
	}
	families, err := registry.Gather()
	for deadline := time.Now().Add(testTimeout); err == nil && len(families) < len(want) && time.Now().Before(deadline); {
		time.Sleep(time.Millisecond) // The rejection is counted shortly after Connect returns.
		families, err = registry.Gather()
	}
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, f := range families {
		got = append(got, f.GetName())
		for _, m := range f.GetMetric() {
			short := ""
			for _, l := range m.GetLabel() {
				if l.GetName() == "network" {
					short = l.GetValue()
				}
			}
			if short != network.Short() && short != foreign.cfg.Network.Short() {
				t.Errorf("%s has the label network=%q", f.GetName(), short)
			}
		}
	}
	if !slices.Equal(got, want) {
		t.Errorf("metrics are\n%s, want\n%s", strings.Join(got, " "), strings.Join(want, " "))
	}
}

func TestOpenErrors(t *testing.T) {
	t.Parallel()
	network := id.Random()
	x, y := openHost(t, network, overTCP), openHost(t, network, overTCP)
	connect(t, x, y)
	for _, bad := range []string{"", controlProtocol, strings.Repeat("x", maxProtocolLen+1)} {
		if _, err := x.Open(t.Context(), y.ID(), bad); err == nil {
			t.Errorf("a stream of protocol %q was opened", bad)
		}
	}
	if !x.Connected(y.ID()) {
		t.Error("a bad name closed the connection")
	}
	if err := echo(t.Context(), x, y.ID(), "hello"); err != nil {
		t.Error(err)
	}
}

// A stream beyond the per-peer limit is rejected with a reason over TCP, and blocks over QUIC. The connection stays
// open.
func TestTooManyStreams(t *testing.T) {
	tier.Need(t, tier.CI, "it waits for many seconds")
	overBothTransports(t, func(t *testing.T, listen string) {
		network := id.Random()
		x, y := openHost(t, network, listen), openHost(t, network, listen)
		connect(t, x, y)
		ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
		defer cancel()
		var streams []transport.Stream
		for range maxStreamsIn - 1 { // The control stream counts too.
			s, err := x.Open(ctx, y.ID(), "echo")
			if err != nil {
				t.Fatalf("stream %d: %v", len(streams), err)
			}
			s.SetReadDeadline(time.Now().Add(testTimeout))
			if _, err := s.Write([]byte("x")); err != nil {
				t.Fatalf("stream %d: %v", len(streams), err)
			}
			if _, err := s.Read(make([]byte, 1)); err != nil {
				t.Fatalf("stream %d: %v", len(streams), err)
			}
			streams = append(streams, s)
		}
		wait := testTimeout
		if listen == overQUIC {
			wait = time.Second // Open blocks until a stream is available.
		}
		short, cancelShort := context.WithTimeout(t.Context(), wait)
		defer cancelShort()
		s, err := x.Open(short, y.ID(), "echo")
		if err == nil {
			defer s.Close()
			s.Write([]byte("x"))
			s.SetReadDeadline(time.Now().Add(testTimeout))
			_, err = s.Read(make([]byte, 1))
		}
		if listen == overTCP && link.CodeOf(err) != link.CodeOverloaded || listen == overQUIC && !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("one stream too many: got %v", err)
		}
		for _, s := range streams {
			s.Close()
		}
		eventually(t, "there is room again", func() bool { return echo(t.Context(), x, y.ID(), "hello") == nil })
		if len(x.Peers()) != 1 {
			t.Error("the connection was lost")
		}
	})
}

// libp2p's error codes are converted to link codes.
func TestLibp2pErrorCodes(t *testing.T) {
	t.Parallel()
	for from, want := range map[error]link.Code{
		&network.ConnError{ErrorCode: network.ConnErrorCode(link.CodeBanned)}: link.CodeBanned,
		&network.ConnError{ErrorCode: network.ConnResourceLimitExceeded}:      link.CodeOverloaded,
		&network.ConnError{ErrorCode: network.ConnRateLimited}:                link.CodeOverloaded,
		&network.ConnError{ErrorCode: network.ConnProtocolViolation}:          link.CodeProtocolViolation,
		&network.ConnError{ErrorCode: network.ConnSupplanted}:                 link.CodeSupplanted,
		&network.ConnError{ErrorCode: network.ConnGarbageCollected}:           link.CodeUnneeded,
		&network.ConnError{ErrorCode: network.ConnShutdown}:                   link.CodeShutdown,
		&network.ConnError{ErrorCode: network.ConnGated}:                      link.CodeBanned,
		&network.StreamError{}: link.CodeUnexpectedClose,
		&network.StreamError{ErrorCode: network.StreamErrorCode(link.CodeStreamTooSlow)}: link.CodeStreamTooSlow,
		&network.StreamError{ErrorCode: network.StreamResourceLimitExceeded}:             link.CodeOverloaded,
		&network.StreamError{ErrorCode: network.StreamRateLimited}:                       link.CodeOverloaded,
		&network.StreamError{ErrorCode: network.StreamProtocolViolation}:                 link.CodeProtocolViolation,
		&network.StreamError{ErrorCode: network.StreamSupplanted}:                        link.CodeSupplanted,
		&network.StreamError{ErrorCode: network.StreamGarbageCollected}:                  link.CodeUnneeded,
		&network.StreamError{ErrorCode: network.StreamShutdown}:                          link.CodeShutdown,
		&network.StreamError{ErrorCode: network.StreamGated}:                             link.CodeBanned,
		&network.ConnError{}: link.CodeUnexpectedClose,
		io.EOF:               link.CodeUnexpectedClose,
	} {
		if got := link.CodeOf(closeError(fmt.Errorf("wrapped: %w", from))); got != want {
			t.Errorf("%v is %v, want %v", from, got, want)
		}
	}
}

// A dial reads the peerstore while another dial to the same peer replaces the addresses.
func TestDialAddrsAreNeverEmpty(t *testing.T) {
	t.Parallel()
	h, other := openHost(t, id.Of(t.Name()), "/ip4/127.0.0.1/tcp/0"), openHost(t, id.Of(t.Name()), "/ip4/127.0.0.1/tcp/0")
	p, _ := toLibp2pID(other.self)
	store, done := h.stack.swarm.Peerstore(), make(chan struct{})
	store.AddAddrs(p, parseDirectAddrs([]string{"/ip4/127.0.0.1/tcp/1"}), addrTTL)
	h.Learn(id.PeerAddr{ID: other.self, Addrs: []string{"/ip4/127.0.0.1/tcp/2"}})
	go func() {
		defer close(done)
		for range 10_000 {
			h.setDialAddrs(other.self)
		}
	}()
	for empty := false; ; empty = empty || len(store.Addrs(p)) == 0 {
		select {
		case <-done:
			if got := fmt.Sprint(store.Addrs(p)); empty || got != "[/ip4/127.0.0.1/tcp/2]" {
				t.Errorf("the addresses are %s; empty in between: %v", got, empty)
			}
			return
		default:
		}
	}
}
