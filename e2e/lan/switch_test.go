//go:build linux

package lan

import (
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/internal/testutil/netlab"
)

// Two hosts on a switch find each other with nothing but the network's name, in less than a second. A machine that is busy
// with other tests gets several attempts.
func TestTwoHosts(t *testing.T) {
	t.Parallel()
	s := newSwitch(t, 2)
	a := start(t, s, 0, spec{Network: "two hosts"})
	a.ready()
	fast(t, time.Second, func() time.Duration {
		b := start(t, s, 1, spec{Network: "two hosts"})
		defer b.stop()
		b.ready()
		took := b.until(20*time.Second, "the other host is found", reaches(1))
		a.until(20*time.Second, "the other host is found", reaches(1))
		return took
	})
}

// fast runs something until it takes less than it should.
func fast(t *testing.T, most time.Duration, run func() time.Duration) {
	t.Helper()
	var all []time.Duration
	for range 5 {
		took := run()
		if all = append(all, took); took < most {
			t.Logf("it took %v", all)
			return
		}
	}
	t.Errorf("it took %v, want less than %v", all, most)
}

// Only nodes with a secret in common find each other, also while a network changes its secret.
func TestSecretOnLAN(t *testing.T) {
	t.Parallel()
	s := newSwitch(t, 4)
	before := start(t, s, 0, spec{Network: "secrets", Secret: "the old one"})
	after := start(t, s, 1, spec{Network: "secrets", Secret: "the new one"})
	open := start(t, s, 2, spec{Network: "secrets"})
	for _, n := range []*node{before, after, open} {
		n.ready()
	}
	between := start(t, s, 3, spec{Network: "secrets", Secret: "the new one", Former: "the old one"})
	between.until(20*time.Second, "the nodes with either secret are found", reaches(2))
	before.until(20*time.Second, "it is found with the former secret", func(r report) bool { return len(r.Peers) > 0 })
	after.until(20*time.Second, "it is found with the present secret", func(r report) bool { return len(r.Peers) > 0 })
	if r := open.report(); len(r.Known) > 0 || noted("secret")(r) {
		t.Errorf("a node without the secret knows %v: %q", r.Known, r.Notes)
	}
}

// A node with an optional secret finds open nodes and those with the secret.
func TestFirstSecretOnLAN(t *testing.T) {
	t.Parallel()
	s := newSwitch(t, 3)
	start(t, s, 0, spec{Network: "first secret"}).ready()
	start(t, s, 1, spec{Network: "first secret", Secret: "the first one"}).ready()
	between := start(t, s, 2, spec{Network: "first secret", Secret: "the first one", Optional: true})
	between.until(20*time.Second, "both nodes are found", reaches(2))
}

// Nodes without Multicast DNS connect to their listed peers. They stay apart from an installation on the same LAN that
// has the same network name and uses Multicast DNS.
func TestWithoutMDNS(t *testing.T) {
	t.Parallel()
	s := newSwitch(t, 4)
	quiet := spec{Network: "two installations", NoMDNS: true, Peers: []string{"10.0.0.1"}}
	all := []*node{start(t, s, 0, quiet), start(t, s, 1, quiet)}
	all[1].until(20*time.Second, "the listed peer answers", reaches(1))
	all = append(all, start(t, s, 2, spec{Network: quiet.Network}), start(t, s, 3, spec{Network: quiet.Network}))
	for i, n := range all {
		partner := all[i^1].ready()
		n.until(20*time.Second, "its partner answers", func(r report) bool { return r.Peers[partner] != "" })
	}
	for i, n := range all {
		if r := n.report(); len(r.Known) != 1 {
			t.Errorf("node %d knows %v", i, r.Known)
		}
	}
	// An exclusive bind succeeds only if the node has not opened the port.
	err := s.Inside(0, func() error {
		c, err := net.ListenPacket("udp", ":5353")
		if err == nil {
			c.Close()
		}
		return err
	})
	if err != nil {
		t.Error(err)
	}
}

