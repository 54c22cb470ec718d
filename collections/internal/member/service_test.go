package member

import (
	"testing"

	"github.com/mosaik-go/mosaik/collections/internal/coding"
	"github.com/mosaik-go/mosaik/collections/internal/engine"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/status"
	"github.com/mosaik-go/mosaik/testnet"
)

// A handle that is opened while the last handle is closing keeps the collection in the status and the metrics.
func TestOpenDuringLastClose(t *testing.T) {
	t.Parallel()
	s, err := serviceOf(testnet.Loopback(t, 1).Node(0))
	if err != nil {
		t.Fatal(err)
	}
	types, err := coding.TypesOf(coding.PairOf[int, int, string]{}, nil)
	if err != nil {
		t.Fatal(err)
	}
	i, group := &instance{Kind: engine.KindMap, Name: "m"}, id.Of("group")
	reported := func() status.Collection {
		n := status.Node{Groups: []status.Group{{ID: group}}}
		s.Describe(&n)
		return n.Groups[0].Collection
	}
	open := func() *member {
		c := &member{Collection: new(engine.Collection)}
		if c.indexed, err = i.addHandle(c, types, 0, nil); err != nil {
			t.Fatal(err)
		}
		s.register(i, group)
		return c
	}
	first := open()
	if _, last := i.removeHandle(first, first.indexed); !last {
		t.Error("another handle is open")
	}
	second := open()
	s.unregister(i, group) // on behalf of the first handle
	if got := reported(); got.Name != "m" {
		t.Errorf("with a handle the status has %+v", got)
	}
	i.removeHandle(second, second.indexed)
	s.unregister(i, group)
	if got := reported(); got.Name != "" {
		t.Errorf("without a handle the status has %+v", got)
	}
}
