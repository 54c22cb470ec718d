package core

import (
	"errors"
	"fmt"
	"slices"
	"sync"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/mosaik-go/mosaik/groups/internal/calls"
	"github.com/mosaik-go/mosaik/groups/internal/clock"
	"github.com/mosaik-go/mosaik/groups/internal/genesis"
	"github.com/mosaik-go/mosaik/groups/internal/member"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
)

// commit hands out committed entries. Everything that depends on the log alone is decided here, in log order: which
// commands count, which indices they get, who is a member. The driver only applies commands.
func (r *Replica) commit(m *raftpb.Message) {
	var out Apply
	flush := func() {
		if out.RaftIndex > 0 {
			r.handOut(out)
		}
		out = Apply{}
	}
	for _, e := range m.Entries {
		if e.GetTerm() != out.Term && len(out.Items) > 0 {
			r.handOut(out)
			out = Apply{}
		}
		out.Term = e.GetTerm()
		var err error
		switch {
		case e.GetType() == raftpb.EntryConfChangeV2:
			err = r.commitChange(e)
		case len(e.Data) == 0:
			r.leading.emptyEntry(e.GetIndex())
		case isControl(e.Data):
			if out.Items != nil {
				flush() // what it brings may come between
				out.Term = e.GetTerm()
			}
			err = r.commitControl(e, &out)
		default:
			r.snapshots.logged += int64(len(e.Data))
			err = r.commitItems(e.Data, &out)
		}
		if err != nil {
			r.abort(err)
			return
		}
		if r.rn == nil {
			return // that was the end of the history
		}
		r.handed = e.GetIndex()
		out.RaftIndex = r.offset + r.handed
		if out.Marker != nil {
			r.handOut(out)
			out = Apply{}
		}
	}
	flush()
	r.applying = append(r.applying, m.Responses...)
}

// handOut has the driver apply a run of the present history.
func (r *Replica) handOut(run Apply) {
	if r.origin == nil {
		o := r.ancestry
		r.origin = &o
	}
	run.Ancestry = r.origin
	r.out.Apply = append(r.out.Apply, run)
}

// commitItems hands out the calls of an entry, except those that do not follow on their session's calls before: what
// comes twice counts once. In a history that is frozen none count.
func (r *Replica) commitItems(data []byte, out *Apply) error {
	if at, _ := calls.StampOf(data); at > r.time {
		r.time = at
		r.clock.Logged(at)
	}
	var session uint64
	return calls.EachItem(data,
		func(s uint64, n int) {
			session = s
			if out.Items == nil {
				out.Items = freeItems()
			}
			out.Items = slices.Grow(out.Items, n)
		},
		func(number uint64, count int, payload []byte) {
			if r.mergeState.Phase != genesis.Active {
				return
			}
			if have := r.table.Sessions.Calls(session); !r.table.Sessions.Take(session, number) {
				if !r.cfg.Bugs.ApplyDuplicates && (number <= have || !r.cfg.Bugs.AcceptGaps) {
					return // there already
				}
				calls.TakeAnyway(r.table.Sessions, session, number)
			}
			r.untyped = r.untyped || r.policy.Types == ""
			item := Item{First: r.index + 1, Count: count, Payload: payload, Time: r.time, Types: r.policy.Types}
			r.index += Index(count)
			if session == r.session.ID {
				item.Call = r.session.Settle(number)
			}
			out.Items = append(out.Items, item)
		})
}

// commitChange follows a change of members that is committed.
func (r *Replica) commitChange(e *raftpb.Entry) error {
	op, err := changeOf(e)
	if err != nil {
		return err
	}
	row := r.table.Get(op.Member.ID)
	fewer := row != nil && row.Voter && (op.Kind == member.Remove || op.Kind == member.Demote)
	if r.table.Apply(op) {
		r.conf = r.rn.ApplyConfChange(raftChange(op))
	}
	r.changes.committed(e.GetIndex(), op)
	if op.Kind == member.Add && op.Member.ID == r.self {
		r.checkSession()
	}
	if fewer && (!r.resumed || r.lead != 0) { // else it is of the past
		r.keepRecord(func() {}) // so that the commit index is synced along: a voter fewer may be one that is missed
	}
	if op.Kind == member.Remove && row != nil {
		r.removed(row)
	}
	return nil
}

