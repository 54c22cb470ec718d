package genesis

import (
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/wire"
)

// A request without a response is resent quickly. Calls are resent less often, because they are large and take time on
// a slow link.
func TestMergerResendsRequests(t *testing.T) {
	t.Parallel()
	own, into := ID{1}, ID{2}
	state := &MergeState{Phase: Frozen, Into: into, Attempt: 1}
	var m Merger
	var now time.Duration
	sent := func(want Step) (n int) {
		t.Helper()
		for end := now + time.Second; now < end; now += 50 * time.Millisecond {
			switch act := m.Next(&View{Now: now, MergeState: state}); act.Step {
			case want:
				n++
			case DoNothing:
			default:
				t.Fatalf("step %d, want %d", act.Step, want)
			}
		}
		return n
	}
	if n := sent(RequestAbsorb); n != 4 {
		t.Errorf("asked %d times in a second, want 4", n)
	}
	m.HandleVerdict(now, state, own, &wire.Verdict{Of: into, Attempt: 1, Verdict: wire.Granted})
	if n := sent(SendPending); n != 1 {
		t.Errorf("calls sent %d times in a second, want 1", n)
	}
	if n := sent(SendPending); n != 1 {
		t.Errorf("calls sent %d times in the next second, want 1", n)
	}
}

// A message with calls is neither resent nor abandoned while it is in transit or being replicated.
func TestMergerWaitsForCallsInTransit(t *testing.T) {
	t.Parallel()
	own, into := ID{1}, ID{2}
	v := &View{MergeState: &MergeState{Phase: Frozen, Into: into, Attempt: 1}}
	var m Merger
	m.Next(v)
	m.HandleVerdict(0, v.MergeState, own, &wire.Verdict{Of: into, Attempt: 1, Verdict: wire.Granted})
	m.Next(v)
	for ; v.Now < time.Minute; v.Now += time.Second {
		v.Transferring = v.Now < 20*time.Second
		if got := m.Next(v).Step; got != DoNothing {
			t.Fatalf("step %d after %v", got, v.Now)
		}
	}
	v.Now = 3 * time.Minute
	if got := m.Next(v).Step; got != DoThaw {
		t.Errorf("step %d without a response, want %d", got, DoThaw)
	}
}
