package discovery

import (
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/internal/rendezvous/local"
)

// An unlisted node learns of all peers, but never appears in their catalogs, events or status.
func TestUnlistedNodeLeavesNoTrace(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		nodes := w.nodes(3, nodeOptions{})
		var heard []*listener
		for _, n := range nodes {
			heard = append(heard, n.listen(t))
		}
		quiet := w.start(nodeOptions{unlisted: true, bootstrap: nodes[:1]})
		eventually(t, time.Minute, "the unlisted node sees all peers", func() bool { return quiet.Catalog().Len() == 3 })
		nodes = append(nodes, w.node(nodes[1]))
		meet(t, time.Minute, nodes...)
		if err := quiet.SyncWith(t.Context(), nodes[0].host.Addr()); err != nil {
			t.Fatal(err)
		}
		if n := quiet.Catalog().Len(); n != 4 {
			t.Errorf("the unlisted node sees %d peers after a sync, want 4", n)
		}
		time.Sleep(2 * time.Minute) // covers periodic syncs, heartbeats and neighbor rotation
		quiet.stop()
		time.Sleep(time.Second)
		for i, n := range nodes {
			if _, there := n.Catalog().Get(quiet.self); there || n.Catalog().Len() != 3 {
				t.Errorf("node %d has %d peers, want 3; lists the unlisted node: %v", i, n.Catalog().Len(), there)
			}
			if st := n.Status(); st.Tombstones != 0 || len(st.Refused) != 0 {
				t.Errorf("node %d has noticed the unlisted node: %d tombstones\n%s", i, st.Tombstones, st)
			}
		}
		for i, l := range heard {
			if n := l.count(func(e Event) bool { return e.Peer == quiet.self }); n != 0 {
				t.Errorf("node %d has %d events about the unlisted node, want 0", i, n)
			}
		}
	})
}

// An unlisted node finds its peers in the same-host registry, but is not published there.
func TestUnlistedNodeIsNotInTheRegistry(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	o := nodeOptions{registry: true, Config: Config{RegistryDir: registryDir(t)}}
	a := w.start(o)
	o.unlisted = true
	quiet := w.start(o)
	eventually(t, time.Minute, "the unlisted node sees its peer", func() bool { return quiet.sees(a) })
	reg, err := local.Open(o.RegistryDir, w.network, PeerID{})
	if err != nil {
		t.Fatal(err)
	}
	found, err := reg.List()
	if err != nil || len(found) != 1 || found[0].Addr.ID != a.self {
		t.Errorf("the registry lists %v, %v; want only the listed node", found, err)
	}
}
