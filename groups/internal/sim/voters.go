package sim

import (
	"math"
	"slices"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/internal/member"
)

// voterSet is a sorted set of voters.
type voterSet []core.MemberID

func votersOf(s *core.Status) (v voterSet) {
	for _, m := range s.Members {
		if m.Voter {
			v = append(v, m.ID)
		}
	}
	slices.Sort(v)
	return v
}

// after returns the voters after a change. Repeating a change has no effect.
func (v voterSet) after(e *raftpb.Entry) voterSet {
	var change raftpb.ConfChangeV2
	if err := proto.Unmarshal(e.Data, &change); err != nil {
		panic(err)
	}
	return v.with(core.MemberID(change.Changes[0].GetNodeId()), change.Changes[0].GetType() == raftpb.ConfChangeAddNode)
}

// with returns the voters after a member has gained or lost its vote.
func (v voterSet) with(changed core.MemberID, votes bool) voterSet {
	next := slices.DeleteFunc(slices.Clone(v), func(m core.MemberID) bool { return m == changed })
	if votes {
		next = append(next, changed)
		slices.Sort(next)
	}
	return next
}

// hasQuorum reports whether the nodes include a majority of the voters.
func (v voterSet) hasQuorum(nodes []*Node) bool {
	count := 0
	for _, n := range nodes {
		if slices.Contains(v, n.Status.Member) {
			count++
		}
	}
	return count > len(v)/2
}

func isQuorumOfAll(nodes []*Node, sets []voterSet) bool {
	return !slices.ContainsFunc(sets, func(v voterSet) bool { return !v.hasQuorum(nodes) })
}

// recordStatus keeps the status that has reported the latest voters.
func (w *World) recordStatus(s *core.Status) {
	last := w.reported
	if s.Online && (last == nil || (s.HistoryID == last.HistoryID && s.RaftIndex > last.RaftIndex) ||
		len(s.Ancestry.Parents) > len(last.Ancestry.Parents)) {
		w.reported = s
	}
}

// voterSets returns the latest voters that a status has reported, followed by the result of each change that is in flight.
func (w *World) voterSets() []voterSet {
	sets := []voterSet{votersOf(w.reported)}
	for _, n := range w.nodes {
		if n.Status == nil || n.Status.HistoryID != w.reported.HistoryID {
			continue
		}
		voters := sets[0]
		for _, e := range n.changesFrom(w.reported.RaftIndex) {
			voters = voters.after(e)
			if !slices.Equal(voters, sets[0]) {
				sets = append(sets, voters)
			}
		}
		if op := n.eng.Intent(); n.Alive && op.Member.ID != 0 { // the responses to the probes may be in flight
			sets = append(sets, voters.with(core.MemberID(op.Member.ID), op.Kind == member.Promote))
		}
	}
	return sets
}

// changesFrom returns the configuration changes in the node's log after an index. It includes the last change up to that
// index, which a status may not show yet, if the node has all entries up to there.
func (n *Node) changesFrom(index uint64) (changes []*raftpb.Entry) {
	first, _ := n.log.FirstIndex()
	last, _ := n.log.LastIndex()
	if last < max(first, index) {
		return nil
	}
	entries, err := n.log.Entries(first, last+1, math.MaxUint64)
	if err != nil {
		panic(err)
	}
	for _, e := range entries {
		if e.GetType() != raftpb.EntryConfChangeV2 {
			continue
		}
		if e.GetIndex() <= index {
			changes = nil
		}
		changes = append(changes, e)
	}
	return changes
}
