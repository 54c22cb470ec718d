package replica

import (
	"crypto/rand"
	"strings"
	"testing"
	"time"
)

// Whatever shows in the replicated state that a queue holds jobs also shows it after a snapshot.
func TestHoldsJobsAfterSnapshot(t *testing.T) {
	push, claim := Op{Act: Push, Key: "k"}, ClaimOp("worker", time.Minute, 5)
	for name, c := range map[string]struct {
		ops  []Op
		want bool
	}{
		"pushed":        {[]Op{push}, false},
		"imported":      {[]Op{EnqueueOp(push, false, 0)}, false},
		"generated key": {[]Op{{Act: Push, Key: Text(rand.Text())}}, true},
		"paused":        {[]Op{PauseOp(true), push}, true},
		"resumed":       {[]Op{PauseOp(true), PauseOp(false), push}, false},
		"registered":    {[]Op{{Act: RegisterSchedule, Key: "daily"}}, true},
		"taken":         {[]Op{push, claim}, true},
	} {
		r, typ := newDeclared(KindQueue, 0)
		for _, op := range c.ops {
			cmd := NewCommand(typ, op)
			cmd.Managed, cmd.Format = true, LatestFormat
			if res := r.Apply(LogPosition{r.Applied().Version + 1, int64(time.Hour)}, &cmd); res.Problem != None {
				t.Fatalf("%s: %v", name, res.Problem)
			}
		}
		restored := New(KindQueue)
		if err := restored.Restore(strings.NewReader(snapshotOf(t, r))); err != nil {
			t.Fatal(err)
		}
		if got := [...]bool{r.Queue().HoldsJobs(), restored.Queue().HoldsJobs()}; got != [...]bool{c.want, c.want} {
			t.Errorf("%s: a replica and its snapshot report %v, want %v", name, got, c.want)
		}
	}
}
