package replica

import (
	"encoding/binary"

	"github.com/zeebo/blake3"
)

// History identifies the Raft history that a collection belongs to. A version identifies a write only within one
// history, because two histories can have different writes at the same version. History is not part of the replicated
// state, since members learn of it at different times. It is immutable.
type History struct {
	name  uint64
	forks []Fork
}

// Fork is an ancestor of a history.
type Fork struct {
	History string
	// Commands is the last version that the descendant inherited.
	Commands uint64
	// Lossy reports that members may have seen writes up to that version that the descendant did not inherit.
	Lossy bool
	// Backup reports that the ancestor is a saved state.
	Backup bool

	name uint64
}

// maxForks is the number of ancestors that a history remembers. The oldest are forgotten.
const maxForks = 64

// NewHistory returns a history with the given ancestors, nearest first.
func NewHistory(name string, from []Fork) *History {
	h := &History{name: historyNumber(name), forks: from}
	for i := range from {
		from[i].name = historyNumber(from[i].History)
	}
	return h
}

// historyNumber hashes the name of a history. It never returns zero.
func historyNumber(name string) uint64 {
	sum := blake3.Sum256([]byte(name))
	return binary.BigEndian.Uint64(sum[:8]) | 1
}

// Number returns the value for [Command.History]. For an unknown (nil) history, it returns a number that matches no
// history.
func (h *History) Number() uint64 {
	if h == nil {
		return 1
	}
	return h.name
}

// Of returns the number of the history that first logged the command with a version, or zero if that is unknown. The
// number is the same on all members, regardless of which later history they have joined.
func (h *History) Of(version uint64) uint64 {
	if h == nil {
		return 0
	}
	name := h.name
	for i := range h.forks {
		if version > h.forks[i].Commands {
			return name
		}
		name = h.forks[i].name
	}
	if len(h.forks) >= maxForks {
		return 0 // it may belong to a forgotten ancestor
	}
	return name
}

// A position is a version with a mark that identifies its history:
//
//	20 bits  mark; zero means a plain version
//	1 bit    always set; version 2 replicas derived the mark differently and left this bit clear
//	43 bits  version
const (
	markShift  = 44
	maxMark    = 1<<(64-markShift) - 2 // the next mark is reserved for NoPosition
	markedBit  = 1 << (markShift - 1)
	maxVersion = markedBit - 1
)

// NoPosition is a position that belongs to no history.
const NoPosition = 1<<64 - 1

func mark(name uint64) uint64 { return name%maxMark + 1 }

// Position returns the position of a version.
func (h *History) Position(version uint64) uint64 {
	switch {
	case version == 0:
		return 0
	case h == nil:
		return NoPosition
	}
	return mark(h.name)<<markShift | markedBit | version
}

// VersionOf returns the version of a position, regardless of its history.
func VersionOf(position uint64) uint64 { return position & maxVersion }

// version returns the version of a position. It returns false if the position belongs to another history, unless that
// history is an ancestor with the same changes up to the position. Before the first command the history is unknown, and
// every position is assumed to belong to it.
func (h *History) version(position uint64) (uint64, bool) {
	m, version := position>>markShift, position&maxVersion
	switch {
	case m == 0:
		return position, true
	case m > maxMark || position&markedBit == 0:
		return 0, false
	case h == nil || m == mark(h.name):
		return version, true
	}
	for _, f := range h.forks {
		if f.Lossy || version > f.Commands {
			break
		}
		if m == mark(f.name) {
			return version, true
		}
	}
	return 0, false
}
