package daemon

import (
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/collections"
)

// The retention goes only to logs, and the quota only to the kinds that have one, so that no collection warns about them.
func TestOptionsForKind(t *testing.T) {
	cfg := Config{Quota: new(int64(1)), Retention: []collections.Option{collections.KeepBytes(1), collections.KeepFor(time.Hour)}}
	for kind, want := range map[string]int{"map": 1, "queue": 1, "log": 2, "lock": 0, "keyedlock": 0} {
		if got := len(cfg.optionsFor(kind)); got != want {
			t.Errorf("a %s gets %d options, want %d", kind, got, want)
		}
	}
}
