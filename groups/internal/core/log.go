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

// commit delivers committed entries to the driver. All decisions that depend only on the log are made here, in log
// order: which calls are duplicates, which user indices the commands get, and who is a member. The driver only applies
// commands.
func (r *Replica) commit(m *raftpb.Message) {
	if r.fetcher.released { // there is no state to apply the entries to
		r.rejoin()
		return
	}
	var out Apply
	flush := func() {
		if out.RaftIndex > 0 {
			r.deliver(out)
		}
		out = Apply{}
	}
	for _, e := range m.Entries {
		// A batch has one term for all its items.
		if e.GetTerm() != out.Term && len(out.Items) > 0 {
			r.deliver(out)
			out = Apply{}
		}
		out.Term = e.GetTerm()
		r.stores.onDelivering(e)
		var err error
		switch {
		case e.GetType() == raftpb.EntryConfChangeV2:
			err = r.commitChange(e)
		case len(e.Data) == 0:
			r.voterChange.onEmptyEntry(e)
			r.leader.onEmptyEntry(e.GetIndex())
		case isControl(e.Data):
			if out.Items != nil {
				flush() // the entry may cause output that must follow these items
				out.Term = e.GetTerm()
			}
			err = r.commitControl(e, &out)
		default:
			r.snapshots.loggedBytes += int64(len(e.Data))
			before := r.userIndex
			err = r.commitItems(e.Data, &out)
			if r.userIndex != before {
				r.uptime.lastCommand = position{e.GetIndex(), e.GetTerm()}
			}
		}
		if err != nil {
			r.abort(err)
			return
		}
		if !r.inHistory() {
			return // the entry ended the history
		}
		r.delivered = e.GetIndex()
		out.RaftIndex = r.offset + r.delivered
		out.Hash = r.hasher.takeTask()
		// The driver takes a snapshot or a hash after the whole batch, so the batch must end at this entry.
		if out.Marker != nil || out.Hash != nil {
			r.deliver(out)
			out = Apply{}
		}
	}
	flush()
	r.applyResponses = append(r.applyResponses, m.Responses...)
}

// deliver queues a batch of the current history for the driver to apply.
func (r *Replica) deliver(run Apply) {
	if r.ancestryCopy == nil {
		o := r.ancestry
		r.ancestryCopy = &o
	}
	run.Ancestry = r.ancestryCopy
	r.out.Apply = append(r.out.Apply, run)
}

// commitItems delivers the calls of an entry. It skips calls that are not next in their session, so duplicates are
// applied only once. A frozen history skips all calls.
func (r *Replica) commitItems(data []byte, out *Apply) error {
	if at, _ := calls.SplitStamp(data); at > r.time {
		r.requests.ready = r.requests.ready || r.timekeeper.awaitsStamp()
		r.time = at
		r.clock.ObserveEntry(at)
	}
	var session uint64
	return calls.EachItem(data,
		func(s uint64, n int) {
			session = s
			if out.Items == nil {
				out.Items = pooledItems()
			}
			out.Items = slices.Grow(out.Items, n)
		},
		func(number uint64, count int, payload []byte) {
			if r.mergeState.Phase != genesis.Active {
				return
			}
			if have := r.table.Sessions.Calls(session); !r.table.Sessions.Accept(session, number) {
				injected := r.cfg.Bugs.ApplyDuplicates || (r.cfg.Bugs.AcceptGaps && number > have)
				if !injected {
					return // duplicate or out of order
				}
				calls.ForceAccept(r.table.Sessions, session, number)
			}
			r.untyped = r.untyped || r.policy.Types == ""
			item := Item{First: r.userIndex + 1, Count: count, Payload: payload, Time: r.time, Types: r.policy.Types}
			r.userIndex += Index(count)
			if session == r.session.ID {
				item.Call = r.session.Commit(number)
			}
			out.Items = append(out.Items, item)
		})
}

