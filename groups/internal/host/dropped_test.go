package host

import (
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/core"
)

// The writes of several merges add up, and the report ends 24 hours after the last merge.
func TestDropReportExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := applier{Group: &Group{log: slog.New(slog.DiscardHandler), metrics: new(groupMetrics)}}
		for _, step := range []struct {
			after  time.Duration
			writes writeCount
			want   string
		}{
			{0, writeCount{1, 1}, "a merge has dropped 1 acknowledged write of history 0100000000"},
			{23 * time.Hour, writeCount{0, 2}, "2 merges have dropped up to 3 acknowledged writes, most recently of history 0100000000"},
			{23 * time.Hour, writeCount{}, "2 merges have dropped up to 3 acknowledged writes, most recently of history 0100000000"},
			{time.Hour, writeCount{}, ""},
			{0, writeCount{4, 4}, "a merge has dropped 4 acknowledged writes of history 0100000000"},
		} {
			time.Sleep(step.after)
			a.reportDropped(core.HistoryID{1}, core.HistoryID{2}, step.writes)
			if got := a.metrics.drops.Load().note(); got != step.want {
				t.Errorf("note %q, want %q", got, step.want)
			}
		}
	})
}

func TestTallyOfEqualCommands(t *testing.T) {
	for name, tc := range map[string]struct {
		seen, kept int
		want       writeCount
	}{
		"one has failed":                     {2, 1, writeCount{1, 1}},
		"the winner's own has succeeded too": {3, 3, writeCount{}},
		"the winner's own may have failed":   {3, 2, writeCount{0, 1}},
		"a snapshot hides one":               {1, 1, writeCount{0, 2}},
	} {
		x := tally{reproposed: 2, succeeded: writeCount{2, 2}, conditional: true, seen: tc.seen, kept: tc.kept}
		if got := x.dropped(); got != tc.want {
			t.Errorf("%s: %#v, want %#v", name, got, tc.want)
		}
	}
}
