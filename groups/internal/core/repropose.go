package core

import (
	"encoding/binary"
	"errors"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/mosaik-go/mosaik/groups/internal/member"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
)

// This file applies the merge policy to the commands of a history that loses a merge.

// surface reports to the driver the commands of this history that were not carried over, as far as the log still has
// them. If the log was compacted, the driver saves the state as well.
func (mg *merger) surface(into wire.HistoryID) {
	calls, err := mg.callsAfter(mg.commonIndex)
	if err != nil {
		mg.abort(err)
		return
	}
	n := Event{Kind: EventDivergence, From: mg.historyID, Into: into, Commands: mg.userIndex,
		State: compactedPast(mg.compactedIndex(), mg.commonIndex)}
	for _, c := range calls {
		n.Items = append(n.Items, Item{First: c.index, Count: int(c.Count), Payload: c.Payload, Types: mg.policy.Types})
	}
	mg.out.Events = append(mg.out.Events, n)
}

// errCompacted reports that the log no longer reaches back to the point where the histories diverged.
var errCompacted = errors.New("core: cannot repropose commands: the log was compacted")

// toRepropose returns the calls to send to the absorbing history, according to the merge policy.
func (mg *merger) toRepropose() ([]loggedCall, error) {
	if mg.policy.Merge == MergeSurface || (mg.policy.Merge == MergeResolve && mg.cfg.Resolve == nil) || mg.mergeState.Key.Compacted {
		return nil, nil
	}
	if compactedPast(mg.compactedIndex(), mg.commonIndex) {
		return nil, errCompacted // the leader that froze the history had a longer log
	}
	calls, err := mg.callsAfter(mg.commonIndex)
	if err != nil || mg.policy.Merge == MergeRepropose {
		return calls, err
	}
	items := make([]Item, len(calls))
	for i, c := range calls {
		items[i] = Item{First: c.index, Count: int(c.Count), Payload: c.Payload, Types: mg.policy.Types}
	}
	// The resolved calls get a separate session, derived from the history ID so that it is the same on every member.
	session := max(binary.BigEndian.Uint64(mg.historyID[:]), 1)
	var out []loggedCall
	for i, x := range mg.cfg.Resolve(items) {
		out = append(out, loggedCall{ReproposedCall: wire.ReproposedCall{
			Session: session, Number: uint64(i + 1), Item: wire.Item{Count: uint32(x.Count), Payload: x.Payload},
		}})
	}
	return out, nil
}

// callsAfter returns the calls that took effect after raft index from, up to the last delivered entry.
func (mg *merger) callsAfter(from uint64) ([]loggedCall, error) {
	first, err := mg.log.FirstIndex()
	if err != nil {
		return nil, err
	}
	var out []loggedCall
	end := logScanner{controlState: controlState{policy: mg.ancestry.Policy}, sessions: member.NewSessions(0)}
	if first > firstIndex+1 {
		end.lastSeq, end.policy = make(map[uint64]uint64), mg.policy
	}
	for at := first; at <= mg.delivered; {
		entries, err := mg.log.Entries(at, mg.delivered+1, 4<<20)
		if err != nil {
			return nil, err
		}
		for _, e := range entries {
			at = e.GetIndex() + 1
			if e.GetType() != raftpb.EntryNormal || len(e.Data) == 0 {
				continue
			}
			err := end.scan(e, func(session, number uint64, it Item) {
				if e.GetIndex() > from {
					again := wire.ReproposedCall{Session: session, Number: number,
						Item: wire.Item{Count: uint32(it.Count), Payload: mg.selfContained(e.GetIndex(), &it)}}
					out = append(out, loggedCall{ReproposedCall: again, index: it.First})
				}
			})
			if err != nil {
				return nil, err
			}
		}
	}
	for i := range out {
		out[i].index += mg.userIndex - end.userIndex // add the commands in the compacted part of the log
	}
	return out, nil
}
