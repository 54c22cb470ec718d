package replica

import (
	"testing"

	"github.com/mosaik-go/mosaik/internal/bridge/grouphistory"
)

// These effects depend on more than the action; TestEffectMatchesBehavior covers the others.
func TestEffect(t *testing.T) {
	const write, noWrite, failed = grouphistory.EffectWrite, grouphistory.EffectNoWrite, grouphistory.EffectFailed
	put := []Op{{Act: Put}}
	for name, c := range map[string]struct {
		ops  []Op
		res  Result
		lock bool
		want grouphistory.Effect
	}{
		"a repetition":                  {ops: put, res: Result{Replayed: true}, want: noWrite},
		"a repetition without a result": {ops: put, res: Result{Replayed: true, Problem: ResultDropped}, want: noWrite},
		"an earlier sequence number":    {ops: put, res: Result{Replayed: true, Problem: Duplicate}, want: noWrite},
		"a repeated failure":            {ops: put, res: Result{Replayed: true, Problem: CheckFailed}, want: failed},
		"a lock that is held":           {ops: []Op{{Act: Grant}}, lock: true, want: failed},
		"a lock's renewal":              {ops: put, lock: true, want: noWrite},
		"a lock's renewal with Edit":    {ops: []Op{{Act: Edit}}, lock: true, want: noWrite},
		"a cursor's renewal":            {ops: []Op{CommitCursorOp(CursorRef{}, 0, 1)}, want: noWrite},
		"a missing target and a write":  {ops: []Op{{Act: SetValue}, {Act: Push}}, want: write},
		"an insertion at the beginning": {ops: []Op{ListOp(Insert, 0, "")}, want: write},
		"an insertion at the end":       {ops: []Op{ListOp(Insert, Last, "")}, want: write},
	} {
		if got := new(NewCommand(0, c.ops...)).Effect(&c.res, c.lock); got != c.want {
			t.Errorf("%s has effect %d, want %d", name, got, c.want)
		}
	}
}

// A user's write is not mistaken for a dropped command because it has the same condition.
func TestWriteWithoutPositionIsNotDropped(t *testing.T) {
	c := Command{Since: NoPosition, Do: []Op{{Act: Put}}}
	if res := New(KindTable).Apply(LogPosition{Version: 1}, &c); res.Problem == DroppedByMerge {
		t.Errorf("got %+v", res)
	}
}
