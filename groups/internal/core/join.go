package core

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/genesis"
	"github.com/mosaik-go/mosaik/groups/internal/member"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/status"
)

// foundStep is how much longer a founder of the next rank waits.
const foundStep = 500 * time.Millisecond

// bootstrap is how a member that is in no history gets into one. If it has a bond to a peer with a history it asks to
// join that; otherwise, after a delay in which peers can show up, the unjoined peer with the lowest rank founds one,
// see found.go. Every further rank waits half a second longer, so that a founder that dies is replaced. With one member
// expected, two peers that cannot see each other in time found two histories, which merge when they meet, see merge.go.
//
// Example: d joins the history of a, b and c, which b leads (testdata/example_joining.txt).
//
//	d -> b     Join       take me in: my id, my nonce, whether my log is durable
//	b          log        add d, as a learner
//	b -> d     Admitted   how the history began; d starts with an empty log
//	b -> d     MsgApp     the log, or a snapshot if it was cut, see snapshots.go
//	b          log        promote d, if the policy wants another voter and d has the log
//
// Join is repeated every half second until d is in a history. If Admitted is lost, the next Join is answered with
// another one. If b dies, d hears from a or c who leads now, and asks there.
type bootstrap struct {
	part
	wanted        Policy               // what this member was started with, or what the last history had
	former        bool                 // this engine was part of a history that took it out
	unjoinedSince time.Duration        // when the member was last in a history, or began
	listed        []id.PeerID          // by the catalog, as members of the group
	lives         map[id.PeerID]uint64 // nonces of the latest engines of peers that are listed and away
	home          wire.HistoryID       // that the last history became part of: it is joined before any other; zero: none
	last          wire.HistoryID       // the history that this engine left last; zero: none
	asked         request              // the latest

	obstacles  []Obstacle    // as the driver says
	hinderedAt time.Duration // last moment at which an obstacle that is not listed kept this member from founding
	late       bool          // a group should have been founded by now
	held       bool          // it would have been but for the obstacles

	// delayedTo is when the bootstrap delay would have started in order to end with the first round of discovery. The
	// timeout of calls and reads counts from then, so that slow discovery does not make them fail.
	delayedTo time.Duration
}

// request is one to join.
type request struct {
	history wire.HistoryID
	leader  id.PeerID
	member  uint64 // the id under which this member asked
}

// tick takes the next step towards a history.
func (b *bootstrap) tick() {
	if b.r.leaving.asked {
		return
	}
	if b.r.founding.releaseVote() {
		b.r.keepRecord(func() {})
	}
	switch b.next() {
	case stepJoin:
		if b.now == b.r.hellos.repeated {
			b.askToJoin()
		}
	case stepFound:
		b.r.founding.begin()
	}
}

// step is what a member that is in no history does next.
type step uint8

const (
	stepWait  step = iota
	stepJoin       // the history of a peer
	stepFound      // one of its own
)

// next returns what it is time for.
func (b *bootstrap) next() step {
	voters := 1 // that are in no history and see each other here
	meHesitant, me := b.rank(b.cfg.Self, uint8(b.cfg.Preference))
	rank := 0
	silent := false // a peer has a bond since a moment ago and has not said what it is part of
	for _, who := range b.bonded() {
		p := b.peers[who]
		h := p.hello
		if h == nil || b.isGone(h.HistoryID) {
			silent = silent || h == nil && b.now < p.since+b.cfg.BootstrapDelay
			continue
		}
		if !h.HistoryID.IsZero() {
			b.setHeld(false, false)
			return stepJoin
		}
		if h.Preference == member.Observer {
			continue
		}
		voters++
		if hesitant, hash := b.rank(who, h.Preference); compareRank(hesitant, hash, meHesitant, me) < 0 {
			rank++
		}
	}
	b.tickObstacles()
	if b.cfg.Preference == Observer || silent || b.heldBack() || voters < genesis.Quorum(b.r.founding.expected()) {
		return stepWait
	}
	wait, since := b.foundDelay(), max(b.unjoinedSince, b.hinderedAt)
	// A peer that is listed may have a history, and one that is expected should vote; wait for them, not for ever,
	// unless this member knows that there is a history somewhere.
	if (b.missing() || voters < b.r.founding.expected()) && (b.former && b.missing() || b.now < since+2*wait) || b.now < since+wait+time.Duration(rank)*foundStep {
		return stepWait
	}
	return stepFound
}

