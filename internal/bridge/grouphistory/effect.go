package grouphistory

// Effect classifies an applied command, so that a merge can count the acknowledged writes that it drops.
type Effect uint8

// The effects. Each fits into two bits.
const (
	EffectWrite   Effect = iota // a user's write has succeeded
	EffectNoWrite               // a background command, or the repetition of a write that has succeeded
	EffectFailed                // a user's write has failed, or a merge has dropped the command
	EffectUnknown               // the command was not applied on this member, or too long ago
)

// EffectRecorder remembers the effects of a state machine's recent commands.
type EffectRecorder interface {
	// Effect returns the effect of the command with an index. It is safe to call concurrently with Apply.
	Effect(index uint64) Effect
}

// Merger is implemented by state machines that know what their commands do in a merge. In other state machines, every command
// counts as a write that succeeds, and is applied in the winning history.
type Merger[C any] interface {
	EffectRecorder

	// NewScreen returns the screen for one merge into the state machine's history. afterRecovery reports that an operator's
	// recovery has separated the histories. It is safe to call concurrently with Apply.
	NewScreen(afterRecovery bool) Screen[C]
}

// Screen decides which commands of a losing history may be applied in the winning history. It is not safe for concurrent use.
type Screen[C any] interface {
	// Observe records a command that the winning history has accepted since the histories diverged. A nil command stands for any
	// commands that are no longer known. Observe is called only after a recovery, and may be called twice for a command.
	Observe(c *C)

	// Filter replaces a command of the losing history with one that has EffectFailed, unless it may follow the observed commands.
	// write reports whether the original was a user's write.
	Filter(c *C) (replaced, write bool)
}

// Collection is implemented by state machines whose backups "mosaik restore --as" can show.
type Collection interface {
	// Restorable reports whether that applies to this state machine.
	Restorable() bool
}
