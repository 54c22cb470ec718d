package core

import (
	"testing"

	"github.com/mosaik-go/mosaik/internal/bridge/grouphistory"
)

// effectList is an Auditor that knows the effects of the first commands.
type effectList struct {
	Auditor
	known []grouphistory.Effect
}

func (l *effectList) Effects() grouphistory.EffectRecorder { return l }

func (l *effectList) Effect(index uint64) grouphistory.Effect {
	if index > uint64(len(l.known)) {
		return grouphistory.EffectUnknown
	}
	return l.known[index-1]
}

// A command whose effect is unknown counts as a write only once it is applied. A rival would otherwise give up its state for a
// service that has only background commands.
func TestUnappliedCommandIsNoWrite(t *testing.T) {
	t.Parallel()
	c := newCluster()
	c.formGroup("a")
	r, effects := c.leader().eng, new(effectList)
	r.SetAuditor(effects)
	deliver := func() {
		r.userIndex++
		r.delivered++
		r.uptime.lastCommand.index = r.delivered
	}
	want := func(writes bool, when string) {
		t.Helper()
		if got := r.merger.hasAppliedWrites(); got != writes {
			t.Errorf("hasAppliedWrites = %v %s", got, when)
		}
	}
	deliver()
	want(false, "before a background command is applied")
	r.applied, effects.known = r.delivered, []grouphistory.Effect{grouphistory.EffectNoWrite}
	want(false, "after a background command is applied")
	deliver()
	want(false, "before the next command is applied")
	r.applied = r.delivered
	deliver() // the state machine of a busy group is always behind
	want(true, "after a command with an unknown effect is applied")
}
