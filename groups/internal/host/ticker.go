package host

import (
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/bond"
	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
)

// manyGroups is the number of groups above which a node parks its quiescent groups and limits its bootstraps.
const manyGroups = 512

// A node that opens thousands of groups cannot bootstrap them all at once: their elections would time out while the
// messages wait. An unjoined member measures its delays with the clock, and starts a bootstrap only on a tick. The ticker
// therefore ticks only as many waiting members as there is room for beside the groups that are settling, which have a
// ballot, a join request or an election in progress.
//
// The failure of a peer wakes thousands of groups at once, and their ticks would delay the messages of the elections. An
// overloaded node therefore skips four of five ticks. Leaders, whose followers expect heartbeats, lose no ticks, but
// receive several at a time. For online groups this continues for a while, because their ticks would overload the node again.
const (
	maxSettling = 128
	// overloadTicks is the interval in ticks at which an overloaded node ticks all groups.
	overloadTicks = 5
	// throttleTicks is the time in ticks after an overload during which online groups are ticked less often.
	throttleTicks = 10
	// minWaitingTicks ensures progress even if many groups never settle.
	minWaitingTicks = 4
	// settlingTimeout is how long an unjoined member counts as settling after its last request.
	settlingTimeout = 5 * time.Second
)

// ticker ticks the groups of a node. Only its goroutine uses the fields before mu.
type ticker struct {
	mesh           *bond.Mesh
	active         []*Group       // the groups that are not parked
	deadlines      map[*Group]int // the ticks at which parked groups must be unparked
	pulses         bond.PulseBatch
	throttledUntil int // number of the first tick that all online groups receive again

	// waiting holds the unjoined members that are not settling, and are therefore not in active. It also holds former ones,
	// whose tickGate.waiting is false.
	waiting []*Group

	mu    sync.Mutex // guards all following fields; lock Group.mu first
	turn  int        // number of the latest tick
	added []*Group   // the groups that have been opened or unparked since then
}

// add makes a new or parked group receive ticks, until it is parked or closed. It returns the number of the latest tick.
func (t *ticker) add(g *Group) (turn int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.added = append(t.added, g)
	return t.turn
}

// unparkDue unparks the groups that have a silent peer or a timer that is due.
func (t *ticker) unparkDue(turn int) {
	for _, sink := range t.mesh.TickParked(turn, &t.pulses) {
		sink.(*Group).idle.unpark()
	}
	if turn%bond.ParkedTicks != 0 {
		return
	}
	for g, deadline := range t.deadlines {
		if turn >= deadline {
			delete(t.deadlines, g)
			g.idle.unpark()
		}
	}
}

// tick ticks the groups that are due. many means that the node has more than manyGroups groups, and overloaded that the
// work of the last tick is not done.
func (t *ticker) tick(now time.Duration, turn int, many, overloaded bool) {
	t.unparkDue(turn)
	t.mu.Lock()
	due := append(t.active, t.added...)
	t.turn, t.added = turn, nil
	t.mu.Unlock()
	t.active = due[:0]
	if many && overloaded {
		t.throttledUntil = turn + throttleTicks
	}
	skip, settling := many && overloaded && turn%overloadTicks != 0, 0
	for _, g := range due {
		if unjoined := many && g.gate.unjoined.Load(); unjoined && g.gate.startWaiting(now) {
			t.waiting = append(t.waiting, g)
		} else if turn < t.throttledUntil && g.gate.throttle(turn, skip) {
			t.active = append(t.active, g)
		} else if !g.tickOrPark(turn, many, &t.pulses) {
			t.active = append(t.active, g)
			if unjoined || many && !g.State().Online {
				settling++
			}
		}
	}
	clear(due[len(t.active):])
	if !skip {
		t.tickWaiting(turn, max(maxSettling-settling, minWaitingTicks))
	}
	t.pulses.Send()
}

