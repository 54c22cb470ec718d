package dht

import (
	"fmt"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/rendezvous/dht/krpc"
	"github.com/mosaik-go/mosaik/internal/net/transport"
)

// Rendezvous targets must be the same in all releases.
func TestRendezvous(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ secret, target, slot string }{
		{"", "2a86a7311971074da3796fb7931412640e218dd1", "23afe5e2c25f44146031da2f69f67eeed4b1fa20"},
		{"secret", "ef7a350bba24e1d459229728e0800865e3c007ce", "13d680e32006c95f62207edcb42ee79f135d9e8c"},
	} {
		r := rendezvousOf(id.Of("orders"), c.secret)
		if r.target.String() != c.target || r.slot(3).String() != c.slot {
			t.Errorf("secret %q: target %s and slot %s, want %s and %s", c.secret, r.target, r.slot(3), c.target, c.slot)
		}
	}
}

func TestScopeOf(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]scope{
		"8.8.8.8": public, "2a00:1450::1": public, "::ffff:8.8.8.8": public,
		"10.0.0.1": private, "192.168.1.1": private, "100.64.0.1": private, "fd00::1": private,
		"127.0.0.1": loopback, "127.9.9.9": loopback, "::1": loopback, "::ffff:127.0.0.1": loopback,
		"0.0.0.0": 0, "::": 0, "169.254.1.1": 0, "fe80::1": 0, "224.0.0.1": 0, "ff02::1": 0, "255.255.255.255": 0,
		"192.0.2.1": 0, "198.18.0.1": 0, "203.0.113.1": 0, "2001:db8::1": 0, "64:ff9b::808:808": 0, "2002:7f00:1::": 0,
	} {
		if got := scopeOf(netip.MustParseAddr(text)); got != want {
			t.Errorf("%s is %b, want %b", text, got, want)
		}
	}
}

// A search queries only addresses in the scope of its DHT.
func TestSearchStaysInScope(t *testing.T) {
	t.Parallel()
	all := []netip.AddrPort{addrPort("127.0.0.1:1"), addrPort("8.8.8.8:1"), addrPort("10.0.0.1:1"), addrPort("0.0.0.0:1"), addrPort("[::1]:1"), addrPort("127.0.0.1:0"), addrPort("8.8.8.8:0")}
	for s, want := range map[scope]netip.AddrPort{loopback: all[0], public: all[1], private: all[2]} {
		c := client{family: families[0], scope: s}
		search := newSearch(krpc.ID{}, c.allowed, all)
		if a, ok := search.next(time.Now()); !ok || a != want || len(search.candidates) != 1 {
			t.Errorf("candidates from %v = %v, want %v", all, search.candidates, want)
		}
	}
}

