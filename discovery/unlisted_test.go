package discovery

import (
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/internal/net/rendezvous/local"
)

// An unlisted node learns of all peers, but never appears in their catalogs, events or status.
func TestUnlistedNodeLeavesNoTrace(t *testing.T) {
	runSim(t, func(t *testing.T, w *simNetwork) {
		nodes := w.nodes(3, nodeOptions{})
		var recorders []*eventRecorder
		for _, n := range nodes {
			recorders = append(recorders, n.recordEvents(t))
		}
		unlisted := w.start(nodeOptions{unlisted: true, bootstrap: nodes[:1]})
		eventually(t, time.Minute, "the unlisted node sees all peers", func() bool { return unlisted.Catalog().Len() == 3 })
		nodes = append(nodes, w.node(nodes[1]))
		waitConverged(t, time.Minute, nodes...)
		if err := unlisted.SyncWith(t.Context(), nodes[0].host.Addr()); err != nil {
			t.Fatal(err)
		}
		if n := unlisted.Catalog().Len(); n != 4 {
			t.Errorf("the unlisted node sees %d peers after a sync, want 4", n)
		}
		time.Sleep(2 * time.Minute) // covers periodic syncs, heartbeats and neighbor rotation
		unlisted.stop()
		time.Sleep(time.Second)
		for i, n := range nodes {
			if _, found := n.Catalog().Get(unlisted.self); found || n.Catalog().Len() != 3 {
				t.Errorf("node %d has %d peers, want 3; lists the unlisted node: %v", i, n.Catalog().Len(), found)
			}
			if st := n.Status(); st.Tombstones != 0 || len(st.Refused) != 0 {
				t.Errorf("node %d has noticed the unlisted node: %d tombstones\n%s", i, st.Tombstones, st)
			}
		}
		for i, l := range recorders {
			if n := l.count(func(e Event) bool { return e.Peer == unlisted.self }); n != 0 {
				t.Errorf("node %d has %d events about the unlisted node, want 0", i, n)
			}
		}
	})
}

// An unlisted node finds its peers in the same-host registry, but is not published there.
func TestUnlistedNodeIsNotInTheRegistry(t *testing.T) {
	t.Parallel()
	w := newSimNetwork(t)
	o := nodeOptions{registry: true, RegistryDir: registryDir(t)}
	a := w.start(o)
	o.unlisted = true
	unlisted := w.start(o)
	eventually(t, time.Minute, "the unlisted node sees its peer", func() bool { return unlisted.sees(a) })
	reg, err := local.Open(o.RegistryDir, w.network, PeerID{})
	if err != nil {
		t.Fatal(err)
	}
	found, err := reg.List()
	if err != nil || len(found) != 1 || found[0].Addr.ID != a.self {
		t.Errorf("the registry lists %v, %v; want only the listed node", found, err)
	}
}
