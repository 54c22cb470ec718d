package pebble_test

import (
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/testnet"
)

// New members fetch the parts, whether or not they have a store. A member that was away fetches only what it missed.
func TestPartsAreFetchedOnlyIfMissing(t *testing.T) {
	t.Parallel()
	cl := startArchive(t, 3, keepAll)
	cl.write(0, 30)
	cl.waitCompacted(0, 1, 2)
	cl.waitFiles(2, 30, 30)
	cl.stop(2)
	cl.write(0, 10)
	cl.waitCompacted(0, 1)
	before := cl.metric(2, "snapshot_received_bytes_total")
	cl.restart(2)
	durable, volatile := cl.add(vfs.NewMem()), cl.add(nil)
	cl.check(0, 1, 2, durable, volatile)
	if n := cl.metric(2, "snapshot_received_bytes_total") - before; n < 5*testPartSize || n > 12*testPartSize {
		t.Errorf("the member missed 10 parts and fetched %.1f", n/testPartSize)
	}
	cl.waitFiles(durable, 40, 40)
}

// A group without stores keeps its parts in memory. A new member gets them from several members.
func TestPartsInMemory(t *testing.T) {
	t.Parallel()
	simulated(t, func(t *testing.T, sim *testnet.Sim) {
		cl := newArchiveCluster(t, sim.Net, 3, 20)
		for range 3 {
			cl.add(nil)
		}
		cl.waitVoters(3)
		cl.write(0, 30)
		cl.waitCompacted(0, 1, 2)
		cl.check(cl.add(nil, groups.WithPreference(groups.Observer)))
		for i := range 3 {
			if n := cl.metric(i, "snapshot_sent_bytes_total"); !cl.groups[i].IsLeader() && n < testPartSize {
				t.Errorf("follower %d sent only %v bytes", i, n)
			}
		}
	})
}