// A node announces its dialable ports. If it has none, it publishes a relay record.
func TestPortsAndRelayRecords(t *testing.T) {
	t.Parallel()
	circuit := "/ip4/8.8.8.8/udp/4001/quic-v1/p2p/x" + transport.RelaySuffix
	for _, c := range []struct {
		addrs []string
		ports []uint16
		word  bool
	}{
		{[]string{"/ip4/8.8.8.8/tcp/4001", "/ip4/8.8.8.8/udp/4001/quic-v1"}, []uint16{4001}, false},
		{[]string{"/ip4/8.8.8.8/tcp/1", "/ip4/8.8.8.8/udp/2/quic-v1", "/ip4/8.8.4.4/tcp/3"}, []uint16{1, 2}, false},
		{[]string{"/dns/a.example/tcp/31001"}, []uint16{31001}, false},
		{[]string{"/ip4/10.0.0.1/tcp/7", "/ip4/8.8.8.8/tcp/4001"}, []uint16{4001}, false},
		{[]string{"/ip4/10.0.0.1/tcp/7", "/ip6/fd00::1/tcp/8"}, []uint16{7}, false}, // as in a cloud
		{[]string{"/ip4/127.0.0.1/tcp/4001", "/ip6/2a00:1450::1/tcp/9", "/ip4/x/tcp/1", "/memory/x", ""}, nil, false},
		{[]string{"/ip4/10.0.0.1/tcp/4001", circuit, "/ip4/10.0.0.1/tcp/1/p2p/x" + transport.RelaySuffix}, nil, true},
	} {
		if got := portsOf(c.addrs, families[0], public); !slices.Equal(got, c.ports) {
			t.Errorf("%q: ports %v, want %v", c.addrs, got, c.ports)
		}
		self := id.PeerAddr{ID: foreignPeer, Addrs: c.addrs}
		data, ok := encodeRelayRecord(self, public)
		if ok != c.word {
			t.Errorf("%q: has relay record = %v, want %v", c.addrs, ok, c.word)
		}
		if got, ok := decodeRelayRecord(data, public); ok != c.word || ok && (got.ID != self.ID || !slices.Equal(got.Addrs, []string{circuit})) {
			t.Errorf("%q: relay record decodes as %v, %v", c.addrs, got, ok)
		}
		if _, ok := decodeRelayRecord(data, loopback); ok {
			t.Errorf("%q: accepted a relay record from another scope", c.addrs)
		}
	}
	many := id.PeerAddr{ID: foreignPeer}
	for i := range 20 {
		many.Addrs = append(many.Addrs, fmt.Sprintf("/ip4/8.8.8.%d/udp/4001/quic-v1/p2p/%0140d%s", i, i, transport.RelaySuffix))
	}
	data, ok := encodeRelayRecord(many, public)
	if got, read := decodeRelayRecord(data, public); !ok || !read || len(data) > maxRelayRecordSize || len(got.Addrs) < 4 {
		t.Errorf("record holds %d of 20 long addresses in %d bytes", len(got.Addrs), len(data))
	}
}

func FuzzDecodeRelayRecord(f *testing.F) {
	data, _ := encodeRelayRecord(id.PeerAddr{ID: foreignPeer, Addrs: []string{"/ip4/8.8.8.8/tcp/1/p2p/x" + transport.RelaySuffix}}, public)
	f.Add(data)
	f.Fuzz(func(t *testing.T, data []byte) {
		a, ok := decodeRelayRecord(data, public)
		if ok && (len(a.Addrs) == 0 || len(a.Addrs) > maxRelayAddrs) {
			t.Errorf("%q decodes as %v", data, a)
		}
	})
}

// An address is redialed after a backoff, or after ten minutes while its peer is present. The history is bounded.
func TestDialHistory(t *testing.T) {
	t.Parallel()
	var all dialHistory
	now, a := time.Now(), addrPort("8.8.8.8:1")
	present := true
	claim := func(a netip.AddrPort, after time.Duration) bool {
		return all.claim(a, now.Add(after), func(id.PeerID) bool { return present })
	}
	if !claim(a, 0) || claim(a, time.Minute) {
		t.Error("want exactly one dial in flight per address")
	}
	for i := range 10 {
		all.finish(a, id.PeerID{}, now)
		if claim(a, time.Second) || !claim(a, 13*time.Second) {
			t.Errorf("after failure %d the backoff is not between 1 and 13 s", i+1)
		}
	}
	all.finish(a, foreignPeer, now)
	if claim(a, time.Minute) {
		t.Error("redialed the address of a present peer")
	}
	present = false
	if !claim(a, time.Minute) {
		t.Error("did not redial the address of a lost peer")
	}
	for i := range maxDialHistory {
		claim(netip.AddrPortFrom(a.Addr(), uint16(i+2)), 0)
	}
	if b := addrPort("8.8.4.4:1"); claim(b, 0) || len(all.attempts) > maxDialHistory {
		t.Errorf("history holds more than %d addresses", maxDialHistory)
	} else if !claim(b, dialHistoryTTL) || len(all.attempts) > 2 {
		t.Errorf("%d expired attempts remain", len(all.attempts))
	}
}

