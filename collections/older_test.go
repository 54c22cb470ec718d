package collections_test

import (
	"io"
	"testing"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/id"
)

// v2Command is replica.Command as of version 2.
type olderCommand struct {
	Type  uint64
	Since uint64
	If    []replica.Check
	Do    []replica.Op
}

// v2StateMachine is the state machine of a version 2 replica.
type olderMachine struct {
	kind string
	*replica.Replica
}

func (m olderMachine) Signature() id.ID {
	return id.ID{}.Derive([]byte("mosaik collection v1"), []byte(m.kind))
}

func (m olderMachine) Apply(ctx groups.ApplyContext, c olderCommand) replica.Result {
	at := replica.LogPosition{Version: uint64(ctx.Index), Time: ctx.Time.UnixNano()}
	return m.Replica.Apply(at, &replica.Command{Type: c.Type, Since: c.Since, If: c.If, Do: c.Do})
}

func (m olderMachine) Query(struct{}) (none replica.Result) { return none }

func (m olderMachine) Snapshot() (groups.View, error) { return olderView{m.Freeze()}, nil }

func (m olderMachine) Restore(r io.Reader) error { return m.Replica.Restore(r) }

type olderView struct{ *replica.Frozen }

func (olderView) Release() {}

// joinAsV2 makes a node join a collection as a version 2 replica.
func older(t *testing.T, net *mosaik.Network, kind string, rows replica.Kind, name string) *groups.Group[olderCommand, struct{}, replica.Result] {
	t.Helper()
	g, err := groups.Join(net, groups.OpenKey("collection "+name), func() olderMachine { return olderMachine{kind, replica.New(rows)} })
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { g.Close() })
	if err := g.When().Online(t.Context()); err != nil {
		t.Fatal(err)
	}
	return g
}