// foundDelay is how long this member looks for a history before it founds one, if no other member outranks it.
func (b *bootstrap) foundDelay() time.Duration {
	if b.cfg.Preference == Reluctant {
		return b.cfg.BootstrapDelay * reluctantFactor
	}
	return b.cfg.BootstrapDelay
}

// missing reports whether the catalog lists a peer without a bond, which may have a history.
func (b *bootstrap) missing() bool {
	for _, who := range b.listed {
		if p := b.peers[who]; who != b.cfg.Self && (p == nil || !p.up || p.hello == nil) {
			return true
		}
	}
	return false
}

// rank orders the members that could found a history: those that want to lead first, then by a hash that differs from
// group to group.
func (b *bootstrap) rank(p id.PeerID, preference uint8) (reluctant bool, hash id.ID) {
	return preference != member.Normal, b.cfg.Group.Derive([]byte("founder"), p[:])
}

func compareRank(aReluctant bool, a id.ID, bReluctant bool, b id.ID) int {
	if aReluctant != bReluctant {
		if bReluctant {
			return -1
		}
		return 1
	}
	return cmp.Compare(a.Compare(b), 0)
}

// askToJoin asks the leader of the best of the histories that bonded peers belong to. A request is repeated until it is
// granted.
func (b *bootstrap) askToJoin() {
	if best := b.best(); best != nil {
		b.askToEnter(best.HistoryID, best.Leader)
	}
}

// heardOfHistory asks if a peer has told of a better history, or of another leader, than that of the latest request.
func (b *bootstrap) heardOfHistory() {
	if best := b.best(); best != nil && b.asked != (request{best.HistoryID, best.Leader, b.self}) {
		b.askToEnter(best.HistoryID, best.Leader)
	}
}

// best returns what a peer said of the best history that this member can ask to join now, nil if there is none.
func (b *bootstrap) best() (best *wire.Hello) {
	if b.r.leaving.asked || b.r.disk.stalled() {
		return nil
	}
	home := b.mergedInto(b.home)
	joinable, _ := b.r.conflicts.joinable()
	for _, who := range b.bonded() {
		h := b.peers[who].hello
		if h == nil || h.HistoryID.IsZero() || h.Leader.IsZero() || b.isGone(h.HistoryID) || !b.bondedWith(h.Leader) || b.canApply(h.Types.Last()) != nil ||
			!joinable(h) {
			continue
		}
		if h.HistoryID == home { // which knows the session of the calls that it took over
			best = h
			break
		}
		if best == nil || best.Frozen && !h.Frozen || best.Frozen == h.Frozen && keyOf(h).Beats(keyOf(best)) {
			best = h
		}
	}
	return best
}

// askToEnter asks the leader of a history to take this member in.
func (b *bootstrap) askToEnter(g wire.HistoryID, leader id.PeerID) {
	me := b.voter()
	b.asked = request{g, leader, me.ID}
	b.send(leader, &wire.Join{HistoryID: g, Member: me.ID, Nonce: me.Nonce, Preference: me.Preference, Durable: me.Durable})
}

// onAdmitted begins as a member of an existing history, with an empty log that the leader will fill.
func (b *bootstrap) onAdmitted(from id.PeerID, m *wire.Admitted) {
	if !b.historyID.IsZero() || m.Member != b.self || !validAncestry(&m.Ancestry) || b.isGone(m.Ancestry.HistoryID) {
		return
	}
	if slices.ContainsFunc(m.Ancestry.Founders, func(f wire.Member) bool { return f.ID == b.self }) {
		return // a founder hears of it in another way
	}
	if h := b.peers[from].hello; h == nil || h.HistoryID != m.Ancestry.HistoryID {
		return // not something this peer said it was part of
	}
	b.home = wire.HistoryID{}
	b.r.start(m.Ancestry)
	b.r.hellos.announce()
}

// onRemoved learns that the group has taken this member out. Any member of the same history may say so: those that this
// one knows may all be gone.
func (b *bootstrap) onRemoved(from id.PeerID, m *wire.Removed) {
	if m.Member != b.self {
		return
	}
	h := b.peers[from].hello
	if h == nil || h.HistoryID != m.HistoryID || m.HistoryID.IsZero() {
		return
	}
	switch {
	case b.historyID.IsZero():
		// Taken in, and out again before it heard of it: it has to ask under another id.
		b.self = b.newID()
		b.r.hellos.announce()
		b.askToJoin()
	case m.HistoryID != b.historyID:
	case b.r.leaving.asked:
		b.r.leaving.agreed()
	default:
		b.r.beginAnew()
	}
}

