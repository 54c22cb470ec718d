package collections_test

import (
	"io"
	"testing"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/codec"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/id"
)

// v2Command is replica.Command as of version 2.
type v2Command struct {
	Type  uint64
	Since uint64
	If    []replica.Check
	Do    []replica.Op
}

// v2StateMachine is the state machine of a version 2 replica.
type v2StateMachine struct {
	kind  string
	state replica.Opaque
}

func (m v2StateMachine) Signature() id.ID {
	return id.ID{}.Derive([]byte("mosaik collection v1"), []byte(m.kind))
}

func (m v2StateMachine) Apply(ctx groups.ApplyContext, c v2Command) replica.Result {
	at := replica.LogPosition{Version: uint64(ctx.Index), Time: ctx.Time.UnixNano()}
	return m.state.Apply(at, &replica.Command{Type: c.Type, Since: c.Since, If: c.If, Do: c.Do})
}

func (m v2StateMachine) Query(struct{}) (none replica.Result) { return none }

func (m v2StateMachine) Snapshot() (groups.View, error) { return v2View{m.state.Snapshot()}, nil }

func (m v2StateMachine) Restore(r io.Reader) error { return m.state.Restore(r) }

type v2View struct{ io.WriterTo }

func (v2View) Release() {}

// joinAsV2 makes a node join a collection as a version 2 replica.
func joinAsV2(t *testing.T, net *mosaik.Network, kind string, rows replica.Kind, name string) *groups.Group[v2Command, struct{}, replica.Result] {
	t.Helper()
	g, err := groups.Join(net, groups.OpenKey("collection "+name), func() v2StateMachine { return v2StateMachine{kind, replica.NewOpaque(rows)} },
		groups.WithCodec[v2Command](v2Codec{codec.Must(codec.For[v2Command]())}))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { g.Close() })
	if err := g.When().Online(t.Context()); err != nil {
		t.Fatal(err)
	}
	return g
}

// v2Codec is a wrapper like replica.Codec, so its members announce a plain description.
type v2Codec struct{ codec.Codec[v2Command] }

func (c v2Codec) String() string { return codec.Description(c.Codec) }

func (c v2Codec) Resolve(description string) (codec.Decoder[v2Command], error) {
	return codec.Resolve(c.Codec, description)
}
