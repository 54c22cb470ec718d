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

	// NewScreen returns the screen for one merge into the state machine's history. afterRecovery reports that the loser's
	// commands must not change the winner's writes, as after a recovery, in a merge that an operator has ordered, or in a service.
	// It is safe to call concurrently with Apply.
	NewScreen(afterRecovery bool) Screen[C]
}

// Screen decides which commands of a losing history may be applied in the winning history. It is not safe for concurrent use.
type Screen[C any] interface {
	// Observes reports whether Filter still depends on the commands of the winning history. Once it is false, it stays false.
	Observes() bool

	// Observe records a command that the winning history has accepted since the histories diverged. A nil command stands for any
	// commands that are no longer known. Observe may be called twice for a command.
	Observe(c *C)

	// Unalign records that the two histories may have had different states before the observed commands.
	Unalign()

	// Filter replaces a command of the losing history with one that has EffectFailed, unless it may follow the observed commands.
	Filter(c *C) (replaced bool)
}

// Collection is implemented by the state machines of collections.
type Collection interface {
	// Restorable reports whether "mosaik restore --as" can show a backup of the state.
	Restorable() bool

	// Transient reports whether the state consists of leases, which expire soon anyway. Such a state is not worth a copy. Its
	// compacted log causes no conflict, during which both histories would keep granting leases.
	Transient() bool
}
