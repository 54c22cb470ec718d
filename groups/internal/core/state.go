package core

import (
	"bytes"
	"errors"
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/mosaik-go/mosaik/groups/internal/clock"
	"github.com/mosaik-go/mosaik/groups/internal/genesis"
	"github.com/mosaik-go/mosaik/groups/internal/member"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/internal/wirefmt"
)

// State is the engine's part of a snapshot: everything that it has derived from the log up to some position. It depends
// on the log alone, so all members have the same bytes for the same position.
type State struct {
	Ancestry   wire.Ancestry
	MergeState genesis.MergeState
	Policy     Policy
	Index      uint64 // raft index
	Term       uint64 // of that entry
	Conf       *raftpb.ConfState
	UserIndex  Index         // commands up to here
	Time       clock.Time    // of the latest command, zero if none has one
	Table      *member.Table // with the position of each member's session
}

// Versions of the encoding. A state without a time is written in the one that has none.
const (
	stateFormat1  = 1 // see resume.go
	stateTimeless = 2
	stateVersion  = 3
)

var errState = errors.New("core: malformed state in a snapshot")

// Encode returns the state as bytes, as Fields describes them.
func (s *State) Encode() []byte {
	return wirefmt.Append(make([]byte, 0, 256+64*s.Table.Len()), s)
}

// DecodeState reads what Encode wrote. In version 1 the state has no policy, see complete.
func DecodeState(b []byte) (*State, error) {
	s := &State{Table: member.NewTable(nil, member.NewSessions(0))}
	if err := wirefmt.Decode(b, s); err != nil || !validFounding(&s.Ancestry) || s.Index == 0 || s.Term == 0 || len(s.Conf.Voters) == 0 {
		return nil, errState
	}
	return s, nil
}

// version returns the version of the encoding that has all of the state.
func (s *State) version() byte {
	switch {
	case s.asFormat1():
		return stateFormat1
	case s.Time == 0:
		return stateTimeless
	default:
		return stateVersion
	}
}

// Fields implements [wirefmt.Message]. In version 1 the ancestry is in format 1, and there is no policy.
func (s *State) Fields(c *wirefmt.Cursor) {
	version := s.version()
	if wirefmt.Byte(c, &version); version < stateFormat1 || version > stateVersion {
		c.Fail("version %d", version)
		return
	}
	if version == stateFormat1 {
		wire.Ancestry1(c, &s.Ancestry)
		s.MergeState.Fields(c)
	} else {
		s.Ancestry.Fields(c)
		s.MergeState.Fields(c)
		if s.Policy.Fields(c); !c.Writes() && !(s.Policy.Valid() && s.Ancestry.Policy.Valid()) {
			c.Fail("a policy that cannot be")
		}
	}
	wirefmt.Uint(c, &s.Index)
	wirefmt.Uint(c, &s.Term)
	wire.Conf(c, &s.Conf)
	wirefmt.Uint(c, &s.UserIndex)
	if version == stateVersion {
		if wirefmt.Int(c, &s.Time, clock.Most); s.Time == 0 {
			c.Fail("no time")
		}
	}
	s.Table.Fields(c)
}

// stateAt returns the state after everything that was handed out and the entry at the given position, which carries
// nothing.
func (r *membership) stateAt(index, term uint64) *State {
	return &State{
		Ancestry: r.ancestry, MergeState: r.mergeState, Policy: r.policy, Index: index, Term: term, Conf: r.conf, UserIndex: r.index, Time: r.time, Table: r.table,
	}
}

// inherited returns the state that a history has which was forked off behind this one.
func (s *State) inherited(by wire.Ancestry) *State {
	return &State{
		Ancestry: by, MergeState: s.MergeState, Policy: s.Policy, Index: s.Index, Term: s.Term, Conf: firstConf(by.Founders), UserIndex: s.UserIndex, Time: s.Time,
		Table: member.NewTable(by.Founders, s.Table.Sessions),
	}
}

// adopt takes over the state of a snapshot in place of what was derived from the log so far.
func (r *membership) adopt(s *State) {
	r.ancestry, r.mergeState, r.policy = s.Ancestry, s.MergeState, s.Policy
	r.table, r.conf, r.index, r.time, r.handed = s.Table, s.Conf, s.UserIndex, s.Time, s.Index
	r.clock.Logged(s.Time)
	if err := r.canApply(r.policy.Types.Last()); err != nil {
		r.abort(err)
	}
	r.statusChanged()
}

// fits reports whether the table and the configuration have the same members with the same votes.
func (s *State) fits() bool {
	if s.Table.Len() != len(s.Conf.GetVoters())+len(s.Conf.GetLearners()) {
		return false
	}
	for _, row := range s.Table.All() {
		if slices.Contains(s.Conf.GetVoters(), row.ID) != row.Voter || !knows(s.Conf, row.ID) {
			return false
		}
	}
	return true
}

// confOK reports whether a configuration can be one of this engine's, which changes one member at a time. The library
// does not survive others.
func confOK(c *raftpb.ConfState) bool {
	if len(c.GetVoters()) == 0 || len(c.GetVotersOutgoing()) > 0 || len(c.GetLearnersNext()) > 0 || c.GetAutoLeave() {
		return false
	}
	seen := make(map[uint64]bool)
	for _, list := range [][]uint64{c.GetVoters(), c.GetLearners()} {
		for _, m := range list {
			if !validMember(m) || seen[m] {
				return false
			}
			seen[m] = true
		}
	}
	return true
}

// covers reports whether all members of a configuration are members of another.
func covers(outer, inner *raftpb.ConfState) bool {
	for _, list := range [][]uint64{inner.GetVoters(), inner.GetLearners(), inner.GetVotersOutgoing()} {
		for _, m := range list {
			if !knows(outer, m) {
				return false
			}
		}
	}
	return true
}

func knows(c *raftpb.ConfState, m uint64) bool {
	return slices.Contains(c.GetVoters(), m) || slices.Contains(c.GetLearners(), m) || slices.Contains(c.GetVotersOutgoing(), m)
}

// sameConf reports whether two configurations are equal.
func sameConf(a, b *raftpb.ConfState) bool {
	return bytes.Equal(wire.AppendConf(nil, a), wire.AppendConf(nil, b))
}
