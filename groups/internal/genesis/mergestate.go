package genesis

import (
	"errors"
	"slices"

	"github.com/mosaik-go/mosaik/internal/wirefmt"
)

// Phase of a history.
type Phase uint8

const (
	Active Phase = iota
	Frozen
	Dissolved
	Fenced // it takes no commands any more, and merges into nothing
)

// MergeState is what the log of a history says about merging. The zero value is that of an empty log.
type MergeState struct {
	Phase    Phase
	Attempt  uint64 // number of the latest freeze
	Into     ID     // where to, while frozen or dissolved
	Key      Key    // when it froze
	Absorbed []Absorption
}

// Absorption is another history that this one took in, or began to.
type Absorption struct {
	From     ID
	Attempt  uint64
	Booked   bool   // all its commands are here
	Commands uint64 // of From, once booked
	Lost     bool   // none of its commands are here: its log was cut
}

// absorbedMost bounds what is remembered of other histories. One that is forgotten while it merges is granted again.
const absorbedMost = 64

// Clone returns a copy.
func (l *MergeState) Clone() MergeState {
	c := *l
	c.Absorbed = slices.Clone(l.Absorbed)
	return c
}

// Grant returns the attempt of a history that this one has agreed to take in, zero if none.
func (l *MergeState) Grant(from ID) uint64 {
	for _, a := range l.Absorbed {
		if a.From == from {
			return a.Attempt
		}
	}
	return 0
}

// Booked reports whether the attempt of from is booked.
func (l *MergeState) Booked(from ID, attempt uint64) bool {
	return slices.ContainsFunc(l.Absorbed, func(a Absorption) bool { return a.From == from && a.Attempt == attempt && a.Booked })
}

// Kinds of entries.
const (
	Freeze byte = iota + 2
	Absorb
	Thaw
	Dissolve
)

// Entry is an entry of the log that is about merging.
type Entry struct {
	Kind     byte
	Attempt  uint64
	Other    ID     // the one to join, for Freeze; the one to take in, for Absorb
	Key      Key    // without its ID, for Freeze
	Booked   bool   // for Absorb
	Lost     bool   // likewise
	Commands uint64 // of the other history, for Absorb; for Dissolve, the raft index up to which both logs are the same
}

// errEntry reports an entry that cannot be read.
var errEntry = errors.New("historyID: malformed entry in the log")

// Fields implements [wirefmt.Message]. They are those of the entry in the log, without its kind.
func (e *Entry) Fields(c *wirefmt.Cursor) {
	wirefmt.Uint(c, &e.Attempt)
	c.Array(e.Other[:])
	flags := byte(0)
	for i, on := range []*bool{&e.Key.Fixed, &e.Booked, &e.Lost} {
		if *on {
			flags |= 1 << i
		}
	}
	if wirefmt.Byte(c, &flags); flags > 7 {
		c.Fail("an entry with the flags %x", flags)
	}
	if !c.Writes() {
		e.Key.Fixed, e.Booked, e.Lost = flags&1 != 0, flags&2 != 0, flags&4 != 0
	}
	wirefmt.Uint(c, &e.Key.Forced)
	wirefmt.Uint(c, &e.Key.Commands)
	wirefmt.Uint(c, &e.Commands)
}

// Append appends the entry as it stands in the log, without its kind.
func (e *Entry) Append(b []byte) []byte { return wirefmt.Append(b, e) }

// Decode reads what Append wrote.
func Decode(kind byte, b []byte) (Entry, error) {
	e := Entry{Kind: kind}
	if kind < Freeze || kind > Dissolve {
		return e, errEntry
	}
	err := wirefmt.Decode(b, &e)
	return e, err
}

// Apply follows an entry. It reports whether the entry had an effect; one that no longer fits has none, on all replicas
// alike.
func (l *MergeState) Apply(e *Entry) bool {
	switch e.Kind {
	case Freeze:
		if l.Phase != Active || e.Attempt != l.Attempt+1 {
			return false
		}
		l.Phase, l.Attempt, l.Into, l.Key = Frozen, e.Attempt, e.Other, e.Key
	case Thaw:
		if l.Phase != Frozen || e.Attempt != l.Attempt {
			return false
		}
		l.Phase, l.Into, l.Key = Active, ID{}, Key{}
	case Dissolve:
		if l.Phase != Frozen || e.Attempt != l.Attempt {
			return false
		}
		l.Phase = Dissolved
	case Absorb:
		return l.absorb(e)
	}
	return true
}

func (l *MergeState) absorb(e *Entry) bool {
	if l.Phase != Active {
		return false
	}
	i := slices.IndexFunc(l.Absorbed, func(a Absorption) bool { return a.From == e.Other })
	if i >= 0 && e.Attempt < l.Absorbed[i].Attempt || e.Booked && (i < 0 || e.Attempt != l.Absorbed[i].Attempt) {
		return false
	}
	if i >= 0 {
		l.Absorbed = slices.Delete(slices.Clone(l.Absorbed), i, i+1)
	} else if len(l.Absorbed) >= absorbedMost {
		l.Absorbed = slices.Clone(l.Absorbed[1:])
	}
	l.Absorbed = append(l.Absorbed, Absorption{From: e.Other, Attempt: e.Attempt, Booked: e.Booked, Commands: e.Commands, Lost: e.Lost})
	return true
}

// Fence ends the history for commands. It reports whether it had an effect.
func (l *MergeState) Fence() bool {
	if l.Phase != Active {
		return false
	}
	l.Phase = Fenced
	return true
}

// Fields implements [wirefmt.Message].
func (l *MergeState) Fields(c *wirefmt.Cursor) {
	if wirefmt.Byte(c, &l.Phase); l.Phase > Fenced {
		c.Fail("phase %d", l.Phase)
	}
	freeze := Entry{Attempt: l.Attempt, Other: l.Into, Key: l.Key}
	sized(c, &freeze)
	if !c.Writes() {
		l.Attempt, l.Into, l.Key = freeze.Attempt, freeze.Other, freeze.Key
	}
	c.Array(l.Key.ID[:])
	wirefmt.List(c, &l.Absorbed, absorbedMost, 1, (*Absorption).Fields)
}

// Fields implements [wirefmt.Message]. They are those of the entry in the log.
func (a *Absorption) Fields(c *wirefmt.Cursor) {
	e := Entry{Attempt: a.Attempt, Other: a.From, Booked: a.Booked, Commands: a.Commands, Lost: a.Lost}
	if sized(c, &e); !c.Writes() {
		*a = Absorption{From: e.Other, Attempt: e.Attempt, Booked: e.Booked, Commands: e.Commands, Lost: e.Lost}
	}
}

// sized is an entry with its length in front.
func sized(c *wirefmt.Cursor, e *Entry) {
	var b []byte
	if c.Writes() {
		b = e.Append(nil)
	}
	if c.Part(&b); c.Writes() || c.Err() != nil {
		return
	}
	if err := wirefmt.Decode(b, e); err != nil {
		c.FailWith(err)
	}
}
