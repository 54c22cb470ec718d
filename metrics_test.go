package mosaik_test

import (
	"fmt"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/streams"
)

// tally is a state machine that sums amounts.
type tally struct{ sum int64 }

func newTally() *tally                                           { return new(tally) }
func (*tally) Signature() id.ID                                  { return id.Of("metric names tally") }
func (t *tally) Apply(_ groups.ApplyContext, amount int64) int64 { t.sum += amount; return t.sum }
func (t *tally) Query(struct{}) int64                            { return t.sum }

// Networks in one process can share a registerer, even if their groups and streams have the same names. Closed groups
// and streams leave no series behind.
func TestMetricsOfSeveralNetworks(t *testing.T) {
	t.Parallel()
	reg := prometheus.NewRegistry()
	series := func() (n int) {
		families, err := reg.Gather()
		if err != nil {
			t.Fatal(err)
		}
		for _, f := range families {
			n += len(f.GetMetric())
		}
		return n
	}
	key := groups.RandomKey()
	var nets []*mosaik.Network
	for _, name := range []string{"metrics one", "metrics two", "metrics two"} {
		nets = append(nets, open(t, name, mosaik.WithMetrics(reg)))
	}
	use := func(round int) (peak int) {
		for _, net := range nets {
			g, err := groups.Join(net, key, newTally, groups.WithName("tallies"))
			if err != nil {
				t.Fatal(err)
			}
			defer g.Close()
			other, err := groups.Join(net, groups.RandomKey(), newTally, groups.WithName("tallies"))
			if err != nil {
				t.Fatal(err)
			}
			defer other.Close()
			p, err := streams.Produce[int](net, streams.Named(fmt.Sprint("ticks ", round)))
			if err != nil {
				t.Fatal(err)
			}
			defer p.Close()
		}
		return series()
	}
	use(0)
	before := series()
	for round := range 5 {
		if peak := use(round); peak <= before {
			t.Errorf("%d series with groups, %d without", peak, before)
		}
	}
	if after := series(); after > before+8 { // allows for new rejection reasons
		t.Errorf("%d series remain after closing the groups and streams, %d before", after, before)
	}
}
