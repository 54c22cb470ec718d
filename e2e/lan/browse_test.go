//go:build linux

package lan

import (
	"net"
	"testing"
	"time"

	"golang.org/x/net/dns/dnsmessage"
)

// A DNS-SD browser that knows no tag can resolve a node's address from the list of service types, with one query per
// step.
func TestBrowse(t *testing.T) {
	t.Parallel()
	s := newSwitch(t, 2)
	group := &net.UDPAddr{IP: net.IPv4(224, 0, 0, 251), Port: 5353}
	var browser *net.UDPConn
	err := s.Inside(1, func() error {
		eth0, err := net.InterfaceByName("eth0")
		if err == nil {
			browser, err = net.ListenMulticastUDP("udp4", eth0, group)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	defer browser.Close()
	start(t, s, 0, nodeSpec{Network: "browsed"}).ready()

	// lookup repeats a query until a response has the record among its answers.
	lookup := func(name dnsmessage.Name, kind dnsmessage.Type) dnsmessage.ResourceBody {
		query, err := (&dnsmessage.Message{Questions: []dnsmessage.Question{{Name: name, Type: kind, Class: dnsmessage.ClassINET}}}).Pack()
		if err != nil {
			t.Fatal(err)
		}
		buf := make([]byte, 9000)
		for range 20 {
			if _, err := browser.WriteTo(query, group); err != nil {
				t.Fatal(err)
			}
			browser.SetReadDeadline(time.Now().Add(time.Second))
			for n, err := browser.Read(buf); err == nil; n, err = browser.Read(buf) {
				var m dnsmessage.Message
				if m.Unpack(buf[:n]) != nil {
					continue
				}
				for _, r := range m.Answers {
					if r.Header.Type == kind && r.Header.Name.String() == name.String() {
						return r.Body
					}
				}
			}
		}
		t.Fatalf("no response for %v %v", name, kind)
		return nil
	}
	service := lookup(dnsmessage.MustNewName("_services._dns-sd._udp.local."), dnsmessage.TypePTR).(*dnsmessage.PTRResource).PTR
	instance := lookup(service, dnsmessage.TypePTR).(*dnsmessage.PTRResource).PTR
	srv := lookup(instance, dnsmessage.TypeSRV).(*dnsmessage.SRVResource)
	ip := lookup(srv.Target, dnsmessage.TypeA).(*dnsmessage.AResource).A
	if service.String() != "_mosaik._tcp.local." || srv.Port != 4001 || ip != [4]byte{10, 0, 0, 1} {
		t.Errorf("found %v at %v, port %d", service, ip, srv.Port)
	}
}
