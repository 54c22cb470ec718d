package core

import (
	"fmt"
	"strings"
	"testing"

	"github.com/mosaik-go/mosaik/groups/internal/calls"
)

// Submit enforces the size and window limits of a session.
//
// defects: 30
func TestSubmitLimits(t *testing.T) {
	t.Parallel()
	c := newCluster()
	c.configure = func(cfg *Config) { cfg.MaxEntryBytes, cfg.MaxPendingCalls, cfg.MaxPendingBytes = 100, 3, 150 }
	n := c.start("a", nil)
	n.submit(strings.Repeat("x", 101), 1, false)
	n.submit(strings.Repeat("y", 100), 1, false)
	n.submit(strings.Repeat("z", 51), 1, false)
	n.submit("1", 1, false)
	n.submit("2", 1, false)
	n.submit("3", 1, false)
	want := []string{"x too large", "z overloaded", "3 overloaded"}
	for i, w := range want {
		first, reason, _ := strings.Cut(w, " ")
		if i >= len(n.outcomes) || !strings.HasPrefix(n.outcomes[i], first) || !strings.HasSuffix(n.outcomes[i], reason) {
			t.Fatalf("outcomes %q, want %q", n.outcomes, want)
		}
	}
	n.outcomes = nil
	n.eng.Stop(c.now)
	n.submit("late", 1, false)
	if got := strings.Join(n.outcomes, ";"); !strings.Contains(got, "1 failed: closed;2 failed: closed") || !strings.HasSuffix(got, "late failed: closed") {
		t.Errorf("outcomes after Stop: %q", got)
	}
}

// The leader batches queued calls up to MaxEntryBytes and keeps at most MaxInflight entries uncommitted.
func TestBatchingRespectsLimits(t *testing.T) {
	t.Parallel()
	c := newCluster()
	c.configure = func(cfg *Config) { cfg.MaxEntryBytes = 1000 }
	c.formGroup("a", "b", "c")
	l := c.leader()
	last, _ := l.eng.log.LastIndex()
	for i := range 100 {
		l.submit(fmt.Sprintf("%03d%s", i, strings.Repeat(".", 97)), 1, false)
		if now, _ := l.eng.log.LastIndex(); now-last > uint64(l.eng.cfg.MaxInflight) {
			t.Fatalf("%d entries are uncommitted", now-last)
		}
	}
	c.settle()
	if len(l.log) != 100 || len(c.followers()[0].log) != 100 {
		t.Fatalf("%d and %d of 100 are applied", len(l.log), len(c.followers()[0].log))
	}
	now, _ := l.eng.log.LastIndex()
	entries, err := l.eng.log.Entries(last+1, now+1, 1<<30)
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range entries {
		if len(e.Data) > 1000+2*calls.RunOverhead {
			t.Errorf("an entry of %d bytes", len(e.Data))
		}
	}
	if len(entries) > 25 {
		t.Errorf("%d entries for 100 calls of 100 bytes", len(entries))
	}
}
