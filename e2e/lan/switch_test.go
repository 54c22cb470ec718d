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

// Two hosts on a switch find each other within a second by the network name alone. The test allows several attempts,
// because the host may be busy.
func TestTwoHosts(t *testing.T) {
	t.Parallel()
	s := newSwitch(t, 2)
	a := start(t, s, 0, nodeSpec{Network: "two hosts"})
	a.ready()
	assertFast(t, time.Second, func() time.Duration {
		b := start(t, s, 1, nodeSpec{Network: "two hosts"})
		defer b.stop()
		b.ready()
		took := b.await(20*time.Second, "the other host is found", reaches(1))
		a.await(20*time.Second, "the other host is found", reaches(1))
		return took
	})
}

// assertFast fails the test unless one of five calls of run returns less than limit.
func assertFast(t *testing.T, limit time.Duration, run func() time.Duration) {
	t.Helper()
	var all []time.Duration
	for range 5 {
		took := run()
		all = append(all, took)
		if took < limit {
			t.Logf("it took %v", all)
			return
		}
	}
	t.Errorf("it took %v, want less than %v", all, limit)
}

// Nodes find each other only if they share a secret, including during a secret rotation.
func TestSecretOnLAN(t *testing.T) {
	t.Parallel()
	s := newSwitch(t, 4)
	before := start(t, s, 0, nodeSpec{Network: "secrets", Secret: "the old secret of the LAN"})
	after := start(t, s, 1, nodeSpec{Network: "secrets", Secret: "the new secret of the LAN"})
	open := start(t, s, 2, nodeSpec{Network: "secrets"})
	for _, n := range []*node{before, after, open} {
		n.ready()
	}
	between := start(t, s, 3, nodeSpec{Network: "secrets", Secret: "the new secret of the LAN", Former: "the old secret of the LAN"})
	between.await(20*time.Second, "the nodes with either secret are found", reaches(2))
	before.await(20*time.Second, "the node with the former secret has a peer", func(r report) bool { return len(r.Peers) > 0 })
	after.await(20*time.Second, "the node with the current secret has a peer", func(r report) bool { return len(r.Peers) > 0 })
	if r := open.report(); len(r.Known) > 0 || hasNote("secret")(r) {
		t.Errorf("a node without the secret knows %v: %q", r.Known, r.Notes)
	}
}

// A node with an optional secret finds nodes both with and without the secret.
func TestFirstSecretOnLAN(t *testing.T) {
	t.Parallel()
	s := newSwitch(t, 3)
	start(t, s, 0, nodeSpec{Network: "first secret"}).ready()
	start(t, s, 1, nodeSpec{Network: "first secret", Secret: "the first secret of the LAN"}).ready()
	between := start(t, s, 2, nodeSpec{Network: "first secret", Secret: "the first secret of the LAN", Optional: true})
	between.await(20*time.Second, "both nodes are found", reaches(2))
}

