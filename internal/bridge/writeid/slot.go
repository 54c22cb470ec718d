package writeid

import (
	"context"
	"errors"
)

// Slot identifies a write that a client handle makes for a remote caller. The write must consist of one command. The
// collection keeps only the outcome of the slot's highest sequence number.
type Slot struct {
	Name     string
	Sequence uint64
	// Digest distinguishes two writes with the same number, which copies of a process can make. It must not be zero.
	Digest uint64
}

var (
	// ErrSlotSpent reports that no attempt with the sequence number has had or will have an effect. The write can be
	// repeated with another identity.
	ErrSlotSpent = errors.New("the sequence number of the slot was used up without an effect")
	// ErrSlotReused reports that the slot has the outcome of another write. An earlier attempt may have been applied.
	ErrSlotReused = errors.New("the slot was reused for another request")
)

// WithSlot returns a context whose write is identified by a slot.
func WithSlot(ctx context.Context, s *Slot) context.Context { return context.WithValue(ctx, Key{}, s) }
