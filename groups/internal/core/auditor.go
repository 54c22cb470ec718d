package core

import "github.com/mosaik-go/mosaik/internal/bridge/grouphistory"

// Auditor gives a merge what the state machine knows about its commands. The engine calls it while the driver applies commands,
// and its methods must not block.
type Auditor interface {
	// Effects returns the effects of the applied commands. It returns nil if every command is a write that succeeds.
	Effects() grouphistory.EffectRecorder

	// Omitted returns the number of commands in calls that have no identical command in resolved.
	Omitted(calls, resolved []Item) int

	// NewScreen returns the screen for one merge into this member's history. It is called only if Effects is not nil.
	NewScreen(afterRecovery bool) Screen
}

// Screen is a [grouphistory.Screen] for encoded calls.
type Screen interface {
	Observes() bool
	Unalign()

	// Observe records a call of the winning history. A nil call stands for calls that the log no longer has.
	Observe(call *Item)

	// Filter returns the payload to propose for a call of the losing history. The number of commands stays the same.
	Filter(call *Item) (payload []byte)
}

// SetAuditor sets the auditor, which is nil by default. The driver calls it before it passes the first event.
func (r *Replica) SetAuditor(a Auditor) { r.merger.auditor = a }

// effects returns the effects of the applied commands, or nil if every command is a write that succeeds.
func (mg *merger) effects() grouphistory.EffectRecorder {
	if mg.auditor == nil {
		return nil
	}
	return mg.auditor.Effects()
}
