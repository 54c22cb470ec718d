//go:build linux

package lan

import (
	"context"
	"crypto/rand"
	"fmt"
	"net"
	"net/netip"
	"os"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/rendezvous/mdns"
	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// A hostile neighbor floods the LAN with malformed packets, oversized packets, queries, nodes of other networks, and
// nonexistent peers at its own and other addresses. Honest nodes must still find each other and use little CPU.
func TestFlood(t *testing.T) {
	t.Parallel()
	const network = "flooded"
	s := newSwitch(t, 3)
	addresses := []string{"10.0.0.3"}
	for n := 100; n < 130; n++ {
		addresses = append(addresses, fmt.Sprintf("10.0.0.%d", n))
		configure(t, s, 2, fmt.Sprintf("addr add 10.0.0.%d/24 dev eth0", n))
	}
	var from []*net.UDPConn
	var silent net.Listener
	err := s.Inside(2, func() (err error) {
		for _, a := range addresses {
			c, err := net.ListenUDP("udp4", &net.UDPAddr{IP: net.ParseIP(a), Port: 5353})
			if err != nil {
				return err
			}
			from = append(from, c)
		}
		silent, err = net.Listen("tcp4", ":4001") // accepts connections but never responds
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	a := start(t, s, 0, nodeSpec{Network: network})
	a.ready()
	ctx, stop := context.WithCancel(t.Context())
	var attack sync.WaitGroup
	defer attack.Wait()
	defer func() {
		stop()
		silent.Close()
		for _, c := range from {
			c.Close()
		}
	}()
	attack.Go(func() { flood(ctx, t, from, id.Of(network)) })
	startTime, before := time.Now(), cpuTime(t, a.process.Pid())
	b := start(t, s, 1, nodeSpec{Network: network})
	b.ready()
	// The flood lasts until the nodes have found each other. Only the long tier, which has an idle host, limits that time.
	took := b.await(tier.Pick(proctest.Timeout, proctest.Timeout, 5*time.Second), "the honest peer is found", reaches(1))
	a.await(tier.Pick(proctest.Timeout, proctest.Timeout, time.Second), "the honest peer is found", reaches(1))
	time.Sleep(time.Until(startTime.Add(3 * time.Second))) // let the flood run for 3 s
	share := float64(cpuTime(t, a.process.Pid())-before) / float64(time.Since(startTime))
	t.Logf("found after %v; the attacked node used %.0f%% of a CPU", took, 100*share)
	if share > 0.5 {
		t.Errorf("the attacked node used %.0f%% of a CPU", 100*share)
	}
	if r := a.report(); len(r.Known) != 1 {
		t.Errorf("catalog holds %v, want only the honest peer", r.Known)
	}
}

// flood sends a few thousand packets per second until ctx is canceled.
func flood(ctx context.Context, t *testing.T, from []*net.UDPConn, network id.ID) {
	to := netip.MustParseAddrPort("224.0.0.251:5353")
	query, err := mdns.Query(network)
	if err != nil {
		t.Error(err)
		return
	}
	for n := 0; ctx.Err() == nil; n++ {
		at := n % len(from)
		own := from[at].LocalAddr().(*net.UDPAddr).AddrPort().Addr()
		var peer id.PeerID
		rand.Read(peer[:])
		var packet []byte
		switch n / len(from) % 8 {
		case 0:
			packet = append(query, make([]byte, 60_000)...)
		case 1:
			packet = append([]byte{0, 0, 0x84, 0, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff}, query...)
		case 2:
			packet = query
		case 3:
			packet, err = mdns.ForgeAnnouncement(id.Random(), peer, own, 4001)
		case 4:
			packet, err = mdns.ForgeAnnouncement(network, peer, netip.MustParseAddr("10.0.0.200"), 4001) // an unused address
		default:
			packet, err = mdns.ForgeAnnouncement(network, peer, own, 4001)
		}
		if err != nil {
			t.Error(err)
			return
		}
		from[at].WriteToUDPAddrPort(packet, to) // packets may be dropped
		if n%20 == 0 {
			time.Sleep(5 * time.Millisecond)
		}
	}
}

// cpuTime returns the CPU time that a process has used.
func cpuTime(t *testing.T, pid int) time.Duration {
	t.Helper()
	stat, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/stat")
	if err != nil {
		t.Fatal(err)
	}
	_, rest, _ := strings.Cut(string(stat), ") ") // rest starts at field 3 of proc_pid_stat(5)
	fields := strings.Fields(rest)
	ticks := 0
	for _, f := range fields[11:13] {
		n, err := strconv.Atoi(f)
		if err != nil {
			t.Fatal(err)
		}
		ticks += n
	}
	return time.Duration(ticks) * 10 * time.Millisecond
}
