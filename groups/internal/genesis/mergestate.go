package genesis

import (
	"errors"
	"slices"

	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
)

// Phase is the phase of a history.
type Phase uint8

const (
	Active    Phase = iota // accepts commands
	Frozen                 // rejects commands during a merge attempt
	Dissolved              // has merged into another history
	Fenced                 // rejects commands permanently and never merges
)

// MergeState is the merge state that a history's log defines. The zero value is the state of an empty log.
type MergeState struct {
	Phase    Phase
	Attempt  uint64 // attempt number of the latest Freeze entry
	Into     ID     // the merge target, while the history is frozen or dissolved
	Key      Key    // the key at the time of the freeze
	Absorbed []Absorption
	// Dropped is set by the Dissolve entry. Snapshots do not have it.
	Dropped wire.Drops
}

// Absorption records a history that this history has absorbed or is absorbing.
type Absorption struct {
	From      ID
	Attempt   uint64
	Finalized bool   // the merge is complete
	Commands  uint64 // number of commands in From; set once the merge is finalized
	Lost      bool   // no commands were transferred; see Key.Compacted
}

// maxAbsorbed limits the length of MergeState.Absorbed. A history that is evicted during its merge receives a new
// grant.
const maxAbsorbed = 64

// Clone returns a copy.
func (s *MergeState) Clone() MergeState {
	c := *s
	c.Absorbed = slices.Clone(s.Absorbed)
	return c
}

// Grant returns the attempt number that this history has granted to the history from, or zero.
func (s *MergeState) Grant(from ID) uint64 {
	for _, a := range s.Absorbed {
		if a.From == from {
			return a.Attempt
		}
	}
	return 0
}

// Finalized reports whether the given attempt of the history from is finalized.
func (s *MergeState) Finalized(from ID, attempt uint64) bool {
	return slices.ContainsFunc(s.Absorbed, func(a Absorption) bool { return a.From == from && a.Attempt == attempt && a.Finalized })
}

// Kinds of merge entries.
const (
	Freeze byte = iota + 2
	Absorb
	Thaw
	Dissolve
)

// Entry is a log entry of the merge protocol.
type Entry struct {
	Kind      byte
	Attempt   uint64
	Other     ID   // for Freeze, the merge target; for Absorb, the history to absorb
	Key       Key  // for Freeze, the key without its ID
	Finalized bool // for Absorb
	Lost      bool // for Absorb
	// For Absorb, Commands is the number of commands in the other history. For Dissolve, it is the raft index up to
	// which both logs are identical.
	Commands uint64
}

// DissolveEntry returns the Dissolve entry of an attempt. common is the raft index up to which both logs are identical. The number of
// dropped writes takes the place of the key, which may be zero in a stored entry.
func DissolveEntry(attempt, common uint64, d wire.Drops) Entry {
	return Entry{Kind: Dissolve, Attempt: attempt, Commands: common, Key: Key{Forced: uint64(d.Bound), Commands: d.Writes}}
}

// errEntry is returned for an entry of an unknown kind.
var errEntry = errors.New("genesis: malformed merge entry in the log")

// Fields implements [wirefmt.Message]. The encoding does not include Kind.
func (e *Entry) Fields(c *wirefmt.Coder) {
	wirefmt.Uint(c, &e.Attempt)
	c.Array(e.Other[:])
	flags := byte(0)
	for i, on := range []*bool{&e.Key.Compacted, &e.Finalized, &e.Lost} {
		if *on {
			flags |= 1 << i
		}
	}
	wirefmt.Byte(c, &flags)
	if flags > 7 {
		c.Fail("invalid entry flags %x", flags)
	}
	if !c.Writes() {
		e.Key.Compacted = flags&1 != 0
		e.Finalized = flags&2 != 0
		e.Lost = flags&4 != 0
	}
	wirefmt.Uint(c, &e.Key.Forced)
	wirefmt.Uint(c, &e.Key.Commands)
	wirefmt.Uint(c, &e.Commands)
}

// Append appends the encoded entry, without its kind, to b.
func (e *Entry) Append(b []byte) []byte { return wirefmt.Append(b, e) }