// Obstacle is a reason not to found a group: a peer that may be part of one and that this member is not connected to,
// or a fault of this member that keeps the others away.
type Obstacle struct {
	Text string // what is wrong, and what to do

	// Code is the status code of an obstacle that needs a change of configuration. It is empty for other obstacles.
	Code status.Code

	// Refused: one side turns the other away, and the configuration has to change. Otherwise the peer is silent and may
	// be down: then the votes of more than half of the members that are expected are enough without it.
	Rejected bool

	// Listed: the peer says to be in the group. Of any other it is not known what it can tell, so that this member
	// looks around for a while once it can be reached.
	Listed bool

	// Ticket: this member needs another ticket. Without it, a group that it founds has no other member.
	Ticket bool

	// Discovery: the first round of discovery is in progress, so members with a history may not be listed yet. This is a
	// normal part of starting, ends by itself, and runs concurrently with the bootstrap delay.
	Discovery bool
}

// formerText is why a member whose log was part of the group founds no other one.
const formerText = "removed from the group; waiting for another member in order to rejoin, " +
	"because bootstrapping a second history would put the first at risk"

// Obstacles implements Engine.
func (r *Replica) SetObstacles(now time.Duration, list []Obstacle) {
	r.advance(now)
	if !slices.Equal(list, r.bootstrap.obstacles) {
		r.bootstrap.obstacles = list
		r.statusChanged()
	}
}

// hinders reports whether an obstacle keeps this member from founding a group, and from voting for one.
func (b *bootstrap) hinders(o Obstacle) bool {
	return !b.cfg.FoundAlone && (o.Rejected || o.Discovery || genesis.Quorum(b.r.founding.expected()) == 1)
}

// heldBack reports whether anything does.
func (b *bootstrap) heldBack() bool {
	return b.hasLeft() || slices.ContainsFunc(b.obstacles, b.hinders)
}

// hasLeft reports whether this member's log was part of the group, so that it founds no other one.
func (b *bootstrap) hasLeft() bool { return b.former && b.cfg.Durable && !b.cfg.FoundAlone }

// tickObstacles notes since when an unjoined member is free to found a group, and for the status whether it could have
// founded one by now, and would have.
func (b *bootstrap) tickObstacles() {
	if slices.ContainsFunc(b.obstacles, func(o Obstacle) bool { return b.hinders(o) && !o.Listed && !o.Discovery }) {
		b.hinderedAt = b.now
	}
	late := b.now >= b.unjoinedSince+b.foundDelay()
	if b.discovering() != "" {
		b.delayedTo = b.now - b.cfg.BootstrapDelay
		b.r.reads.Postpone(b.delayedTo)
	}
	// The members that slow discovery has just listed get one bootstrap delay to connect before they are reported.
	connecting := b.delayedTo > b.unjoinedSince && b.now < b.delayedTo+2*b.cfg.BootstrapDelay
	lasting := func(o Obstacle) bool { return b.hinders(o) && !o.Discovery && !(connecting && o.Listed && !o.Rejected) }
	b.setHeld(late, late && (b.hasLeft() || slices.ContainsFunc(b.obstacles, lasting)))
}

// discovering says what discovery is waiting for, if that keeps this member from bootstrapping the group.
func (b *bootstrap) discovering() string {
	for _, o := range b.obstacles {
		if o.Discovery && b.hinders(o) {
			return o.Text
		}
	}
	return ""
}

func (b *bootstrap) setHeld(late, held bool) {
	if late != b.late || held != b.held {
		b.late, b.held = late, held
		b.statusChanged()
	}
}

// whyHeld names the obstacles, each after a semicolon.
func (b *bootstrap) whyHeld() string {
	var out strings.Builder
	for _, o := range b.obstacles {
		if b.held || b.late && !o.Rejected { // else the driver names those that are refused
			out.WriteString("; " + o.Text)
		}
	}
	return out.String()
}

// blockedCode returns the status code of a blocked bootstrap: the code of the first obstacle that has one.
func (b *bootstrap) blockedCode() status.Code {
	for _, o := range b.obstacles {
		if o.Code != "" {
			return o.Code
		}
	}
	return status.CodeBootstrapBlocked
}
