package replica

import (
	"encoding/binary"
	"slices"

	"github.com/zeebo/blake3"
)

// The [Identity.Digest] of a step is its shape, which describes the method and the keys of the write, but not its values. A target
// compares the shape of a repetition with that of the first write. Zero matches every shape, and the steps that v0.8 has stored have only zero.
//
// For example, if a step has put the key "a" and its retry puts "b", the result of the retry has the change OtherKeys.
//
// The bits are stored in logs and snapshots, and must not change.
const (
	shapeKeys        = 1<<32 - 1 // a hash of the keys; zero matches all keys
	shapeMethodShift = 32        // of the StepMethod
	shapeStrict      = 1 << 41   // see Identity.SetStrict
	shapeMethod      = shapeStrict - 1 - shapeKeys
)

// StepMethod classifies the methods that can write a step. It is the [Action] of the write, or one of the constants. Zero matches
// every method.
type StepMethod uint16

// The methods that have no single action.
const (
	// MethodConditional is a conditional write to one element, or an Update.
	MethodConditional StepMethod = 253
	// MethodAtomic is a write of several kinds of operations with conditions, and MethodTx is a transaction with a function.
	MethodAtomic StepMethod = 254
	MethodTx     StepMethod = 255
	// MethodBatch is added to the action of a write that takes any number of elements.
	MethodBatch StepMethod = 256
)

// StepChange tells how the repetition of a step differs from its first write. The numbers are sent to clients, and must not change.
type StepChange uint8

// The differences, in the order of their severity.
const (
	SameStep StepChange = iota
	OtherKeys
	OtherMethod
)

// StepMethod returns the method that the checks and operations of a command imply.
func (c *Command) StepMethod() StepMethod {
	switch {
	case len(c.If) > 0:
		return MethodConditional
	case len(c.Do) == 0:
		return 0
	case c.Do[0].Act.Pushes():
		return StepMethod(Push)
	default:
		return StepMethod(c.Do[0].Act)
	}
}

// StepShape returns the [Identity.Digest] for a step with the checks and operations of a command. Their order does not matter.
func (c *Command) StepShape() uint64 {
	keys := make([]Text, 0, len(c.If)+len(c.Do))
	for _, check := range c.If {
		keys = append(keys, check.Key)
	}
	for i := range c.Do {
		if op := &c.Do[i]; op.Act != Enqueue || op.At != 0 { // the key of a job that is not unique may be random
			keys = append(keys, op.stepKey())
		}
	}
	method := uint64(c.StepMethod()) << shapeMethodShift
	if len(keys) == 0 && len(c.Do) > 0 {
		return method
	}
	slices.Sort(keys)
	text := make([]byte, 0, 128)
	for _, key := range slices.Compact(keys) {
		text = append(binary.AppendUvarint(text, uint64(len(key))), key...)
	}
	sum := blake3.Sum256(text)
	return method | uint64(max(binary.BigEndian.Uint32(sum[:]), 1))
}

// stepKey returns what selects the elements that an operation changes.
func (o *Op) stepKey() Text {
	switch o.Act {
	case Insert, Replace, Remove, Swap, Truncate:
		return Text(binary.AppendUvarint(binary.AppendUvarint(nil, o.At), o.With))
	case DeleteRange:
		return o.Key + "\x00" + o.To
	case Trim: // the position is often derived from the clock
		return ""
	default:
		return o.Key
	}
}

// SetStepMethod replaces the method in the shape of a step. It does nothing for other identities and for nil.
func (o *Identity) SetStepMethod(m StepMethod) {
	if o != nil && o.Step != nil {
		o.Digest = o.Digest&^shapeMethod | uint64(m)<<shapeMethodShift
	}
}

// SetStrict sets the bit that the stored shapes of Format8 have. In lower formats, a replica keeps shapes only in memory.
func (o *Identity) SetStrict() { o.Digest |= shapeStrict }

// compareShapes compares the shapes of two writes with one step.
func compareShapes(first, repeated uint64) StepChange {
	differ := func(mask uint64) bool { return first&mask != 0 && repeated&mask != 0 && (first^repeated)&mask != 0 }
	switch {
	case differ(shapeMethod):
		return OtherMethod
	case differ(shapeKeys):
		return OtherKeys
	default:
		return SameStep
	}
}
