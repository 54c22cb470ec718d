package core

import (
	"errors"
	"fmt"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/mosaik-go/mosaik/groups/internal/clock"
	"github.com/mosaik-go/mosaik/groups/internal/genesis"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/id"
)

// Offline is the engine of a member whose node is stopped. It describes the member's log and can fork the history.
type Offline struct {
	r      *Replica
	log    *offlineLog
	status OfflineStatus
}

// OfflineStatus describes the log of a stopped member.
type OfflineStatus struct {
	HistoryID HistoryID // zero if the member is unjoined
	Ancestry  wire.Ancestry
	Absorbed  []genesis.Absorption
	Self      id.PeerID
	Members   []Member // as of the commit index
	Term      uint64   // term of the last entry
	Last      uint64   // raft index of the last entry
	Committed Index    // number of commands that are known to be committed
	Commands  Index    // number of commands in the whole log
	Plan      *Plan    // what a recovery would do; nil if recovery is impossible
	Reason    string   // why recovery is impossible or unnecessary
	// RecoverIfCopy reports that the member is a quorum by itself, and needs a fork only if the log is an older copy.
	RecoverIfCopy bool
}

// offlineLog discards all writes except while writable is set, which is during startup and during a fork.
type offlineLog struct {
	logstore.Log
	writable bool
	seq      uint64
}

func (l *offlineLog) Submit(b logstore.Batch) (seq uint64, safe bool, err error) {
	if !l.writable {
		return l.seq, true, nil
	}
	l.seq, safe, err = l.Log.Submit(b)
	return l.seq, safe, err
}

func (l *offlineLog) Compact(uint64) error { return nil }

// OpenOffline reads the log of a stopped member. seed seeds the random IDs of a fork. If apply is not nil, it receives
// the batches that a state machine would: first the committed entries, then the rest of the log.
func OpenOffline(log logstore.Log, saved []SavedSnapshot, seed uint64, apply func(*Apply) error) (*Offline, error) {
	l := &offlineLog{Log: log, writable: true}
	// The engine is never ticked and accepts no calls, so its timeouts and limits only have to be valid.
	const tick = 100 * time.Millisecond
	r, err := New(Config{
		BootNonce: seed, Seed: seed, Durable: true, Saved: saved, Snapshots: len(saved) > 0, offline: true,
		Tick: tick, Heartbeat: 5 * tick, ElectionTimeout: 20 * tick, MaxVoters: 1, MaxInflight: 1, MaxEntryBytes: 1,
		MaxPendingCalls: 1,
		ChunkBytes:      1, KeepEntries: 1, MaxLogEntries: 1, MaxLogBytes: 1,
	}, l)
	if err != nil {
		return nil, err
	}
	o := &Offline{r: r, log: l}
	l.writable = false
	if !r.inHistory() {
		o.status.Reason = "the member is not part of any history"
		if r.joiner.known.exists {
			o.status.Reason += ", and waits for one that it knows to exist"
		}
		return o, nil
	}
	history := r.historyID
	if err := o.replay(apply); err != nil {
		return nil, err
	}
	if !r.inHistory() {
		o.status.HistoryID, o.status.Reason = history, "the member has left this history: the history was merged into another one"
		return o, nil
	}
	if err := o.describe(); err != nil || apply == nil {
		return o, err
	}
	return o, o.replayUncommitted(apply)
}

// replay delivers all committed entries to apply.
func (o *Offline) replay(apply func(*Apply) error) error {
	var out Output
	for {
		before := o.r.delivered
		o.r.Flush(0, &out)
		if out.Fatal != nil {
			return out.Fatal
		}
		for i := range out.Apply {
			a := &out.Apply[i]
			if apply != nil {
				if err := apply(a); err != nil {
					return err
				}
			}
			o.r.Applied(0, a.RaftIndex)
		}
		exhausted := o.r.delivered == before && len(out.Apply) == 0
		if exhausted || !o.r.inHistory() { // an entry may have dissolved the history
			return nil
		}
	}
}

// maxReadBytes limits how much of the log is read at once.
const maxReadBytes = 1 << 20