// A host gets another address from its DHCP server.
func TestAddressChanges(t *testing.T) {
	t.Parallel()
	s := newSwitch(t, 3)
	var nodes []*node
	for i := range 3 {
		nodes = append(nodes, start(t, s, i, spec{Network: "addresses"}))
	}
	for _, n := range nodes {
		n.until(20*time.Second, "all are connected", reaches(2))
	}
	addr, n := "10.0.0.2", 0
	fast(t, 5*time.Second, func() time.Duration {
		old := addr
		n++
		addr = fmt.Sprintf("10.0.0.%d", 70+n)
		configure(t, s, 1, "addr del "+old+"/24 dev eth0", "addr add "+addr+"/24 dev eth0")
		began := time.Now()
		nodes[1].until(30*time.Second, "the others answer at the new address", reachesFrom(addr, 2))
		nodes[0].until(30*time.Second, "it answers at the new address", reachesFrom(addr, 1))
		nodes[2].until(30*time.Second, "it answers at the new address", reachesFrom(addr, 1))
		return time.Since(began)
	})
}

// A node that starts without a network has a note about it, and finds the others soon after there is one.
func TestInterfaceComes(t *testing.T) {
	t.Parallel()
	s := newSwitch(t, 2)
	configure(t, s, 1, "link set eth0 down")
	a, b := start(t, s, 0, spec{Network: "later"}), start(t, s, 1, spec{Network: "later"})
	a.ready()
	b.until(20*time.Second, "it says what is missing", noted("no network interface is up"))
	configure(t, s, 1, "link set eth0 up")
	b.until(20*time.Second, "the other host is found", reaches(1))
	b.until(20*time.Second, "the note is gone", func(r report) bool { return !noted("no network interface")(r) })
	// The cable: the addresses stay.
	for _, in := range []bool{false, true} {
		if err := s.Plug(1, in); err != nil {
			t.Fatal(err)
		}
		b.until(30*time.Second, "the other host comes and goes with the cable", reaches(map[bool]int{true: 1}[in]))
		b.until(30*time.Second, "it says whether there is a cable", func(r report) bool { return noted("is connected (eth0)")(r) != in })
	}
}

// Where multicast is not possible, the status names the remedy, which works. The host that all know is down while the
// others restart, none of them with anything on disk, and comes back with nothing but its address.
func TestWithoutMulticast(t *testing.T) {
	t.Parallel()
	s := newSwitch(t, 3)
	for i := range 3 {
		configure(t, s, i, "link set eth0 multicast off")
	}
	known := spec{Network: "no multicast", Peers: []string{"10.0.0.1"}}
	first := start(t, s, 0, known)
	first.until(20*time.Second, "it says what is missing", noted("WithPeers"))
	second, third := start(t, s, 1, known), start(t, s, 2, known)
	for _, n := range []*node{first, second, third} {
		n.until(20*time.Second, "all are connected", reaches(2))
	}
	first.kill()
	second.stop()
	second = start(t, s, 1, second.spec)
	second.until(30*time.Second, "the third finds it", reaches(1))
	third.stop()
	third = start(t, s, 2, third.spec)
	third.until(30*time.Second, "the second finds it", reaches(1))
	first = start(t, s, 0, first.spec)
	first.until(30*time.Second, "it is found at its address", reaches(2))
}

func configure(t *testing.T, s *netlab.Switch, host int, commands ...string) {
	t.Helper()
	if err := s.IP(host, commands...); err != nil {
		t.Fatal(err)
	}
}

// Hosts that have nothing but link-local addresses reach each other, all of them.
func TestLinkLocalOnly(t *testing.T) {
	t.Parallel()
	s := newSwitch(t, 3)
	var nodes []*node
	for i := range 3 {
		configure(t, s, i, "addr flush dev eth0 scope global")
		nodes = append(nodes, start(t, s, i, spec{Network: "link-local"}))
	}
	for _, n := range nodes {
		n.until(20*time.Second, "all others answer", reaches(2))
		if text := strings.Join(n.report().Addrs, " "); strings.Contains(text, "fe80") {
			t.Errorf("others are told %s", text)
		}
	}
}

