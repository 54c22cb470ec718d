package core

import (
	"errors"

	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/id"
)

// Commands have a type, which may change from one version of a program to the next while members run both. The log has
// a list of the types that commands are encoded as, see [wire.Types], as a part of the policy. The last one is in
// force. All members can read it, and take only commands that have a place in it, whatever type they are encoded as. So
// each member applies the same.
//
// A payload is written for the types in the log. Its member has checked that its commands have a place in the type in
// force, and encodes them as that one if its own has more. If the type in force changes before the call is sent, it is
// rewritten in its place, or goes back to the driver if the commands have no place in that type.
//
// The leader puts the type of its own program in force once all members can read that. A member whose program is too
// old for the type in force does not apply commands: if it is in the history its engine ends, otherwise it does not
// join.
//
// The types in force in one history only grow. A history merges into another one once the type in force there has a
// place for all commands of its own.

// OutdatedProgramError is why the engine of a member ends whose program is too old for the commands of the group.
type OutdatedProgramError struct{ error }

// Unwrap returns what the program does not know.
func (e *OutdatedProgramError) Unwrap() error { return e.error }

// errUntyped reports a log whose first commands were written before logs had types.
var errUntyped = errors.New("core: the first commands in the log name no type, and were not written by this version of the program: start the earlier one")

// canApply says why this member cannot apply commands where a type is in force.
func (e *env) canApply(inForce string) error {
	if e.cfg.Type == "" || inForce == "" {
		return nil
	}
	if err := e.cfg.Covers(e.cfg.Type, inForce); err != nil {
		return &OutdatedProgramError{err}
	}
	return nil
}

// fitsMembers reports whether a peer that wants to join can apply the commands, which it may not have heard of, and
// have bonds with all members: of two types of commands one has a place for all of the other. Members that refuse each
// other could be a majority together, and none without each other.
func (s *settings) fitsMembers(who id.PeerID) bool {
	own, inForce := s.peers[who].commands, s.policy.Types.Last()
	if own != "" && inForce != "" && s.cfg.Covers(own, inForce) != nil {
		return false
	}
	for _, row := range s.table.All() {
		p := s.peers[row.Peer]
		if own != "" && p != nil && p.commands != "" && s.cfg.Covers(own, p.commands) != nil && s.cfg.Covers(p.commands, own) != nil {
			return false
		}
	}
	return true
}

// nameType has a leader put another type in force if it is time for that. It reports whether commands have to wait for
// a change.
func (s *settings) nameType() (wait bool) {
	types := s.policy.Types
	if s.cfg.Type == "" || types.Last() == s.cfg.Type {
		return false
	}
	if !s.mayChange() || s.r.leading.controlAt > s.handed {
		return true
	}
	next := s.typeToName()
	if next == "" || types.Has(next) {
		return false
	}
	p := s.policy
	p.Types = types.Add(next)
	p.Revision++
	s.r.leading.proposeControl(controlPolicy, wire.AppendPolicy(nil, &p))
	return true
}

// typeToName returns the type that can be in force from now on, empty if there is no other one. A history begins with
// one that all peers read that are here; later members count too that are away.
func (s *settings) typeToName() string {
	inForce, types := s.policy.Types.Last(), []string{s.cfg.Type}
	for _, who := range s.bondedIf(func(p *peer) bool { return !s.r.conflicts.with(p.hello) }) {
		types = append(types, s.peers[who].commands)
	}
	if inForce != "" {
		for _, row := range s.table.All() {
			switch p := s.peers[row.Peer]; {
			case row.Peer == s.cfg.Self || p != nil && p.up:
			case p == nil || p.commands == "":
				return ""
			default:
				types = append(types, p.commands)
			}
		}
		if s.canApply(inForce) != nil || !s.allRead(types, s.cfg.Type) {
			return ""
		}
		return s.cfg.Type
	}
	for _, t := range types {
		if s.allRead(types, t) {
			return t
		}
	}
	return s.cfg.Type
}

func (s *settings) allRead(readers []string, t string) bool {
	for _, reader := range readers {
		if reader != t && s.cfg.Covers(reader, t) != nil {
			return false
		}
	}
	return true
}

// followTypes follows a change of the types in the log.
func (s *settings) followTypes(before wire.Types) error {
	now := s.policy.Types
	if now == before {
		return nil
	}
	if before == "" && s.untyped {
		if s.typedAt = s.handed + 1; now.Last() != s.cfg.Type && s.cfg.Type != "" {
			return errUntyped
		}
	}
	return s.canApply(now.Last())
}

// apart says what this history waits for before it can merge into one with another type in force, empty if it can: that
// has to take in all commands of this one, and its leader.
func (r *membership) apart(inForce string) string {
	own := r.policy.Types.Last()
	switch {
	case inForce == own:
		return ""
	case r.canApply(inForce) != nil:
		return "all members of this history know its commands"
	case own != "" && (inForce == "" || r.cfg.Covers(inForce, own) != nil):
		return "all its members know the commands of this history"
	default:
		return ""
	}
}

// typesToWrite returns what this member's calls are written for. Until it has the state of the group that is what the
// leader said.
func (r *membership) typesToWrite() wire.Types {
	if p := r.peers[r.leaderPeer()]; r.policy.Types == "" && p != nil {
		return p.types
	}
	return r.policy.Types
}

// spellOut returns the payload of a call in the log as it can be read in any other one.
func (r *membership) spellOut(at uint64, it *Item) []byte {
	if first := r.policy.Types.First(); first != "" && (it.Types == "" || at < r.typedAt) {
		return append(wire.Types("").Head(first), it.Payload...)
	}
	return r.policy.Types.Whole(it.Payload)
}
