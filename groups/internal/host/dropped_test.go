package host

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
)

// The writes of several merges add up, and the report ends 24 hours after the last merge.
func TestDropReportExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var r *dropReport
		for _, step := range []struct {
			after  time.Duration
			from   byte // zero if there is no merge
			writes wire.Drops
			want   string
		}{
			{0, 1, wire.Drops{Writes: 1, Bound: wire.Exact}, "a merge has dropped 1 acknowledged write of history 0100000000"},
			{0, 1, wire.Drops{Writes: 1, Bound: wire.Exact}, "a merge has dropped 1 acknowledged write of history 0100000000"},
			{23 * time.Hour, 2, wire.Drops{Writes: 2, Bound: wire.AtMost}, "2 merges have dropped up to 3 acknowledged writes, most recently of history 0200000000"},
			{23 * time.Hour, 0, wire.Drops{}, "2 merges have dropped up to 3 acknowledged writes, most recently of history 0200000000"},
			{time.Hour, 0, wire.Drops{}, ""},
			{0, 3, wire.Drops{Writes: 4, Bound: wire.Exact}, "a merge has dropped 4 acknowledged writes of history 0300000000"},
			{0, 4, wire.Drops{Writes: 1}, "2 merges have dropped an unknown number of acknowledged writes, most recently of history 0400000000"},
		} {
			time.Sleep(step.after)
			if step.from != 0 {
				r = r.with(core.HistoryID{step.from}, step.writes, "")
			}
			if got := r.summary(); got != step.want {
				t.Errorf("note %q, want %q", got, step.want)
			}
		}
	})
}
