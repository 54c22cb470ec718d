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
func TestContainersWithSameAddress(t *testing.T) {
	t.Parallel()
	if !netlab.Private() {
		tier.Unavailable(t, "network namespaces are not available")
	}
	lab, err := netlab.New(2)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(lab.Close)
	for i := range 2 {
		err := lab.AddNAT(i, false)
		if err == nil {
			err = lab.Publish(i, 4001)
		}
		if errors.Is(err, netlab.ErrNoNAT) {
			tier.Unavailable(t, "%v", err)
		} else if err != nil {
			t.Fatal(err)
		}
	}
	const network = "containers"
	a := start(t, lab, 0, nodeSpec{Network: network, Advertise: lab.Addr(0) + ":4001"})
	b := start(t, lab, 1, nodeSpec{Network: network, Advertise: lab.Addr(1) + ":4001", Peers: []string{lab.Addr(0)}})
	for _, n := range []*node{a, b} {
		n.await(20*time.Second, "the peer responds", reaches(1))
		if r := n.report(); len(r.Notes) > 0 {
			t.Errorf("notes: %q", r.Notes)
		}
	}
	// The node without a seed address reconnects after its peer restarts.
	b.kill()
	a.await(20*time.Second, "the peer stops responding", reaches(0))
	start(t, lab, 1, nodeSpec{Network: network, Advertise: lab.Addr(1) + ":4001", Peers: []string{lab.Addr(0)}})
	a.await(20*time.Second, "the peer responds again", reaches(1))
}