// Decode decodes the output of Append as an entry of the given kind.
func Decode(kind byte, b []byte) (Entry, error) {
	e := Entry{Kind: kind}
	if kind < Freeze || kind > Dissolve {
		return e, errEntry
	}
	err := wirefmt.Decode(b, &e)
	return e, err
}

// Apply applies a committed entry and reports whether it had an effect. All replicas ignore an entry that is invalid in
// the current state.
func (s *MergeState) Apply(e *Entry) bool {
	switch e.Kind {
	case Freeze:
		if s.Phase != Active || e.Attempt != s.Attempt+1 {
			return false
		}
		s.Phase = Frozen
		s.Attempt = e.Attempt
		s.Into = e.Other
		s.Key = e.Key
	case Thaw:
		if s.Phase != Frozen || e.Attempt != s.Attempt {
			return false
		}
		s.Phase = Active
		s.Into = ID{}
		s.Key = Key{}
	case Dissolve:
		if s.Phase != Frozen || e.Attempt != s.Attempt {
			return false
		}
		s.Phase = Dissolved
		s.Dropped = wire.Drops{Writes: e.Key.Commands, Bound: wire.Bound(min(e.Key.Forced, uint64(wire.AtMost)))}
	case Absorb:
		return s.absorb(e)
	}
	return true
}

func (s *MergeState) absorb(e *Entry) bool {
	if s.Phase != Active {
		return false
	}
	i := slices.IndexFunc(s.Absorbed, func(a Absorption) bool { return a.From == e.Other })
	if (i >= 0 && e.Attempt < s.Absorbed[i].Attempt) || (e.Finalized && (i < 0 || e.Attempt != s.Absorbed[i].Attempt)) {
		return false
	}
	if i >= 0 {
		s.Absorbed = slices.Delete(slices.Clone(s.Absorbed), i, i+1)
	} else if len(s.Absorbed) >= maxAbsorbed {
		s.Absorbed = slices.Clone(s.Absorbed[1:])
	}
	s.Absorbed = append(s.Absorbed, Absorption{From: e.Other, Attempt: e.Attempt, Finalized: e.Finalized, Commands: e.Commands, Lost: e.Lost})
	return true
}

// Fence makes an active history reject commands permanently. It reports whether the phase changed.
func (s *MergeState) Fence() bool {
	if s.Phase != Active {
		return false
	}
	s.Phase = Fenced
	return true
}

// Fields implements [wirefmt.Message].
func (s *MergeState) Fields(c *wirefmt.Coder) {
	wirefmt.Byte(c, &s.Phase)
	if s.Phase > Fenced {
		c.Fail("invalid phase %d", s.Phase)
	}
	freeze := Entry{Attempt: s.Attempt, Other: s.Into, Key: s.Key}
	lengthPrefixed(c, &freeze)
	if !c.Writes() {
		s.Attempt = freeze.Attempt
		s.Into = freeze.Other
		s.Key = freeze.Key
	}
	c.Array(s.Key.ID[:])
	wirefmt.List(c, &s.Absorbed, maxAbsorbed, 1, (*Absorption).Fields)
}

// Fields implements [wirefmt.Message]. An Absorption is encoded like its log entry.
func (a *Absorption) Fields(c *wirefmt.Coder) {
	e := Entry{Attempt: a.Attempt, Other: a.From, Finalized: a.Finalized, Commands: a.Commands, Lost: a.Lost}
	lengthPrefixed(c, &e)
	if !c.Writes() {
		*a = Absorption{From: e.Other, Attempt: e.Attempt, Finalized: e.Finalized, Commands: e.Commands, Lost: e.Lost}
	}
}

// lengthPrefixed encodes or decodes an entry with a length prefix.
func lengthPrefixed(c *wirefmt.Coder, e *Entry) {
	var b []byte
	if c.Writes() {
		b = e.Append(nil)
	}
	c.Part(&b)
	if c.Writes() || c.Err() != nil {
		return
	}
	if err := wirefmt.Decode(b, e); err != nil {
		c.FailWith(err)
	}
}