// tickWaiting ticks up to budget waiting members. It chooses them at random, so that nodes rarely start competing ballots.
func (t *ticker) tickWaiting(turn, budget int) {
	for budget > 0 && len(t.waiting) > 0 {
		i, last := rand.IntN(len(t.waiting)), len(t.waiting)-1
		g := t.waiting[i]
		t.waiting[i], t.waiting[last] = t.waiting[last], nil
		t.waiting = t.waiting[:last]
		if g.gate.waiting.CompareAndSwap(true, false) && !g.tickOrPark(turn, false, &t.pulses) {
			t.active = append(t.active, g)
			budget--
		}
	}
}

// tickGate decides whether a group receives every tick. An unjoined member may wait in ticker.waiting instead. The ticker
// and the loop use the fields without a lock. The goroutine that resets waiting returns the group to the ticker, so that
// happens exactly once.
type tickGate struct {
	g             *Group
	settlingUntil atomic.Int64 // a time.Duration; see settlingTimeout
	unjoined      atomic.Bool  // the latest status has RoleUnjoined
	waiting       atomic.Bool  // the group is in ticker.waiting
}

// throttle reports whether a group of an overloaded node gets no tick now. Online groups are spread over the ticks.
// Offline groups are all ticked together unless skipOffline is set, so that the ticker can count those that are settling.
func (t *tickGate) throttle(turn int, skipOffline bool) bool {
	g := t.g
	s, turn := g.State(), turn+int(g.cfg.ID[0])
	switch {
	case !s.Online:
		return skipOffline && s.Role != core.RoleLeader
	case s.Role != core.RoleLeader:
		return turn%overloadTicks != 0
	}
	stride := min(int(g.cfg.Engine.Heartbeat/Tick)/2+1, overloadTicks) // delays a heartbeat by at most half of its interval
	g.mu.Lock()
	defer g.mu.Unlock()
	if turn%stride == 0 || g.idle.quiescence != nil {
		return false
	}
	g.mailbox.in.deferredTicks = min(g.mailbox.in.deferredTicks+1, stride-1)
	return true
}

// setUnjoined records whether the member is unjoined. A member that has joined receives every tick.
func (t *tickGate) setUnjoined(unjoined bool) {
	t.unjoined.Store(unjoined)
	if !unjoined {
		t.stopWaiting()
	}
}

// startWaiting reports whether an unjoined member can be moved to ticker.waiting.
func (t *tickGate) startWaiting(now time.Duration) bool {
	t.waiting.Store(true) // first, so that either stopWaiting or the following check sees a concurrent change
	if t.unjoined.Load() && now >= time.Duration(t.settlingUntil.Load()) {
		return true
	}
	return !t.waiting.CompareAndSwap(true, false) // otherwise stopWaiting has added the group again
}

// stopWaiting makes a waiting member receive every tick. It must follow the change of unjoined or settlingUntil.
func (t *tickGate) stopWaiting() {
	if t.waiting.CompareAndSwap(true, false) {
		t.g.svc.ticker.add(t.g)
	}
}

// noteSettling is called for each message of an unjoined member.
func (t *tickGate) noteSettling(m wire.Message) {
	switch m.(type) {
	case *wire.Prepare, *wire.Promise, *wire.Accept, *wire.Accepted, *wire.Join:
		t.settlingUntil.Store(int64(t.g.svc.now() + settlingTimeout))
		t.stopWaiting()
	}
}

// runTicker ticks all groups of the node until done is closed.
func (s *Service) runTicker(ticks <-chan time.Time, done <-chan struct{}) {
	t := &s.ticker
	t.mesh, t.deadlines = s.mesh, make(map[*Group]int)
	var clocks clockWatcher
	var memory memoryWatcher
	for turn, nextBalance := 0, 0; ; turn++ {
		select {
		case <-ticks:
		case <-done:
			return
		}
		memory.check(s.node.Memory, s.allGroups)
		count := s.countGroups()
		t.tick(s.now(), turn, count > manyGroups, s.workers.overloaded())
		s.workers.trim()
		s.keepers.tick(s.now())
		if turn%clockWatchTicks == 0 {
			clocks.check(readClocks(s.monotonic), s.allGroups)
		}
		if turn >= nextBalance {
			nextBalance = turn + balanceTicks
			if !s.balance(s.allGroups()) {
				nextBalance += min(count/groupsPerBalanceTick, maxBalancePause)
			}
		}
	}
}