// commitChange applies a committed configuration change.
func (r *Replica) commitChange(e *raftpb.Entry) error {
	op, err := changeOf(e)
	if err != nil {
		return err
	}
	row := r.table.Get(op.Member.ID)
	var previous member.Row
	if row != nil {
		previous = *row
	}
	voters := r.table.Voters()
	if r.table.Apply(op) {
		r.conf = r.rn.ApplyConfChange(raftChange(op))
	}
	r.confChanger.onCommitted(e.GetIndex(), op)
	r.comparer.onMemberChange(op.Kind)
	if op.Kind == member.Add && op.Member.Durable {
		r.grownAt, r.awaitsDurableSurvivor = r.now, false
	}
	if op.Kind == member.Add && op.Member.ID == r.self {
		r.checkSession()
	}
	r.voterChange.settle()
	// A promotion from an odd number of voters results in an even number. Each quorum of those includes a quorum of the previous
	// voters, so a restart may forget that the promotion is committed.
	mayForget := op.Kind == member.Promote && (voters%2 == 1 || r.cfg.Bugs.ForgetPromotions)
	// A restarted member has usually synced the changes that it delivers without a leader. The removal of one of two voters is
	// handled in full: the last voter may have just learned of the commit from a hello, and the removed voter must resume its wait.
	leavesOneVoter := op.Kind == member.Remove && r.table.Voters() == 1
	replayed := r.resumed && r.lead == 0 && !leavesOneVoter
	if r.table.Voters() != voters && !replayed && !mayForget {
		r.saveRecord(func() {}) // sync the commit index, so that a restart does not wait for the previous voters
		r.voterChange.onChange(previous)
	}
	if op.Kind == member.Remove && row != nil {
		r.onMemberRemoved(row)
	}
	return nil
}

// onMemberRemoved cleans up after the removal of a member.
func (r *Replica) onMemberRemoved(row *member.Row) {
	r.departure.recordAbsent(row)
	delete(r.deadMembers, row.ID)
	delete(r.departed, row.ID)
	// A disconnected peer is kept only for its members, and its node may already have joined again under another ID.
	if p := r.peers[row.Peer]; p != nil && !p.up && !r.table.Has(row.Peer) {
		delete(r.peers, row.Peer)
	}
	switch {
	case row.ID == r.self && r.departure.active:
		if !row.Voter || r.table.Voters() > 1 { // a last remaining voter confirms only once the removal is durable
			r.departure.confirm()
		}
	case row.ID == r.self && r.cfg.offline:
		r.cfg.Self = row.Peer // the table no longer has it
	case row.ID == r.self:
		r.evicted = !r.voterChange.removesSelf() // otherwise it rejoins when the leader confirms the removal
	case r.isLeader():
		r.afterRecordSync(func() { r.send(row.Peer, &wire.Left{HistoryID: r.historyID, Member: row.ID}) })
	}
}

// commitControl applies a committed control entry. out is the batch that the entry ends.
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
		return r.merger.commit(e.GetIndex(), kind, payload)
	case kind == controlPolicy:
		return r.policies.commit(payload)
	default:
		return fmt.Errorf("%w: kind %d", errControl, kind)
	}
}

// A control entry is a normal log entry that carries no commands and does not advance the user index. It consists of a
// zero byte in place of the session ID, a kind byte, and a payload that depends on the kind.

// Kinds of control entries. The numbers are part of the protocol.
const (
	controlMarker   byte = 1 // snapshot marker or root
	controlFreeze        = genesis.Freeze
	controlDissolve      = genesis.Dissolve
	controlPolicy   byte = 6
	controlFence    byte = 7
)

// errControl reports a control entry that this version does not know. Skipping it would make replicas diverge.
var errControl = errors.New("core: unknown control entry in the log, written by a newer version of this program")

// isControl reports whether data is a control entry. An entry with a time stamp also starts with a zero byte.
func isControl(data []byte) bool { return len(data) > 0 && data[0] == 0 && !calls.HasStamp(data) }

