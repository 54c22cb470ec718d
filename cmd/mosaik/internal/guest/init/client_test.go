//go:build linux && amd64

package main

import (
	"context"
	"encoding/binary"
	"errors"
	"net"
	"os"
	"syscall"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/internal/testutil/leak"
	"github.com/mosaik-go/mosaik/internal/testutil/netlab"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

func TestMain(m *testing.M) {
	os.Exit(netlab.Main(func() int { return leak.Check(m.Run()) }))
}

// message is what a client has sent to the service of a test.
type message struct {
	kind   byte
	client [4]byte // address that the client has
	toAll  bool    // whether the answer must go to all
}

// serve answers the clients on a network with a type for each message, and returns what they have sent.
func serve(t *testing.T, lan *netlab.Switch, types ...byte) <-chan message {
	t.Helper()
	var service net.PacketConn
	err := lan.Inside(0, func() (err error) {
		l := net.ListenConfig{Control: func(_, _ string, c syscall.RawConn) error {
			return errors.Join(c.Control(func(fd uintptr) { err = syscall.BindToDevice(int(fd), "eth0") }), err)
		}}
		service, err = l.ListenPacket(context.Background(), "udp4", ":67")
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	seen := make(chan message, len(types))
	done := make(chan struct{})
	go func() {
		defer close(done)
		m := make([]byte, 1500)
		for _, kind := range types {
			n, _, err := service.ReadFrom(m)
			if err != nil || n < fixedSize+7 {
				return
			}
			got := message{m[fixedSize+6], [4]byte(m[12:16]), binary.BigEndian.Uint16(m[10:]) == askToAll}
			seen <- got
			answer := append([]byte{2}, m[1:fixedSize+4]...)
			copy(answer[16:], []byte{10, 9, 0, 5})
			answer = append(answer, optionType, 1, kind, optionMask, 4, 255, 255, 255, 0, optionService, 4, 10, 9, 0, 1, optionLease, 4, 0, 0, 14, 16, optionEnd)
			to := &net.UDPAddr{IP: net.IPv4bcast, Port: clientPort}
			if !got.toAll {
				to.IP = got.client[:]
			}
			_, _ = service.WriteTo(answer, to)
		}
	}()
	t.Cleanup(func() {
		service.Close()
		<-done
	})
	return seen
}

// A client gets an address, extends its lease at the service that gave it and at any other, and loses it when one refuses.
func TestClient(t *testing.T) {
	if !netlab.Private() {
		tier.Unavailable(t, "network namespaces are not available")
	}
	lan, err := netlab.NewSwitch(2)
	if err != nil {
		tier.Unavailable(t, "%v", err)
	}
	defer lan.Close()
	if err := lan.IP(0, "addr add 10.9.0.1/24 dev eth0"); err != nil {
		t.Fatal(err)
	}
	seen := serve(t, lan, offer, acknowledge, acknowledge, acknowledge, refuse)
	err = lan.Inside(1, func() error {
		i, err := net.InterfaceByName("eth0")
		if err != nil {
			return err
		}
		c := client{*i}
		l, err := c.obtain(3)
		if err != nil {
			return err
		}
		if err := l.configure(c.Name); err != nil {
			return err
		}
		if l.address != [4]byte{10, 9, 0, 5} || l.life != time.Hour || time.Since(l.since) > time.Minute {
			t.Errorf("the lease is %+v", l)
		}
		for _, to := range [][4]byte{l.service, toAll} {
			if l, err = c.extend(l, to); err != nil {
				return err
			}
		}
		if _, err := c.extend(l, l.service); !errors.Is(err, errRefused) {
			t.Errorf("a refusal is %v", err)
		}
		if err := release(c.Name); err != nil {
			return err
		}
		if all, err := i.Addrs(); err != nil || len(all) > 1 { // one of IPv6 is left
			t.Errorf("after the release there are %v, %v", all, err)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	own := [4]byte{10, 9, 0, 5}
	for _, want := range []message{{discover, [4]byte{}, true}, {request, [4]byte{}, true}, {request, own, false}, {request, own, false}, {request, own, false}} {
		if got := <-seen; got != want {
			t.Errorf("the client has sent %+v, want %+v", got, want)
		}
	}
}
