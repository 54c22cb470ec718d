//go:build linux

package lan

import (
	"encoding/binary"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// A node without any peer requests a port mapping, publishes the router's address, renews the mapping within the granted
// lifetime, and removes it when it closes.
func TestMappingWithoutPeer(t *testing.T) {
	t.Parallel()
	s := newSwitch(t, 2)
	configure(t, s, 1, "route add default via 10.0.0.1")
	var router net.PacketConn
	err := s.Inside(0, func() (err error) {
		router, err = net.ListenPacket("udp4", "10.0.0.1:5351")
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	var granted, removed atomic.Int32
	var serving sync.WaitGroup
	defer serving.Wait()
	defer router.Close()
	serving.Go(func() {
		be, booted := binary.BigEndian, time.Now()
		for request := make([]byte, 12); ; {
			_, from, err := router.ReadFrom(request)
			if err != nil {
				return
			}
			response := be.AppendUint32([]byte{0, request[1] | 0x80, 0, 0}, uint32(time.Since(booted).Seconds()))
			switch {
			case request[1] == 0:
				response = append(response, 203, 0, 113, 7)
			case be.Uint32(request[8:]) == 0:
				removed.Add(1)
				response = append(response, request[4:]...)
			default:
				granted.Add(1)
				response = be.AppendUint32(be.AppendUint16(append(response, request[4:6]...), 25000), 2) // for 2 s
			}
			router.WriteTo(response, from)
		}
	})
	n := start(t, s, 1, nodeSpec{Network: "mapping", Internet: true})
	n.await(20*time.Second, "the router's address is published", func(r report) bool {
		return slices.Contains(r.Addrs, "/ip4/203.0.113.7/tcp/25000") && slices.Contains(r.Addrs, "/ip4/203.0.113.7/udp/25000/quic-v1")
	})
	n.await(10*time.Second, "both ports are renewed", func(report) bool { return granted.Load() >= 4 })
	n.stop()
	if removed.Load() < 2 {
		t.Errorf("%d mappings were removed", removed.Load())
	}
}