// removed follows up on the end of a member.
func (r *Replica) removed(row *member.Row) {
	r.leaving.noteAbsent(row)
	delete(r.deadMembers, row.ID)
	delete(r.leavers, row.ID)
	if p := r.peers[row.Peer]; p != nil && !p.up && !r.table.Has(row.Peer) {
		delete(r.peers, row.Peer)
	}
	switch {
	case row.ID == r.self && r.leaving.asked:
		if !row.Voter || r.table.Voters() > 1 { // the last voter that is left says when it will remember
			r.leaving.agreed()
		}
	case row.ID == r.self:
		r.evicted = true
	case r.isLeader():
		r.onceKept(func() { r.send(row.Peer, &wire.Left{HistoryID: r.historyID, Member: row.ID}) })
	}
}

// commitControl follows a control entry that is committed. out is the run that it ends.
func (r *Replica) commitControl(e *raftpb.Entry, out *Apply) error {
	kind, payload, err := splitControl(e.Data)
	if err != nil {
		return err
	}
	switch {
	case kind == controlMarker:
		return r.markers.commit(e, payload, out)
	case kind == controlFence:
		if r.mergeState.Fence() {
			r.statusChanged()
		}
		return nil
	case kind >= controlFreeze && kind <= controlDissolve:
		return r.merging.commit(e.GetIndex(), kind, payload)
	case kind == controlPolicy:
		return r.settings.commit(payload)
	default:
		return fmt.Errorf("%w: kind %d", errControl, kind)
	}
}

// A control entry is a normal entry of the log that carries no commands and counts no user index: a zero, where a run
// has its session, the kind, and what the kind needs.

// Kinds of control entries. The numbers are part of the protocol.
const (
	controlMarker   byte = 1 // about snapshots
	controlFreeze        = genesis.Freeze
	controlDissolve      = genesis.Dissolve
	controlPolicy   byte = 6
	controlFence    byte = 7
)

// errControl reports a control entry that this version does not know. It cannot be skipped: replicas would differ.
var errControl = errors.New("core: unknown control entry in the log, written by a newer version of this program")

func isControl(data []byte) bool { return len(data) > 0 && data[0] == 0 && !calls.Stamped(data) }

// control returns the data of a control entry.
func control(kind byte, payload []byte) []byte {
	return append([]byte{0, kind}, payload...)
}

// controlOK reports whether a control entry can be read. One of a kind that this program does not know can: it ends
// this member, and not those that run a newer program.
func controlOK(data []byte) bool {
	kind, payload, err := splitControl(data)
	switch {
	case err != nil:
		return false
	case kind == controlMarker:
		_, err := decodeMarker(payload)
		return err == nil
	case kind >= controlFreeze && kind <= controlDissolve:
		_, err := genesis.Decode(kind, payload)
		return err == nil
	case kind == controlPolicy:
		_, err := decodePolicy(payload)
		return err == nil
	default:
		return true
	}
}

// splitControl returns the kind and payload of a control entry.
func splitControl(data []byte) (kind byte, payload []byte, err error) {
	if len(data) < 2 {
		return 0, nil, errControl
	}
	return data[1], data[2:], nil
}

var errChange = errors.New("core: malformed change of members in the log")

// encodeChange puts a change of members into the form that the library knows as one. Only the operation in its context
// counts.
func encodeChange(op member.Op) *raftpb.ConfChangeV2 {
	c := raftChange(op)
	c.Context = member.Encode(op)
	return c
}

