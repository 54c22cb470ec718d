package replica

import (
	"bytes"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// After any operation, Size is the sum over the rows, MaxGrowth bounds its growth, and DryRun predicts it. A restored
// replica has the same size and quota.
func TestSize(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	t.Parallel()
	rng := rand.New(rand.NewPCG(1, 2))
	text := func() Text { return Text(strings.Repeat("x", rng.IntN(5))) }
	priority := func() Text { return Text(strings.Repeat("x", rng.IntN(3))) + "\x00" }
	for kind, actions := range map[Kind][]Action{
		KindTable: {Put, Put, Put, Put, Edit, Delete, DeleteRange, Clear, SetQuota},
		KindList:  {Insert, Insert, Insert, Insert, Insert, Replace, Remove, Swap, Truncate, Clear, SetQuota},
		KindQueue: {Push, Push, Push, Schedule, PopMin, PopMax, SetPriority, SetValue, Delete, DeleteRange, Claim, Retry, Clear, SetQuota},
	} {
		r, typ := New(kind), RowType{Value: "v"}
		r.Apply(LogPosition{Version: 1, Time: 1}, &Command{Do: []Op{{Act: Declare, Value: "v", At: 4}}})
		for v := uint64(2); v < 1000; v++ {
			op := Op{Act: actions[rng.IntN(len(actions))], Key: text(), To: priority(), Value: text(), At: rng.Uint64N(4), With: rng.Uint64N(4), TTL: rng.Int64N(9)}
			cmd := NewCommand(typ.Digest(), op)
			before, predicted, _ := r.Freeze().DryRun(cmd, int64(v))
			r.Apply(LogPosition{Version: v, Time: int64(v)}, &cmd)
			var sum int64
			for row := range r.Freeze().Rows() {
				sum += int64(len(row.Key) + len(row.Priority) + len(row.New.Data))
			}
			if r.Size() != sum || predicted != sum || sum-before > cmd.MaxGrowth() {
				t.Fatalf("after %+v the size is %d, want %d; the dry run went from %d to %d", op, r.Size(), sum, before, predicted)
			}
			var state bytes.Buffer
			restored := New(kind)
			if _, err := r.Freeze().WriteTo(&state); err != nil {
				t.Fatal(err)
			}
			if err := restored.Restore(&state); err != nil || restored.Size() != sum || restored.Quota() != r.Quota() {
				t.Fatalf("restored with size %d and quota %d, want %d and %d; %v", restored.Size(), restored.Quota(), sum, r.Quota(), err)
			}
		}
	}
}
