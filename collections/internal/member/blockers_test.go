package member

import (
	"testing"
	"testing/synctest"
	"time"
)

// A caller visits many blocked keys in turn, after earlier waiters have filled the table.
func TestManyBlockersExceedTheirLimits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const keys = 300
		var b blockers
		for turn := range uint64(2 * maxBlockers) {
			b.record(keys+turn, probeDelay)
		}
		removed := make(map[uint64]bool)
		for i := range uint64(10 * blockedRounds * keys) {
			exceeded := b.record(i%keys, probeDelay)
			if exceeded {
				removed[i%keys] = true
			}
			time.Sleep(300 * time.Millisecond)
		}
		if len(removed) != keys || len(b.byTurn) > maxBlockers {
			t.Errorf("%d of %d waiters were removed, and the table has %d entries", len(removed), keys, len(b.byTurn))
		}
	})
}