// replayUncommitted delivers the entries after the commit index to apply.
func (o *Offline) replayUncommitted(apply func(*Apply) error) error {
	r := o.r
	last, err := r.log.LastIndex()
	if err != nil {
		return fmt.Errorf("core: read the log: %w", err)
	}
	end := r.newScanner()
	for next := r.delivered + 1; next <= last; {
		entries, err := r.log.Entries(next, last+1, maxReadBytes)
		if err != nil {
			return fmt.Errorf("core: read the log: %w", err)
		}
		for _, e := range entries {
			next = e.GetIndex() + 1
			if e.GetType() != raftpb.EntryNormal || len(e.Data) == 0 {
				continue
			}
			run := Apply{RaftIndex: e.GetIndex(), Term: e.GetTerm()}
			if err := end.scan(e, func(_, _ uint64, it Item) { run.Items = append(run.Items, it) }); err != nil {
				return err
			}
			if err := apply(&run); err != nil {
				return err
			}
		}
	}
	return nil
}

// describe fills in the status.
func (o *Offline) describe() error {
	r, s := o.r, &o.status
	_, end, err := r.forker.inherit(r.delivered + 1)
	if err != nil {
		return fmt.Errorf("core: read the log: %w", err)
	}
	s.HistoryID = r.historyID
	s.Ancestry = r.ancestry
	s.Absorbed = r.mergeState.Absorbed
	s.Committed, s.Commands = r.userIndex, end.userIndex
	st := r.logReport(0)
	s.Term, s.Last = st.Term, st.Last
	for _, row := range r.table.All() {
		s.Members = append(s.Members, Member{
			ID: MemberID(row.ID), Peer: row.Peer, Preference: Preference(row.Preference), Voter: row.Voter, Durable: row.Durable,
		})
	}
	if me := r.table.Get(r.self); me != nil {
		r.cfg.Self, r.cfg.Preference = me.Peer, Preference(me.Preference)
	}
	s.Self = r.cfg.Self
	if s.Self.IsZero() {
		s.Reason = "the member had not finished joining and has no data that other members lack"
		return nil
	}
	if r.fenced() {
		s.Reason = "another group, whose state machine has a different signature, has taken over the state"
		return nil
	}
	// Assume that all other members are lost.
	s.Plan = r.rounds.plan([]Survivor{survivor(s.Self, st)}, true)
	if r.joiner.removed { // the log lacks the later commands of its history
		s.Plan.Needed, s.Plan.Lossless = true, false
	}
	for i := range s.Plan.Missing {
		if m := &s.Plan.Missing[i]; !m.Dead {
			m.Reason = "not asked while this node is stopped"
		}
	}
	if !s.Plan.Needed {
		s.Reason = "the member is a quorum by itself; start its node to resume the group"
		s.RecoverIfCopy = !o.awaitsFirstStart()
	}
	return nil
}

// awaitsFirstStart reports whether the history is an operator's fork that has never had a leader. Each leader appends an
// entry with a higher term than the inherited entries.
func (o *Offline) awaitsFirstStart() bool {
	parents := o.status.Ancestry.Parents
	return len(parents) > 0 && parents[0].Reason == wire.Ordered && o.status.Term <= parents[0].Term
}

// Status describes the log.
func (o *Offline) Status() OfflineStatus { return o.status }

// SetWall sets the wall-clock time, which becomes the time of a fork.
func (o *Offline) SetWall(wall clock.Time) { o.r.SetClocks(clock.Reading{Wall: wall}) }

// Fork rewrites the log so that, when its node starts, the member is the only voter of a new history that contains the
// whole log. The change is atomic, and durable once the log has been closed without an error.
func (o *Offline) Fork() error {
	// A member that is a quorum by itself needs no fork, unless its log may be an older copy.
	if o.status.Plan == nil || (!o.status.Plan.Needed && !o.status.RecoverIfCopy) {
		return errors.New("core: recover: " + o.status.Reason)
	}
	o.log.writable = true
	o.r.joiner.onEntered()
	// An older copy lacks commands that clients have seen, so their positions must not be valid in the fork.
	lossy := !o.status.Plan.Lossless || o.status.RecoverIfCopy
	o.r.guard(func() { o.r.forker.fork(wire.Ordered, o.r.newRoundID(), lossy) })
	o.log.writable = false
	return o.r.fatal
}
