//go:build linux

package lan

import (
	"errors"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/internal/testutil/netlab"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// Containers on two hosts have the same private address, as the first Docker container on each host does. They reach
// each other through the hosts' published ports.
func TestContainersWithOneAddress(t *testing.T) {
	t.Parallel()
	if !netlab.Private() {
		tier.Unavailable(t, "network namespaces are not available")
	}
	machines, err := netlab.New(2)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(machines.Close)
	for i := range 2 {
		err := machines.Behind(i, false)
		if err == nil {
			err = machines.Publish(i, 4001)
		}
		if errors.Is(err, netlab.ErrNoNAT) {
			tier.Unavailable(t, "%v", err)
		} else if err != nil {
			t.Fatal(err)
		}
	}
	const network = "containers"
	a := start(t, machines, 0, spec{Network: network, Advertise: machines.Addr(0) + ":4001"})
	b := start(t, machines, 1, spec{Network: network, Advertise: machines.Addr(1) + ":4001", Peers: []string{machines.Addr(0)}})
	for _, n := range []*node{a, b} {
		n.until(20*time.Second, "the peer responds", reaches(1))
		if r := n.report(); len(r.Notes) > 0 {
			t.Errorf("notes: %q", r.Notes)
		}
	}
	// The node without a seed address reconnects after its peer restarts.
	b.kill()
	a.until(20*time.Second, "the peer stops responding", reaches(0))
	start(t, machines, 1, spec{Network: network, Advertise: machines.Addr(1) + ":4001", Peers: []string{machines.Addr(0)}})
	a.until(20*time.Second, "the peer responds again", reaches(1))
}