// raftChange is what an operation means to the library.
func raftChange(op member.Op) *raftpb.ConfChangeV2 {
	var t raftpb.ConfChangeType
	switch op.Kind {
	case member.Add, member.Demote:
		t = raftpb.ConfChangeAddLearnerNode
	case member.Promote:
		t = raftpb.ConfChangeAddNode
	case member.Remove:
		t = raftpb.ConfChangeRemoveNode
	}
	return &raftpb.ConfChangeV2{Changes: []*raftpb.ConfChangeSingle{{Type: &t, NodeId: &op.Member.ID}}}
}

// changeOf reads a change of members from the log.
func changeOf(e *raftpb.Entry) (member.Op, error) {
	change := new(raftpb.ConfChangeV2)
	if err := proto.Unmarshal(e.Data, change); err != nil {
		return member.Op{}, fmt.Errorf("%w: %v", errChange, err)
	}
	op, err := member.Decode(change.Context)
	if err != nil {
		return member.Op{}, err
	}
	if !validMember(op.Member.ID) {
		return member.Op{}, errChange
	}
	return op, nil
}

// tail follows a log from a state on and says which of its calls count, as [Replica.commit] will when they are
// committed.
type tail struct {
	governed
	calls *member.Sessions
	end   Index // user index
	time  clock.Time

	// partial is set where the log before is gone, and with it the numbers of the sessions: then a call counts if its
	// number is higher than those that came before it.
	partial map[uint64]uint64
}

// governed is what control entries change.
type governed struct {
	mergeState genesis.MergeState
	policy     Policy // in force, for those who read payloads
}

// tail follows the log behind what was handed out.
func (r *membership) tail() tail {
	return tail{governed: governed{r.mergeState.Clone(), r.policy}, calls: r.table.Sessions.Clone(), end: r.index, time: r.time}
}

// follow reads a normal entry. take is called with each call that counts; it may be nil.
func (t *tail) follow(e *raftpb.Entry, take func(session, number uint64, it Item)) error {
	if isControl(e.Data) {
		return t.followControl(e.Data)
	}
	if at, _ := calls.StampOf(e.Data); at > t.time {
		t.time = at
	}
	var session uint64
	return calls.EachItem(e.Data, func(s uint64, _ int) { session = s }, func(number uint64, count int, payload []byte) {
		if t.mergeState.Phase != genesis.Active || !t.counts(session, number) {
			return
		}
		if take != nil {
			take(session, number, Item{First: t.end + 1, Count: count, Payload: payload, Time: t.time, Types: t.policy.Types})
		}
		t.end += Index(count)
	})
}

func (t *tail) counts(session, number uint64) bool {
	if t.partial == nil {
		return t.calls.Take(session, number)
	}
	if number <= t.partial[session] {
		return false
	}
	t.partial[session] = number
	return true
}

// followControl reads a control entry.
func (t *governed) followControl(data []byte) error {
	kind, payload, err := splitControl(data)
	if err != nil {
		return err
	}
	switch {
	case kind == controlMarker:
		return nil
	case kind == controlPolicy:
		p, err := decodePolicy(payload)
		if err == nil && takesEffect(&t.mergeState, &t.policy, &p) {
			t.policy = p
		}
		return err
	case kind == controlFence:
		t.mergeState.Fence()
		return nil
	case kind >= controlFreeze && kind <= controlDissolve:
		x, err := genesis.Decode(kind, payload)
		if err != nil {
			return err
		}
		t.mergeState.Apply(&x)
		return nil
	default:
		return fmt.Errorf("%w: kind %d", errControl, kind)
	}
}

// spareItems has lists of items that were applied, as *[]Item.
var spareItems sync.Pool

func freeItems() []Item {
	if spare, _ := spareItems.Get().(*[]Item); spare != nil {
		return *spare
	}
	return nil
}

// Release lets the engine use the memory of the items again. The driver may call it when it needs none of them any
// more.
func (a *Apply) Release() {
	if a.Items != nil {
		clear(a.Items)
		items := a.Items[:0]
		spareItems.Put(&items)
		a.Items = nil
	}
}