// Another program on the port of Multicast DNS, such as Avahi, still gets what is sent to it alone.
func TestPortIsShared(t *testing.T) {
	t.Parallel()
	s := newSwitch(t, 2)
	listen := func(host int, network, addr string) (c net.PacketConn) {
		err := s.Inside(host, func() (err error) {
			c, err = net.ListenPacket(network, addr)
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { c.Close() })
		return c
	}
	daemon := listen(0, "udp4", "224.0.0.251:5353") // on all addresses, and others may share the port
	a, b := start(t, s, 0, spec{Network: "shared"}), start(t, s, 1, spec{Network: "shared"})
	for _, n := range []*node{a, b} {
		n.until(20*time.Second, "the other host is found", reaches(1))
	}
	asker := listen(1, "udp4", ":0")
	if _, err := asker.WriteTo([]byte("for the daemon"), &net.UDPAddr{IP: net.IPv4(10, 0, 0, 1), Port: 5353}); err != nil {
		t.Fatal(err)
	}
	daemon.SetReadDeadline(time.Now().Add(5 * time.Second))
	buf := make([]byte, 9000)
	for {
		n, _, err := daemon.ReadFrom(buf)
		if err != nil {
			t.Fatal("the daemon does not get its packet: ", err)
		}
		if string(buf[:n]) == "for the daemon" {
			return
		}
	}
}

// A program that does not share the port keeps nodes from looking, which the status says, until it ends.
func TestPortIsTaken(t *testing.T) {
	t.Parallel()
	s := newSwitch(t, 2)
	var greedy net.PacketConn
	err := s.Inside(0, func() (err error) {
		greedy, err = net.ListenPacket("udp4", ":5353")
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	defer greedy.Close()
	configure(t, s, 0, "addr flush dev eth0 scope link") // of IPv6, where the port is free
	a, b := start(t, s, 0, spec{Network: "taken"}), start(t, s, 1, spec{Network: "taken"})
	b.ready()
	a.until(20*time.Second, "it says what is wrong", noted("UDP port 5353 on eth0: address already in use"))
	greedy.Close()
	a.until(20*time.Second, "the other host is found", reaches(1))
	a.until(20*time.Second, "the note is gone", func(r report) bool { return !noted("5353")(r) })
}

// A host on two LANs is found on both, on each at its address there.
func TestTwoLANs(t *testing.T) {
	t.Parallel()
	one, two := newSwitch(t, 2), newSwitch(t, 1)
	if err := two.Join(one, 0); err != nil {
		t.Fatal(err)
	}
	configure(t, one, 0, "addr add 10.0.1.1/24 dev eth1")
	configure(t, two, 0, "addr flush dev eth0 scope global", "addr add 10.0.1.2/24 dev eth0")
	middle := start(t, one, 0, spec{Network: "two LANs"})
	middle.ready()
	left, right := start(t, one, 1, spec{Network: "two LANs"}), start(t, two, 0, spec{Network: "two LANs"})
	middle.until(20*time.Second, "the hosts on both are found", reaches(2))
	for _, n := range []*node{left, right} {
		n.until(20*time.Second, "the host on both is found", func(r report) bool { return r.Peers[middle.report().ID] != "" })
	}
}

// Without multicast a link-local address does, if it says through which interface it is reached.
func TestLinkLocalAddressOfPeer(t *testing.T) {
	t.Parallel()
	s := newSwitch(t, 2)
	for i := range 2 {
		configure(t, s, i, "link set eth0 multicast off", "addr flush dev eth0 scope global", fmt.Sprintf("addr add fe80::%d/64 dev eth0", i+1))
	}
	a := start(t, s, 0, spec{Network: "link-local peer"})
	b := start(t, s, 1, spec{Network: "link-local peer", Peers: []string{"fe80::1%eth0"}})
	for _, n := range []*node{a, b} {
		n.until(20*time.Second, "the other host answers", reaches(1))
	}
}
