package discovery

import (
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/internal/rendezvous/local"
)

// A node that is not to be listed learns of all others, and none of them ever has a sign of it.
func TestUnlistedNodeLeavesNoTrace(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		nodes := w.nodes(3, nodeOptions{})
		var heard []*listener
		for _, n := range nodes {
			heard = append(heard, n.listen(t))
		}
		quiet := w.start(nodeOptions{unlisted: true, bootstrap: nodes[:1]})
		eventually(t, time.Minute, "the quiet node sees all", func() bool { return quiet.Catalog().Len() == 3 })
		nodes = append(nodes, w.node(nodes[1]))
		meet(t, time.Minute, nodes...)
		if err := quiet.SyncWith(t.Context(), nodes[0].host.Addr()); err != nil {
			t.Fatal(err)
		}
		if n := quiet.Catalog().Len(); n != 4 {
			t.Errorf("the quiet node sees %d nodes after a comparison, want 4", n)
		}
		time.Sleep(2 * time.Minute) // comparisons, signs of life, other neighbours
		quiet.stop()
		time.Sleep(time.Second)
		for i, n := range nodes {
			if _, there := n.Catalog().Get(quiet.self); there || n.Catalog().Len() != 3 {
				t.Errorf("node %d has %d peers, the quiet one among them: %v", i, n.Catalog().Len(), there)
			}
			if st := n.Status(); st.Tombstones != 0 || len(st.Refused) != 0 {
				t.Errorf("node %d has noticed the quiet one: %d departures\n%s", i, st.Tombstones, st)
			}
		}
		for i, l := range heard {
			if n := l.count(func(e Event) bool { return e.Peer == quiet.self }); n != 0 {
				t.Errorf("node %d has %d events of the quiet one", i, n)
			}
		}
	})
}

// The same-host registry tells such a node of the others, and has nothing of it.
func TestUnlistedNodeIsNotInTheRegistry(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	o := nodeOptions{registry: true, Config: Config{RegistryDir: registryDir(t)}}
	a := w.start(o)
	o.unlisted = true
	quiet := w.start(o)
	eventually(t, time.Minute, "the quiet node sees the other", func() bool { return quiet.sees(a) })
	reg, err := local.Open(o.RegistryDir, w.network, PeerID{})
	if err != nil {
		t.Fatal(err)
	}
	found, err := reg.List()
	if err != nil || len(found) != 1 || found[0].Addr.ID != a.self {
		t.Errorf("the registry lists %v, %v; want the other node alone", found, err)
	}
}
