package engine

import (
	"context"
	"testing"

	"github.com/mosaik-go/mosaik/collections/internal/coding"
	"github.com/mosaik-go/mosaik/collections/internal/exchange"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
)

// previousMember responds like a member of v0.14 whose queue has a delayed job at each end, and two ready ones between them.
type previousMember struct{ Backend }

func (previousMember) Perform(_ context.Context, x exchange.Exchange, _ exchange.CallMode) error {
	switch x := x.(type) {
	case *exchange.ReadRow:
		x.Found, x.Row.Key, x.Row.Job.State = true, "delayed", replica.JobDelayed
	case *exchange.ReadPage:
		key := map[bool]string{true: "lowest", false: "highest"}[x.Order == exchange.AscendingOrder]
		if x.State == nil || *x.State != replica.JobReady {
			key = "delayed"
		}
		x.Rows = []replica.JobRow{{Row: replica.Row{Key: key}}}
	}
	return nil
}

func TestPopReadsReadyJobFromPreviousRelease(t *testing.T) {
	types, err := coding.TypesOf(coding.PairOf[int, int, string]{}, nil)
	if err != nil {
		t.Fatal(err)
	}
	c := new(Collection)
	c.SetBackend(previousMember{})
	c.SetTypes(types)
	for act, want := range map[replica.Action]string{replica.PopMin: "lowest", replica.PopMax: "highest"} {
		r := opaqueRemoval{c, replica.NewCommand(0, replica.Op{Act: act})}
		if _, next, err := r.readNext(t.Context()); err != nil || next.Key != want {
			t.Errorf("readNext returns %+v and %v, want the key %q", next, err, want)
		}
	}
}
