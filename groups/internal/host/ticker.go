package host

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/bond"
	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
)

// Visiting thousands of quiescent groups on every tick would be most of the work of an idle node. A node with more than
// batchedTickGroups groups therefore parks its quiescent groups. It visits them only on every tickBatch-th tick, when their
// pulses are due, and counts the skipped ticks then. A parked group notices a silent peer up to four ticks earlier or later.
const (
	batchedTickGroups = 512
	tickBatch         = 5
)

// A node that opens thousands of groups cannot bootstrap them all at once: their elections would time out while the
// messages wait. An unjoined member measures its delays with the clock, and starts a bootstrap only on a tick. The ticker
// therefore ticks only as many waiting members as there is room for beside the groups that are settling, which have a
// ballot, a join request or an election in progress. While the workers are overloaded, it also skips four of five
// ticks, except for leaders, whose followers expect heartbeats.
const (
	maxSettling = 128
	// minWaitingTicks ensures progress even if many groups never settle.
	minWaitingTicks = 4
	// settlingTimeout is how long an unjoined member counts as settling after its last request.
	settlingTimeout = 5 * time.Second
)

// ticker ticks all groups of a node. Only its goroutine uses the fields before mu.
type ticker struct {
	all    []*Group
	active []*Group // the groups that are not parked
	pulses bond.PulseBatch

	waiting     []*Group // the unjoined members that are not settling; used only during tick
	nextWaiting int      // the position among them at which the next tick starts

	mu    sync.Mutex // guards woken; lock Group.mu first
	woken []*Group   // the groups that have been unparked since the last tick
}

// unpark makes a group receive every tick again.
func (t *ticker) unpark(g *Group) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.woken = append(t.woken, g)
}

// tick ticks the groups that are due. If changed is set, t.all has changed. overloaded means that the work of the last tick
// is not done.
func (t *ticker) tick(now time.Duration, turn int, changed, overloaded bool) {
	many := len(t.all) > batchedTickGroups
	skip := many && overloaded && turn%tickBatch != 0
	t.mu.Lock()
	due := append(t.active, t.woken...)
	clear(t.woken)
	t.woken = t.woken[:0]
	t.mu.Unlock()
	if changed || turn%tickBatch == 0 {
		clear(due) // releases the groups that have been closed
		due = append(due[:0], t.all...)
	}
	t.active = due[:0]
	settling := 0
	for _, g := range due {
		if turn < g.nextTurn {
			continue // it woke just before its last visit, so it is listed twice
		}
		g.nextTurn = turn + 1
		if unjoined := g.isUnjoined.Load(); many && unjoined && now >= time.Duration(g.settlingUntil.Load()) {
			t.active, t.waiting = append(t.active, g), append(t.waiting, g)
		} else if skip && !changed && g.State().Role != core.RoleLeader {
			t.active = append(t.active, g)
		} else if !g.tickOrPark(turn, many, &t.pulses) {
			if t.active = append(t.active, g); unjoined || !g.State().Online {
				settling++
			}
		}
	}
	t.pulses.Send()
	budget := min(max(maxSettling-settling, minWaitingTicks), len(t.waiting))
	for ; budget > 0 && !skip; budget-- {
		t.nextWaiting = (t.nextWaiting + 1) % len(t.waiting)
		t.waiting[t.nextWaiting].tickOrPark(turn, false, &t.pulses)
	}
	clear(t.waiting)
	t.waiting = t.waiting[:0]
}

// noteSettling is called for each message of an unjoined member.
func (l *loop) noteSettling(m wire.Message) {
	switch m.(type) {
	case *wire.Prepare, *wire.Promise, *wire.Accept, *wire.Accepted, *wire.Join:
		l.settlingUntil.Store(int64(l.svc.now() + settlingTimeout))
	}
}

// runTicker ticks all groups of the node until done is closed.
func (s *Service) runTicker(ticks <-chan time.Time, done <-chan struct{}) {
	t := &s.ticker
	t.nextWaiting = int(random() >> 40) // so that nodes rarely start competing ballots
	for turn, nextBalance := 0, 0; ; turn++ {
		select {
		case <-ticks:
		case <-done:
			return
		}
		changed := s.groupsChanged.Swap(false)
		if changed {
			t.all = s.allGroups(nil)
			slices.SortFunc(t.all, func(a, b *Group) int { return cmp.Compare(a.number, b.number) })
		}
		t.tick(s.now(), turn, changed, s.workers.overloaded())
		if turn >= nextBalance {
			if nextBalance = turn + balanceTicks; !s.balance(t.all) {
				nextBalance += min(len(t.all)/groupsPerBalanceTick, maxBalancePause)
			}
		}
	}
}
