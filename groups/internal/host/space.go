package host

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/internal/base/backoff"
	"github.com/mosaik-go/mosaik/internal/policy/memory"
)

// The failures of a call that was not sent because it adds data while disks or memories are full.
const (
	FailedDiskFull   core.Failure = 102
	FailedMemoryFull core.Failure = 103
)

// spacePollInterval is how often a call checks whether a full memory has recovered.
const spacePollInterval = 20 * time.Millisecond

// Full reports whether commands that add data must not be sent, because the disk or the memory of this member is full, or because
// too few voters have space. A single other member that is full does not stop the group.
func (g *Group) Full() bool {
	return g.store.diskFull() || g.svc.node.Memory.Full() || g.State().QuorumFull
}

func (gs *groupStore) diskFull() bool { return gs.keeper != nil && gs.keeper.space().Full }

// AwaitSpace admits or rejects a call that adds data. It waits until a memory has been full for [memory.Grace], because most such
// shortages end earlier, and longer while a backup is moving its states to the disk.
// The cause names the members, and is nil if the call may be sent.
func (g *Group) AwaitSpace(ctx context.Context) (failure core.Failure, cause error) {
	for {
		failure, since, cause := g.shortage()
		if cause == nil {
			return 0, nil
		}
		waited := failure == FailedMemoryFull && time.Since(g.svc.graceStart(since)) < memory.Grace && backoff.Sleep(ctx, spacePollInterval)
		if !waited {
			g.metrics.countOutcome(failure)
			return failure, cause
		}
	}
}

// shortage returns the reason for [Group.Full], and the time since which a memory has been full.
func (g *Group) shortage() (failure core.Failure, since time.Time, cause error) {
	n, s := g.svc.node, g.State()
	switch local := n.Memory.FullSince(); {
	case g.store.diskFull():
		return FailedDiskFull, since, fmt.Errorf("on %s, %s", g.Names().Describe(n.ID()), describeSpace(g.store.keeper.space()))
	case local != nil:
		return FailedMemoryFull, *local, fmt.Errorf("on %s, %s", g.Names().Describe(n.ID()), n.DescribeFullMemory())
	case !s.QuorumFull:
		return 0, since, nil
	}
	var disks, memories []string
	for _, m := range s.Members {
		if m.DiskFull {
			disks = append(disks, g.Names().Describe(m.Peer))
		} else if m.MemoryFull && m.Voter {
			memories = append(memories, g.Names().Describe(m.Peer))
		}
	}
	if len(memories) > 0 {
		return FailedMemoryFull, time.Now().Add(s.FullSince - g.svc.now()), errors.New("too few voters have free memory; these members have reached their memory limits: " + strings.Join(memories, ", "))
	}
	return FailedDiskFull, since, errors.New("too few voters have free space; the stores of these members are below their reserves: " + strings.Join(disks, ", "))
}

// describeSpace describes a store whose disk is full.
func describeSpace(s logstore.Space) string {
	if s.Shortage != "" {
		return s.Shortage + "; writes that add data are rejected until files are removed or the limit is raised"
	}
	return fmt.Sprintf("the store has %d MiB of free space and a reserve of %d MiB; writes that add data are rejected until space is freed",
		s.Free>>20, s.Reserve>>20)
}
