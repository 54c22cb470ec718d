package pebble_test

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/internal/testutil/vtime"
)

// counters is a state machine that counts commands by name. It supports snapshots.
type counters struct {
	Sums    map[string]int
	applied int // commands applied by this instance; not part of the snapshot
}

func newCounters() *counters { return &counters{Sums: make(map[string]int)} }

func (*counters) Signature() id.ID { return id.Of("shelf v1") }

func (c *counters) Apply(_ groups.ApplyContext, name string) map[string]int {
	c.Sums[name]++
	c.applied++
	return nil
}

func (c *counters) Query(name string) map[string]int {
	if name != "" {
		return map[string]int{name: c.Sums[name]}
	}
	total := 0
	for _, n := range c.Sums {
		total += n
	}
	return map[string]int{"total": total, "applied": c.applied}
}

func (c *counters) Snapshot() (groups.View, error) {
	b, err := json.Marshal(c) // sorts the keys of maps
	return groups.BytesView(b), err
}

func (c *counters) Restore(r io.Reader) error { return json.NewDecoder(r).Decode(c) }

type countersGroup = groups.Group[string, string, map[string]int]

// A member with a compacted log restarts from its snapshot image, and applies only the entries that follow the image.
func TestRestartFromImage(t *testing.T) {
	tier.Need(t, tier.CI, "it runs several nodes on disk")
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		cl := newCluster(t, 3)
		cl.waitOnline(0, 1, 2)
		key := groups.RandomKey()
		var members [3]*countersGroup
		join := func(i int) {
			g, err := groups.Join(cl.net.Node(i), key, newCounters,
				groups.WithRetention(groups.Retention{Keep: 20, MaxEntries: 100}), fastBootstrap, groups.ExpectMembers(3))
			if err != nil {
				t.Fatal(err)
			}
			members[i] = g
		}
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
		defer cancel()
		online := func() {
			for _, g := range members {
				if err := g.When().Online(ctx); err != nil {
					t.Fatalf("%v\n%s", err, g.Status())
				}
			}
		}
		for i := range 3 {
			join(i)
		}
		online()
		total := 0
		for round := range 3 {
			for compacted := false; !compacted; {
				for range 100 {
					if _, err := members[total%3].Execute(ctx, fmt.Sprint("item ", total%50)); err != nil {
						t.Fatal(err)
					}
					total++
				}
				time.Sleep(1100 * time.Millisecond) // The status can lag the log by up to a second.
				compacted = true
				for _, g := range members {
					st := g.Status()
					compacted = compacted && st.LogCut && st.LogEntries < total/2
				}
				if ctx.Err() != nil {
					t.Fatalf("the logs were not compacted: %+v", members[0].Status())
				}
			}
			history := members[0].Status().History
			for i := range 3 {
				cl.net.Kill(i)
			}
			for i := range 3 {
				cl.net.Restart(i)
				join(i)
			}
			online()
			for i, g := range members {
				res, err := g.Query(ctx, "", groups.Strong)
				if err != nil {
					t.Fatal(err)
				}
				if res.Value["total"] != total || res.Index != groups.Index(total) {
					t.Fatalf("round %d: node %d has %d at index %d, want %d", round, i, res.Value["total"], res.Index, total)
				}
				if res.Value["applied"] > total*3/4 {
					t.Errorf("round %d: node %d applied %d of %d commands again", round, i, res.Value["applied"], total)
				}
				if g.Status().History != history {
					t.Errorf("the history changed")
				}
			}
		}
		t.Logf("%d commands", total)
	})
}