// control encodes a control entry.
func control(kind byte, payload []byte) []byte {
	return append([]byte{0, kind}, payload...)
}

// controlOK reports whether a control entry is well-formed. An unknown kind is accepted: it stops this member when it
// is committed, but not the members that run a newer version.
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

var errChange = errors.New("core: malformed configuration change in the log")

// encodeChange encodes op as a raft configuration change. Only the op in its context is read back.
func encodeChange(op member.Op) *raftpb.ConfChangeV2 {
	c := raftChange(op)
	c.Context = member.Encode(op)
	return c
}

// raftChange converts op to the equivalent raft configuration change.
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

// changeOf decodes the configuration change in a log entry.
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

// logScanner scans log entries from a given state and determines which calls take effect, using the same rules as
// [Replica.commit].
type logScanner struct {
	controlState
	sessions  *member.Sessions
	userIndex Index // user index of the last command scanned
	time      clock.Time

	// lastSeq is not nil if the earlier log, and with it the sessions' sequence numbers, has been compacted. A call
	// then takes effect if its number is higher than all numbers seen for its session.
	lastSeq map[uint64]uint64
}

// controlState is the state that control entries modify.
type controlState struct {
	mergeState genesis.MergeState
	policy     Policy // current policy, which is needed to decode payloads
}

// newScanner returns a scanner positioned after the last delivered entry.
func (ms *membership) newScanner() logScanner {
	return logScanner{controlState: controlState{ms.mergeState.Clone(), ms.policy}, sessions: ms.table.Sessions.Clone(),
		userIndex: ms.userIndex, time: ms.time}
}

// scan processes a normal entry. If visit is not nil, it is called for each call that takes effect.
func (sc *logScanner) scan(e *raftpb.Entry, visit func(session, number uint64, it Item)) error {
	if isControl(e.Data) {
		return sc.applyControl(e.Data)
	}
	if at, _ := calls.SplitStamp(e.Data); at > sc.time {
		sc.time = at
	}
	var session uint64
	return calls.EachItem(e.Data, func(s uint64, _ int) { session = s }, func(number uint64, count int, payload []byte) {
		if sc.mergeState.Phase != genesis.Active || !sc.accept(session, number) {
			return
		}
		if visit != nil {
			visit(session, number, Item{First: sc.userIndex + 1, Count: count, Payload: payload, Time: sc.time,
				Types: sc.policy.Types})
		}
		sc.userIndex += Index(count)
	})
}

func (sc *logScanner) accept(session, number uint64) bool {
	if sc.lastSeq == nil {
		return sc.sessions.Accept(session, number)
	}
	if number <= sc.lastSeq[session] {
		return false
	}
	sc.lastSeq[session] = number
	return true
}

// applyControl applies a control entry.
func (c *controlState) applyControl(data []byte) error {
	kind, payload, err := splitControl(data)
	if err != nil {
		return err
	}
	switch {
	case kind == controlMarker:
		return nil
	case kind == controlPolicy:
		p, err := decodePolicy(payload)
		if err == nil && takesEffect(&c.mergeState, &c.policy, &p) {
			c.policy = p
		}
		return err
	case kind == controlFence:
		c.mergeState.Fence()
		return nil
	case kind >= controlFreeze && kind <= controlDissolve:
		x, err := genesis.Decode(kind, payload)
		if err != nil {
			return err
		}
		c.mergeState.Apply(&x)
		return nil
	default:
		return fmt.Errorf("%w: kind %d", errControl, kind)
	}
}

// itemPool holds item slices for reuse, as *[]Item.
var itemPool sync.Pool

func pooledItems() []Item {
	if spare, _ := itemPool.Get().(*[]Item); spare != nil {
		return *spare
	}
	return nil
}

// Release returns the items to the engine for reuse. The driver may call it once it no longer needs them.
func (a *Apply) Release() {
	if a.Items != nil {
		clear(a.Items)
		items := a.Items[:0]
		itemPool.Put(&items)
		a.Items = nil
	}
}
