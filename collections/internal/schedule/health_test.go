package schedule

import (
	"testing"
	"time"
)

// The gap after Friday's tick is three days, but that does not make it a repetition of Thursday's.
func TestMovedTickOfUnevenExpression(t *testing.T) {
	s, err := ParseCron("0 1 * * 1-5", time.UTC)
	if err != nil {
		t.Fatal(err)
	}
	thursday := time.Date(2026, time.January, 1, 0, 0, 0, 0, time.UTC)
	if tick, moved := MovedTick(s, thursday.Add(3*time.Hour), thursday.Add(25*time.Hour+30*time.Minute)); moved {
		t.Errorf("the tick at %v is skipped", tick)
	}
	if _, moved := MovedTick(s, thursday.Add(30*time.Minute), thursday.Add(2*time.Hour)); !moved {
		t.Error("the job runs twice on Thursday")
	}
}
