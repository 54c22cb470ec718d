package grouphistory

// Effect classifies an applied command, so that a merge can count the acknowledged writes that it drops.
type Effect uint8

// The effects. All except EffectUnknown fit into two bits.
const (
	EffectWrite       Effect = iota // a user's write has succeeded, and normally succeeds in any state
	EffectConditional               // a user's write has succeeded, and may fail in another state
	EffectNoWrite                   // a background command, or the repetition of a write that has succeeded
	EffectFailed                    // a user's write has failed
	EffectUnknown                   // the command was not applied on this member, or too long ago
)

// EffectRecorder is implemented by state machines that remember the effects of their recent commands. In other state
// machines, every command counts as a write that succeeds.
type EffectRecorder interface {
	// Effect returns the effect of the command with an index. It is never called concurrently with Apply.
	Effect(index uint64) Effect
}
