package core

import (
	"errors"
	"fmt"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/mosaik-go/mosaik/groups/internal/genesis"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/id"
)

// Offline is the engine of a member whose node is stopped: it says what the member's log holds, and can fork the
// history.
type Offline struct {
	r      *Replica
	log    *offlineLog
	status OfflineStatus
}

// Stored is what the log of a stopped member holds.
type OfflineStatus struct {
	HistoryID HistoryID // zero: the member is part of no history
	Ancestry  wire.Ancestry
	Absorbed  []genesis.Absorption
	Self      id.PeerID
	Members   []Member // as of what is known to be committed
	Term      uint64   // of the last entry
	Last      uint64   // raft index of that entry
	Committed Index    // commands that are known to be committed
	Commands  Index    // commands in all of the log
	Plan      *Plan    // what a recovery would do; nil where there can be none
	Reason    string   // why there can be none
}

// offlineLog is a log that takes what belongs to the begin of a life, and a fork, and nothing else.
type offlineLog struct {
	logstore.Log
	open bool
	seq  uint64
}

func (l *offlineLog) Submit(b logstore.Batch) (seq uint64, safe bool, err error) {
	if !l.open {
		return l.seq, true, nil
	}
	l.seq, safe, err = l.Log.Submit(b)
	return l.seq, safe, err
}

func (l *offlineLog) Compact(uint64) error { return nil }

// OpenOffline reads the log of a stopped member. seed is of the randomness of a fork. take, if it is not nil, is given
// what a state machine would be, first what is known to be committed, then the rest of the log.
func OpenOffline(log logstore.Log, saved []SavedSnapshot, seed uint64, take func(*Apply) error) (*Offline, error) {
	l := &offlineLog{Log: log, open: true}
	const tick = 100 * time.Millisecond
	r, err := New(Config{
		BootNonce: seed, Seed: seed, Durable: true, Saved: saved, Snapshots: len(saved) > 0,
		Tick: tick, Heartbeat: 5 * tick, ElectionTimeout: 20 * tick, MaxVoters: 1, MaxInflight: 1, MaxEntryBytes: 1, MaxPendingCalls: 1,
		ChunkBytes: 1, KeepEntries: 1, MaxLogEntries: 1, MaxLogBytes: 1,
	}, l)
	if err != nil {
		return nil, err
	}
	o := &Offline{r: r, log: l}
	l.open = false
	if r.rn == nil {
		o.status.Reason = "the member is part of no history"
		return o, nil
	}
	history := r.historyID
	if err := o.replay(take); err != nil {
		return nil, err
	}
	if r.rn == nil {
		o.status.HistoryID, o.status.Reason = history, "the member has left this history: it was removed, or the history was merged into another one"
		return o, nil
	}
	if err := o.describe(); err != nil || take == nil {
		return o, err
	}
	return o, o.rest(take)
}

// replay hands out all that is committed, as to a state machine.
func (o *Offline) replay(take func(*Apply) error) error {
	var out Output
	for {
		before := o.r.handed
		o.r.Flush(0, &out)
		if out.Fatal != nil {
			return out.Fatal
		}
		for i := range out.Apply {
			a := &out.Apply[i]
			if take != nil {
				if err := take(a); err != nil {
					return err
				}
			}
			o.r.Applied(0, a.RaftIndex)
		}
		if o.r.rn == nil || o.r.handed == before && len(out.Apply) == 0 {
			return nil
		}
	}
}

// restPiece is how many bytes of the log are read at once.
const restPiece = 1 << 20

// rest hands out what is behind the entries that are known to be committed.
func (o *Offline) rest(take func(*Apply) error) error {
	r := o.r
	last, err := r.log.LastIndex()
	if err != nil {
		return fmt.Errorf("core: read the log: %w", err)
	}
	end := r.tail()
	for next := r.handed + 1; next <= last; {
		entries, err := r.log.Entries(next, last+1, restPiece)
		if err != nil {
			return fmt.Errorf("core: read the log: %w", err)
		}
		for _, e := range entries {
			next = e.GetIndex() + 1
			if e.GetType() != raftpb.EntryNormal || len(e.Data) == 0 {
				continue
			}
			run := Apply{RaftIndex: e.GetIndex(), Term: e.GetTerm()}
			if err := end.follow(e, func(_, _ uint64, it Item) { run.Items = append(run.Items, it) }); err != nil {
				return err
			}
			if err := take(&run); err != nil {
				return err
			}
		}
	}
	return nil
}

// describe fills the status in.
func (o *Offline) describe() error {
	r, s := o.r, &o.status
	_, end, err := r.forking.inherit(r.handed + 1)
	if err != nil {
		return fmt.Errorf("core: read the log: %w", err)
	}
	s.HistoryID, s.Ancestry, s.Absorbed = r.historyID, r.ancestry, r.mergeState.Absorbed
	s.Committed, s.Commands = r.index, end.end
	st := r.logReport(0)
	s.Term, s.Last = st.Term, st.Last
	me := r.table.Get(r.self)
	for _, row := range r.table.All() {
		s.Members = append(s.Members, Member{
			ID: MemberID(row.ID), Peer: row.Peer, Preference: Preference(row.Preference), Voter: row.Voter, Durable: row.Durable,
		})
	}
	if me == nil {
		s.Reason = "the member was only about to join, and holds nothing that others lack"
		return nil
	}
	s.Self = me.Peer
	r.cfg.Self, r.cfg.Preference = me.Peer, Preference(me.Preference)
	if r.fenced() {
		s.Reason = "another group has taken over the state, for a machine with another signature"
		return nil
	}
	// All other members are taken for lost.
	s.Plan = r.rounds.plan([]Survivor{survivor(me.Peer, st)}, true)
	for i := range s.Plan.Missing {
		if m := &s.Plan.Missing[i]; !m.Dead {
			m.Why = "not asked while this node is stopped"
		}
	}
	if !s.Plan.Needed {
		s.Reason = "the member is a majority by itself: start its node, and the group continues"
	}
	return nil
}

// Status returns what the log holds.
func (o *Offline) Status() OfflineStatus { return o.status }

// Fork has the member continue by itself when its node starts: in a history of its own that begins with all that its
// log holds. It is one change of the log, which is safe once the log is closed without an error.
func (o *Offline) Fork() error {
	if o.status.Plan == nil || !o.status.Plan.Needed {
		return errors.New("core: recover: " + o.status.Reason)
	}
	o.log.open = true
	lossy := !o.status.Plan.Lossless
	o.r.guard(func() { o.r.forking.fork(wire.Ordered, o.r.newRound(), lossy) })
	o.log.open = false
	return o.r.fatal
}