// Peers that most DHT nodes list come first, and one address per IP comes before any second address. The result is
// bounded.
func TestPick(t *testing.T) {
	t.Parallel()
	seen := map[netip.AddrPort]int{addrPort("8.8.8.8:1"): 8, addrPort("8.8.4.4:1"): 7}
	for i := range 1000 {
		seen[netip.AddrPortFrom(netip.MustParseAddr("1.1.1.1"), uint16(i+1))] = 8 // all announced by one host
		seen[netip.AddrPortFrom(netip.AddrFrom4([4]byte{9, 9, byte(i >> 8), byte(i)}), 1)] = 2
	}
	got := pick(krpc.ID{}, seen)
	if len(got) != maxCandidates || len(slices.Compact(slices.SortedFunc(slices.Values(got), netip.AddrPort.Compare))) != maxCandidates {
		t.Errorf("picked %d peers, want %d distinct peers", len(got), maxCandidates)
	}
	for _, honest := range []string{"8.8.8.8:1", "8.8.4.4:1"} {
		if i := slices.Index(got, addrPort(honest)); i < 0 || i > 5 {
			t.Errorf("honest peer %s is at position %d", honest, i)
		}
	}
	if got := pick(krpc.ID{}, nil); len(got) > 0 {
		t.Errorf("picked %v from no peers", got)
	}
}

// A search converges on the target, routes around slow nodes, and terminates.
func TestSearch(t *testing.T) {
	t.Parallel()
	now := time.Now()
	addr := func(i int) netip.AddrPort {
		return netip.AddrPortFrom(netip.AddrFrom4([4]byte{8, 8, byte(i >> 8), byte(i)}), 1)
	}
	s := newSearch(krpc.ID{}, public.has, []netip.AddrPort{addr(200)})
	asked := make(map[netip.AddrPort]bool)
	for step := 0; ; step++ {
		a, ok := s.next(now)
		if !ok {
			if at := s.nextDeadline(now); !at.IsZero() {
				now = at
				continue
			}
			break
		}
		if asked[a] {
			t.Fatalf("%s was queried twice", a)
		}
		asked[a] = true
		n := int(a.Addr().As4()[3])
		if n%3 == 0 {
			continue // this node never responds
		}
		m := krpc.Message{ID: krpc.ID{byte(n)}, Token: []byte("x")}
		for i := 1; i <= 8; i++ { // halfway to the target
			if near := n/2 + i - 4; near > 0 && near < n {
				m.Nodes = append(m.Nodes, krpc.Node{ID: krpc.ID{byte(near)}, Addr: addr(near)})
			}
		}
		s.onResponse(a, m)
	}
	var ids []byte
	for _, k := range s.storageNodes() {
		ids = append(ids, k.ID[0])
	}
	if want := []byte{1, 2, 4, 5, 7, 8}; len(ids) != numClosest || !slices.Equal(ids[:len(want)], want) {
		t.Errorf("the closest nodes are %v, want %v and two more", ids, want)
	}
	if len(asked) > 40 {
		t.Errorf("%d nodes were queried", len(asked))
	}
}

// A search does not wait for slow nodes once another node has responded. It waits the full timeout for the first
// response.
func TestSearchWithSlowNodes(t *testing.T) {
	t.Parallel()
	for _, responds := range []bool{false, true} {
		start := time.Now()
		s := newSearch(krpc.ID{}, public.has, []netip.AddrPort{addrPort("8.8.8.8:1"), addrPort("8.8.4.4:1")})
		s.next(start)
		if a, ok := s.next(start); ok && responds {
			s.onResponse(a, krpc.Message{ID: krpc.ID{1}})
		}
		end := start
		for next := s.nextDeadline(end); !next.IsZero(); next = s.nextDeadline(end) {
			end = next
		}
		want := queryTimeout
		if responds {
			want = lateAfter
		}
		if took := end.Sub(start); took != want {
			t.Errorf("search took %v, want %v (responded: %v)", took, want, responds)
		}
	}
}

func TestEndBackoffs(t *testing.T) {
	t.Parallel()
	var h dialHistory
	addr, now := netip.MustParseAddrPort("203.0.113.5:4001"), time.Now()
	h.claim(addr, now, nil)
	h.finish(addr, id.PeerID{}, now)
	h.endBackoffs()
	if !h.claim(addr, now, nil) {
		t.Error("the address is still in backoff")
	}
}