// Nodes without Multicast DNS connect to their listed peers. They stay apart from an installation on the same LAN that
// has the same network name and uses Multicast DNS.
func TestWithoutMDNS(t *testing.T) {
	t.Parallel()
	s := newSwitch(t, 4)
	quiet := nodeSpec{Network: "two installations", NoMDNS: true, Peers: []string{"10.0.0.1"}}
	all := []*node{start(t, s, 0, quiet), start(t, s, 1, quiet)}
	all[1].await(20*time.Second, "the listed peer responds", reaches(1))
	all = append(all, start(t, s, 2, nodeSpec{Network: quiet.Network}), start(t, s, 3, nodeSpec{Network: quiet.Network}))
	for i, n := range all {
		partner := all[i^1].ready()
		n.await(20*time.Second, "its partner responds", func(r report) bool { return r.Peers[partner] != "" })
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

// Peers reconnect after a host gets a new address, as from a DHCP server.
func TestAddressChanges(t *testing.T) {
	t.Parallel()
	s := newSwitch(t, 3)
	var nodes []*node
	for i := range 3 {
		nodes = append(nodes, start(t, s, i, nodeSpec{Network: "addresses"}))
	}
	for _, n := range nodes {
		n.await(20*time.Second, "all are connected", reaches(2))
	}
	addr, n := "10.0.0.2", 0
	assertFast(t, 5*time.Second, func() time.Duration {
		old := addr
		n++
		addr = fmt.Sprintf("10.0.0.%d", 70+n)
		configure(t, s, 1, "addr del "+old+"/24 dev eth0", "addr add "+addr+"/24 dev eth0")
		startTime := time.Now()
		nodes[1].await(30*time.Second, "the moved node reaches its peers", reachesFrom(addr, 2))
		nodes[0].await(30*time.Second, "the node responds at the new address", reachesFrom(addr, 1))
		nodes[2].await(30*time.Second, "the node responds at the new address", reachesFrom(addr, 1))
		return time.Since(startTime)
	})
}

// A node that starts without a network reports this in a note, and finds its peers soon after the interface comes up.
func TestInterfaceComesUp(t *testing.T) {
	t.Parallel()
	s := newSwitch(t, 2)
	configure(t, s, 1, "link set eth0 down")
	a, b := start(t, s, 0, nodeSpec{Network: "later"}), start(t, s, 1, nodeSpec{Network: "later"})
	a.ready()
	b.await(20*time.Second, "a note reports the missing interface", hasNote("no network interface is up"))
	configure(t, s, 1, "link set eth0 up")
	b.await(20*time.Second, "the other host is found", reaches(1))
	b.await(20*time.Second, "the note is gone", func(r report) bool { return !hasNote("no network interface")(r) })
	// Unplugging the cable keeps the addresses configured.
	for _, in := range []bool{false, true} {
		if err := s.Plug(1, in); err != nil {
			t.Fatal(err)
		}
		b.await(30*time.Second, "reachability matches the cable state", reaches(map[bool]int{true: 1}[in]))
		b.await(30*time.Second, "the note matches the cable state", func(r report) bool { return hasNote("is connected (eth0)")(r) != in })
	}
}

// Without multicast, the status recommends WithPeers, and that remedy works. The seed node is down while the other
// nodes restart without any stored state. It then restarts at the same address and is found again.
func TestWithoutMulticast(t *testing.T) {
	t.Parallel()
	s := newSwitch(t, 3)
	for i := range 3 {
		configure(t, s, i, "link set eth0 multicast off")
	}
	known := nodeSpec{Network: "no multicast", Peers: []string{"10.0.0.1"}}
	first := start(t, s, 0, known)
	first.await(20*time.Second, "a note recommends WithPeers", hasNote("WithPeers"))
	second, third := start(t, s, 1, known), start(t, s, 2, known)
	for _, n := range []*node{first, second, third} {
		n.await(20*time.Second, "all are connected", reaches(2))
	}
	first.kill()
	second.stop()
	second = start(t, s, 1, second.spec)
	second.await(30*time.Second, "the third node finds the second", reaches(1))
	third.stop()
	third = start(t, s, 2, third.spec)
	third.await(30*time.Second, "the second node finds the third", reaches(1))
	first = start(t, s, 0, first.spec)
	first.await(30*time.Second, "both peers find the seed node", reaches(2))
}

func configure(t *testing.T, s *netlab.Switch, host int, commands ...string) {
	t.Helper()
	if err := s.IP(host, commands...); err != nil {
		t.Fatal(err)
	}
}

// Hosts with only link-local addresses all reach each other.
func TestLinkLocalOnly(t *testing.T) {
	t.Parallel()
	s := newSwitch(t, 3)
	var nodes []*node
	for i := range 3 {
		configure(t, s, i, "addr flush dev eth0 scope global")
		nodes = append(nodes, start(t, s, i, nodeSpec{Network: "link-local"}))
	}
	for _, n := range nodes {
		n.await(20*time.Second, "all peers respond", reaches(2))
		if text := strings.Join(n.report().Addrs, " "); strings.Contains(text, "fe80") {
			t.Errorf("the peer entry contains a link-local address: %s", text)
		}
	}
}

// Another program on the mDNS port, such as Avahi, still receives its unicast packets.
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
	daemon := listen(0, "udp4", "224.0.0.251:5353") // binds to the wildcard address and allows port sharing
	a, b := start(t, s, 0, nodeSpec{Network: "shared"}), start(t, s, 1, nodeSpec{Network: "shared"})
	for _, n := range []*node{a, b} {
		n.await(20*time.Second, "the other host is found", reaches(1))
	}
	sender := listen(1, "udp4", ":0")
	if _, err := sender.WriteTo([]byte("for the daemon"), &net.UDPAddr{IP: net.IPv4(10, 0, 0, 1), Port: 5353}); err != nil {
		t.Fatal(err)
	}
	daemon.SetReadDeadline(time.Now().Add(5 * time.Second))
	buf := make([]byte, 9000)
	for {
		n, _, err := daemon.ReadFrom(buf)
		if err != nil {
			t.Fatal("the daemon did not receive its packet: ", err)
		}
		if string(buf[:n]) == "for the daemon" {
			return
		}
	}
}

// A program that binds the mDNS port exclusively blocks discovery until it closes the port. The status reports the
// cause.
func TestPortIsTaken(t *testing.T) {
	t.Parallel()
	s := newSwitch(t, 2)
	var exclusive net.PacketConn
	err := s.Inside(0, func() (err error) {
		exclusive, err = net.ListenPacket("udp4", ":5353")
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	defer exclusive.Close()
	configure(t, s, 0, "addr flush dev eth0 scope link") // disable IPv6, where the port is still free
	a, b := start(t, s, 0, nodeSpec{Network: "taken"}), start(t, s, 1, nodeSpec{Network: "taken"})
	b.ready()
	a.await(20*time.Second, "a note reports the port conflict", hasNote("UDP port 5353 on eth0: address already in use"))
	exclusive.Close()
	a.await(20*time.Second, "the other host is found", reaches(1))
	a.await(20*time.Second, "the note is gone", func(r report) bool { return !hasNote("5353")(r) })
}

// A host on two LANs is found on each LAN at its address there.
func TestTwoLANs(t *testing.T) {
	t.Parallel()
	one, two := newSwitch(t, 2), newSwitch(t, 1)
	if err := two.Join(one, 0); err != nil {
		t.Fatal(err)
	}
	configure(t, one, 0, "addr add 10.0.1.1/24 dev eth1")
	configure(t, two, 0, "addr flush dev eth0 scope global", "addr add 10.0.1.2/24 dev eth0")
	middle := start(t, one, 0, nodeSpec{Network: "two LANs"})
	middle.ready()
	left, right := start(t, one, 1, nodeSpec{Network: "two LANs"}), start(t, two, 0, nodeSpec{Network: "two LANs"})
	middle.await(20*time.Second, "the hosts on both LANs are found", reaches(2))
	for _, n := range []*node{left, right} {
		n.await(20*time.Second, "the host with two interfaces is found", func(r report) bool { return r.Peers[middle.report().ID] != "" })
	}
}

// Without multicast, a link-local seed address works if it includes the interface name.
func TestLinkLocalAddressOfPeer(t *testing.T) {
	t.Parallel()
	s := newSwitch(t, 2)
	for i := range 2 {
		configure(t, s, i, "link set eth0 multicast off", "addr flush dev eth0 scope global", fmt.Sprintf("addr add fe80::%d/64 dev eth0", i+1))
	}
	a := start(t, s, 0, nodeSpec{Network: "link-local peer"})
	b := start(t, s, 1, nodeSpec{Network: "link-local peer", Peers: []string{"fe80::1%eth0"}})
	for _, n := range []*node{a, b} {
		n.await(20*time.Second, "the other host responds", reaches(1))
	}
}
