package host

import (
	"errors"
	"fmt"
	"strings"

	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/logstore"
)

// FailedDiskFull is the failure of a call that was not sent because it adds data while disks are full.
const FailedDiskFull core.Failure = 102

// DiskFull reports whether commands that add data must be rejected, because the disk of this member is full or because too
// few voters have space. A single full disk on another member does not stop the group: that member stalls once it has no
// space at all, and catches up later.
func (g *Group) DiskFull() bool {
	return g.store.keeper != nil && g.store.keeper.space().Full || g.State().QuorumFull
}

// RejectForSpace counts a call that is rejected because of DiskFull, and returns the cause, which names the disks.
func (g *Group) RejectForSpace() error {
	g.metrics.countOutcome(FailedDiskFull)
	if k := g.store.keeper; k != nil && k.space().Full {
		return fmt.Errorf("on %s, %s", g.Names().Describe(g.svc.node.ID()), describeSpace(k.space()))
	}
	var full []string
	for _, m := range g.State().Members {
		if m.DiskFull {
			full = append(full, g.Names().Describe(m.Peer))
		}
	}
	return errors.New("too few voters have free space; the stores of these members are below their reserves: " + strings.Join(full, ", "))
}

// describeSpace describes a store whose disk is full.
func describeSpace(s logstore.Space) string {
	if s.Shortage != "" {
		return s.Shortage + "; writes that add data are rejected until files are removed or the limit is raised"
	}
	return fmt.Sprintf("the store has %d MiB of free space and a reserve of %d MiB; writes that add data are rejected until space is freed",
		s.Free>>20, s.Reserve>>20)
}
