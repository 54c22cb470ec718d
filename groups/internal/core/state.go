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
	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
)

// State is the engine's part of a snapshot: everything that the engine has derived from the log up to a position. It
// depends only on the log, so its encoding at a given position is identical on all members.
type State struct {
	Ancestry   wire.Ancestry
	MergeState genesis.MergeState
	Policy     Policy
	Index      uint64 // raft index
	Term       uint64 // term of the entry at Index
	Conf       *raftpb.ConfState
	UserIndex  Index         // number of commands up to Index
	Time       clock.Time    // time of the latest command; zero if none has a time
	Table      *member.Table // members and sessions
}

// Versions of the encoding. A state without a time uses stateTimeless.
const (
	stateFormat1  = 1 // see resume.go
	stateTimeless = 2
	stateVersion  = 3
)

var errState = errors.New("core: malformed state in a snapshot")

// Encode returns the encoding that Fields defines.
func (s *State) Encode() []byte {
	return wirefmt.Append(make([]byte, 0, 256+64*s.Table.Len()), s)
}

// DecodeState decodes the result of Encode. A version 1 state has no policy; see fillPolicy.
func DecodeState(b []byte) (*State, error) {
	s := &State{Table: member.NewTable(nil, member.NewSessions(0))}
	if err := wirefmt.Decode(b, s); err != nil {
		return nil, errState
	}
	// The state may come from a peer. The engine relies on the initial voters, and raft on a log position and a voter.
	hasPosition := s.Index != 0 && s.Term != 0
	if !validInitialVoters(&s.Ancestry) || !hasPosition || len(s.Conf.Voters) == 0 {
		return nil, errState
	}
	return s, nil
}

// version returns the encoding version for the state.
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
func (s *State) Fields(c *wirefmt.Coder) {
	version := s.version()
	wirefmt.Byte(c, &version)
	if version < stateFormat1 || version > stateVersion {
		c.Fail("version %d", version)
		return
	}
	if version == stateFormat1 {
		wire.AncestryV1(c, &s.Ancestry)
		s.MergeState.Fields(c)
	} else {
		s.Ancestry.Fields(c)
		s.MergeState.Fields(c)
		s.Policy.Fields(c)
		// Only decoded policies need validation, because they may come from a peer or a damaged file.
		if !c.Writes() && !(s.Policy.Valid() && s.Ancestry.Policy.Valid()) {
			c.Fail("invalid policy")
		}
	}
	wirefmt.Uint(c, &s.Index)
	wirefmt.Uint(c, &s.Term)
	wire.Conf(c, &s.Conf)
	wirefmt.Uint(c, &s.UserIndex)
	if version == stateVersion {
		wirefmt.Int(c, &s.Time, clock.MaxTime)
		if s.Time == 0 {
			c.Fail("no time")
		}
	}
	s.Table.Fields(c)
}

// stateAt returns the state after all delivered entries, labeled with the position of an entry that does not change it.
func (ms *membership) stateAt(index, term uint64) *State {
	return &State{
		Ancestry: ms.ancestry, MergeState: ms.mergeState, Policy: ms.policy, Index: index, Term: term, Conf: ms.conf,
		UserIndex: ms.userIndex, Time: ms.time, Table: ms.table,
	}
}

// inherited returns the state as it is inherited by the fork with the given ancestry.
func (s *State) inherited(by wire.Ancestry) *State {
	return &State{
		Ancestry: by, MergeState: s.MergeState, Policy: s.Policy, Index: s.Index, Term: s.Term,
		Conf: firstConf(by.Founders), UserIndex: s.UserIndex, Time: s.Time,
		Table: member.NewTable(by.Founders, s.Table.Sessions),
	}
}

// restoreState replaces the state derived from the log with the state from a snapshot.
func (ms *membership) restoreState(s *State) {
	ms.ancestry = s.Ancestry
	ms.mergeState, ms.absorptionsChecked = s.MergeState, nil
	ms.policy = s.Policy
	ms.table, ms.grownAt = s.Table, ms.now
	ms.awaitsDurableSurvivor = ms.awaitsDurableSurvivor && !s.Table.Durable()
	ms.conf = s.Conf
	ms.userIndex = s.UserIndex
	ms.time = s.Time
	ms.delivered = s.Index
	ms.clock.ObserveEntry(s.Time)
	if err := ms.canApply(ms.policy.Types.Last()); err != nil {
		ms.abort(err)
	}
	ms.statusChanged()
}

// consistent reports whether the table and the configuration have the same members and voters.
func (s *State) consistent() bool {
	if s.Table.Len() != len(s.Conf.GetVoters())+len(s.Conf.GetLearners()) {
		return false
	}
	for _, row := range s.Table.All() {
		if slices.Contains(s.Conf.GetVoters(), row.ID) != row.Voter || !inConf(s.Conf, row.ID) {
			return false
		}
	}
	return true
}

// confOK reports whether c is a valid configuration for this engine, which never uses joint consensus. Raft panics on
// invalid configurations.
func confOK(c *raftpb.ConfState) bool {
	joint := len(c.GetVotersOutgoing()) > 0 || len(c.GetLearnersNext()) > 0 || c.GetAutoLeave()
	if len(c.GetVoters()) == 0 || joint {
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

// covers reports whether all members of inner are also members of outer.
func covers(outer, inner *raftpb.ConfState) bool {
	for _, list := range [][]uint64{inner.GetVoters(), inner.GetLearners(), inner.GetVotersOutgoing()} {
		for _, m := range list {
			if !inConf(outer, m) {
				return false
			}
		}
	}
	return true
}

// inConf reports whether m is a member of c. It checks the same lists as raft does for the receiver of a snapshot, including the
// outgoing voters of a joint configuration.
func inConf(c *raftpb.ConfState, m uint64) bool {
	return slices.Contains(c.GetVoters(), m) || slices.Contains(c.GetLearners(), m) || slices.Contains(c.GetVotersOutgoing(), m)
}

// sameConf reports whether two configurations are equal.
func sameConf(a, b *raftpb.ConfState) bool {
	return bytes.Equal(wire.AppendConf(nil, a), wire.AppendConf(nil, b))
}
