package histories

import (
	"context"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/groups"
)

// Two processes with stores on one host first run at different times. Each keeps its writes until an operator merges them. The
// merge changes nothing that the kept history has written, and gives the user's state machine no commands.
func TestStoresTakeTurns(t *testing.T) {
	runLab(t, func(l *lab) {
		l.multicast = true
		h := local(l.add(2, onDisk))
		others := []sale{{"2A", "a family"}, {"2B", "a family"}, {"2C", "a family"}}
		l.start(h[0])
		l.sell(h[0], append(others, first)...)
		l.shutDown(h[0])
		l.start(h[1])
		l.sell(h[1], second, late)
		l.start(h[0])

		l.wantConflict(h[:1], h[1:]) // the voters are equal, and the first history has more writes
		for _, g := range dataGroups {
			l.wantSales(g, h[:1], append(others, first)...)
			l.wantSales(g, h[1:], second, late)
		}
		if !united(theLock, h) {
			l.Error("the lock has not merged by itself")
		}

		l.merge(h[0])
		l.awaitReady(h...)
		l.wantSales(theMap, h, append(others, first, late)...)
		l.wantSales(theLedger, h, append(others, first)...)
		l.wantSaved(h[1], theMap, second)
		l.wantSaved(h[1], theLedger, late)
	})
}

// A node that was tried alone, and has cleared its map, joins three hosts with default options. They keep serving because they are
// on disk and have several voters, although they have fewer writes, and not even a merge clears their map.
func TestTrialNodeJoins(t *testing.T) {
	runLab(t, func(l *lab) {
		trial := local(l.add(1, onDisk))[0]
		l.start(trial)
		l.sell(trial, second, late, sale{"2A", "a tester"}, sale{"2B", "a tester"})
		must(trial.seats.Clear(l.callContext()))
		l.shutDown(trial)

		h := listed(l.add(3, onDisk))
		l.start(h...)
		l.awaitReady(h...)
		l.sell(h[0], first)
		trial.peers, trial.local = h, false
		l.start(trial)
		l.wantConflict(h, []*host{trial})
		l.sell(h[1], early)
		for _, g := range dataGroups {
			l.wantSales(g, h, early, first)
		}

		l.merge(h[0])
		l.awaitReady(l.hosts...)
		l.wantSales(theMap, l.hosts, early, first, late, sale{"2A", "a tester"}, sale{"2B", "a tester"})
		l.wantSales(theLedger, l.hosts, early, first)
		l.wantSaved(trial, theLedger, second)
	})
}

// A node that was tried alone but has no writes just joins.
func TestUnusedTrialNodeJoins(t *testing.T) {
	runLab(t, func(l *lab) {
		trial := local(l.add(1, onDisk))[0]
		l.start(trial)
		l.awaitReady(trial)
		l.shutDown(trial)

		h := listed(l.add(3, onDisk))
		l.start(h...)
		l.sell(h[0], first)
		trial.peers, trial.local = h, false
		l.start(trial)
		l.wantUnited(l.hosts, first)
	})
}

// recoverable is a handle whose group an operator can recover.
type recoverable interface {
	RecoveryPlan(context.Context) (groups.Plan, error)
	Recover(context.Context, groups.Plan) error
}

// An operator recovers the last of three hosts, and the lost hosts return with writes that only they have. The map gets those that
// change no newer data. The user's state machine gets none, and they are saved and reported.
func TestRecoveryOfOwnMachine(t *testing.T) {
	runLab(t, func(l *lab) {
		h := expecting(3, listed(l.add(3, onDisk)))
		l.start(h...)
		l.awaitReady(h...)
		l.kill(h[2])
		l.sell(h[0], first, early)
		l.kill(h[:2]...)

		l.start(h[2])
		time.Sleep(time.Minute)
		for _, g := range []recoverable{h[2].seats, h[2].ledger, h[2].lock} {
			if err := g.Recover(l.callContext(), must(g.RecoveryPlan(l.callContext()))); err != nil {
				l.Fatal(err)
			}
		}
		l.sell(h[2], second)

		l.start(h[:2]...)
		l.awaitReady(h...)
		l.wantSales(theMap, h, second, early)
		l.wantSales(theLedger, h, second)
		// The host that has acknowledged the writes is the only one that must know that they were committed.
		l.wantSaved(h[0], theMap, first)
		l.wantSaved(h[0], theLedger, early)
	})
}
