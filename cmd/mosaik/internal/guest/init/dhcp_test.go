//go:build linux && amd64

package main

import (
	"errors"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/insomniacslk/dhcp/dhcpv4"
	"github.com/insomniacslk/dhcp/dhcpv4/server4"

	"github.com/mosaik-go/mosaik/internal/testutil/leak"
	"github.com/mosaik-go/mosaik/internal/testutil/netlab"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

func TestMain(m *testing.M) {
	os.Exit(netlab.Main(func() int { return leak.Check(m.Run()) }))
}

var (
	serverIP      = net.IPv4(10, 9, 0, 1)
	otherServerIP = net.IPv4(10, 9, 0, 2)
	leasedIP      = net.IPv4(10, 9, 0, 5)
)

// reply is the scripted response of the test server to one request.
type reply struct {
	kind   dhcpv4.MessageType
	server net.IP // server identifier; nil omits the option
}

// startServer runs a DHCP server on host 0 that sends the replies in order. The channel delivers its requests.
//
// Each reply is preceded by packets that the client must ignore: a truncated packet, a request, and NAKs for another
// transaction and for another client.
func startServer(t *testing.T, lan *netlab.Switch, replies ...reply) <-chan *dhcpv4.DHCPv4 {
	t.Helper()
	var conn net.PacketConn
	err := lan.Inside(0, func() (err error) {
		conn, err = server4.NewIPv4UDPConn("eth0", &net.UDPAddr{Port: dhcpv4.ServerPort})
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	requests := make(chan *dhcpv4.DHCPv4, len(replies))
	done := make(chan struct{})
	go func() {
		defer close(done)
		defer close(requests)
		for _, r := range replies {
			buf := make([]byte, 1500)
			n, _, err := conn.ReadFrom(buf)
			if err != nil {
				return
			}
			request, err := dhcpv4.FromBytes(buf[:n])
			if err != nil {
				t.Errorf("parse a request: %v", err)
				return
			}
			requests <- request
			encode := func(kind dhcpv4.MessageType, modifiers ...dhcpv4.Modifier) []byte {
				m, err := dhcpv4.NewReplyFromRequest(request, append(modifiers, dhcpv4.WithMessageType(kind),
					dhcpv4.WithYourIP(leasedIP), dhcpv4.WithNetmask(net.CIDRMask(24, 32)), dhcpv4.WithRouter(serverIP),
					dhcpv4.WithDNS(serverIP, otherServerIP), dhcpv4.WithLeaseTime(3600))...)
				if err != nil {
					t.Errorf("build a reply: %v", err)
					return nil
				}
				if r.server != nil {
					m.UpdateOption(dhcpv4.OptServerIdentifier(r.server))
				}
				return m.ToBytes()
			}
			to := &net.UDPAddr{IP: request.ClientIPAddr, Port: dhcpv4.ClientPort}
			if request.IsBroadcast() {
				to.IP = net.IPv4bcast
			}
			otherID := request.TransactionID
			otherID[0]++
			for _, packet := range [][]byte{
				buf[:100],
				buf[:n],
				encode(dhcpv4.MessageTypeNak, dhcpv4.WithTransactionID(otherID)),
				encode(dhcpv4.MessageTypeNak, dhcpv4.WithHwAddr(net.HardwareAddr{2, 0, 0, 1, 2, 3})),
				encode(r.kind),
			} {
				_, _ = conn.WriteTo(packet, to)
			}
		}
	}()
	t.Cleanup(func() {
		conn.Close()
		<-done
	})
	return requests
}

// The client acquires a lease, renews it at its server, rebinds it at another server, and loses it after a NAK.
func TestLeaseLifecycle(t *testing.T) {
	if !netlab.Private() {
		tier.Unavailable(t, "network namespaces are not available")
	}
	lan, err := netlab.NewSwitch(2)
	if err != nil {
		tier.Unavailable(t, "%v", err)
	}
	defer lan.Close()
	for _, ip := range []net.IP{serverIP, otherServerIP} {
		if err := lan.IP(0, "addr add "+ip.String()+"/24 dev eth0"); err != nil {
			t.Fatal(err)
		}
	}
	requests := startServer(t, lan,
		reply{dhcpv4.MessageTypeOffer, serverIP},
		reply{dhcpv4.MessageTypeAck, serverIP},
		reply{dhcpv4.MessageTypeAck, nil},
		reply{dhcpv4.MessageTypeAck, otherServerIP},
		reply{dhcpv4.MessageTypeNak, otherServerIP})
	err = lan.Inside(1, func() error {
		i, err := net.InterfaceByName("eth0")
		if err != nil {
			return err
		}
		c := dhcpClient{*i}
		l, err := c.acquire(3)
		if err != nil {
			return err
		}
		if err := l.configure(c.Name); err != nil {
			return err
		}
		if len(l.ack.DNS()) != 2 || l.duration != time.Hour || time.Since(l.start) > time.Minute {
			t.Errorf("lease = %+v, want two name servers and one hour from now", l)
		}
		if addrs, err := i.Addrs(); err != nil || len(addrs) == 0 || addrs[0].String() != "10.9.0.5/24" {
			t.Errorf("addresses = %v, %v, want 10.9.0.5/24", addrs, err)
		}
		if routes, err := os.ReadFile("/proc/thread-self/net/route"); err != nil || !strings.Contains(string(routes), "00000000\t0100090A") {
			t.Errorf("no default route via %s: %v\n%s", serverIP, err, routes)
		}
		for _, step := range []struct{ to, wantServer net.IP }{{l.server, serverIP}, {net.IPv4bcast, otherServerIP}} {
			if l, err = c.extend(l, step.to); err != nil {
				return err
			}
			if !l.server.Equal(step.wantServer) {
				t.Errorf("server after a request to %s = %s, want %s", step.to, l.server, step.wantServer)
			}
		}
		if _, err := c.extend(l, l.server); !errors.Is(err, errLeaseRejected) {
			t.Errorf("extend after a NAK = %v, want %v", err, errLeaseRejected)
		}
		if err := removeAddress(c.Name); err != nil {
			return err
		}
		if addrs, err := i.Addrs(); err != nil || len(addrs) > 1 { // The IPv6 link-local address remains.
			t.Errorf("addresses after removal = %v, %v, want no IPv4 address", addrs, err)
		}
		if _, err := c.discover(50 * time.Millisecond); err == nil {
			t.Error("discover succeeded without a reply")
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}

	type summary struct {
		kind                      dhcpv4.MessageType
		client, requested, server string // client address, requested address and server identifier
		broadcast                 bool
	}
	renewal := summary{dhcpv4.MessageTypeRequest, "10.9.0.5", "<nil>", "<nil>", false}
	for i, want := range []summary{
		{dhcpv4.MessageTypeDiscover, "0.0.0.0", "<nil>", "<nil>", true},
		{dhcpv4.MessageTypeRequest, "0.0.0.0", "10.9.0.5", "10.9.0.1", true},
		renewal, renewal, renewal,
	} {
		m := <-requests
		got := summary{m.MessageType(), m.ClientIPAddr.String(), m.RequestedIPAddress().String(), m.ServerIdentifier().String(), m.IsBroadcast()}
		if got != want {
			t.Errorf("request %d = %+v, want %+v", i, got, want)
		}
	}
}
