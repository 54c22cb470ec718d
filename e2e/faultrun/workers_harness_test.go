//go:build linux

package faultrun

import (
	"slices"
	"strings"
	"testing"
	"time"
)

// The checker of the workers mix must detect each kind of violation.
func TestCheckWorkers(t *testing.T) {
	t.Parallel()
	type (
		events = []workerEvent
		at     = time.Duration
	)
	all := slices.Concat[events]
	enqueue := func(t task, from, to at, outcome string) events {
		return events{{Kind: observedEnqueue, Task: t, From: from, To: to, Outcome: outcome}}
	}
	acked := func(t task) events { return enqueue(t, 1, 2, outcomeOK) }
	start := func(t task) events { return events{{Kind: observedStart, Task: t}} }
	run := func(t task) events { return append(start(t), workerEvent{Kind: observedFinish, Task: t}) }
	live := func(handler uint64, t task, from, to at) events {
		return events{{Kind: observedLive, ID: handler, Task: t, From: from, To: to}}
	}
	lease := func(kind workerEventKind, hold uint64, from, to at) events {
		return events{{Kind: kind, ID: hold, From: from, To: to}}
	}
	hold := func(id uint64, key string, token uint64, called, granted, until at) events {
		acquire := events{{Kind: observedAcquire, ID: id, Key: key, Token: token, From: called, To: granted}}
		return all(acquire, lease(observedHold, id, granted, until))
	}
	job := func(id uint64, kind taskKind) task { return task{ID: id, Kind: kind, Key: string(kind)} }
	tick := func(id uint64, number int64) events { return run(task{ID: id, Kind: taskTick, Tick: number}) }
	child := func(id uint64) events { return run(task{ID: id, Kind: taskChild, Parent: 1}) }
	plain, permanent, parent := job(1, taskPlain), job(1, taskPermanent), job(1, taskParent)
	unique1, unique2, old, replacement := job(1, taskUnique), job(2, taskUnique), job(1, taskReplaced), job(2, taskReplaced)

	for name, c := range map[string]struct {
		events    events
		completed uint64
		dead      []uint64
		lastTick  int64 // the first tick is zero
		want      string
	}{
		"job ran":                   {events: all(acked(plain), start(plain), run(plain)), completed: 1},
		"job lost":                  {events: acked(plain), want: "was lost"},
		"job lost after an attempt": {events: start(plain), want: "lost after an attempt"},
		"job lost before Done":      {events: run(plain), want: "completions"},
		"job completed twice":       {events: all(run(plain), run(plain)), completed: 2, want: "completions"},
		"unknown outcome":           {events: enqueue(plain, 1, 2, outcomeUnknown)},
		"rejected job ran":          {events: all(enqueue(plain, 1, 2, outcomeNotApplied), run(plain)), completed: 1, want: "was rejected"},
		"dead letter":               {events: all(acked(permanent), start(permanent)), dead: []uint64{1}},
		"dead letter lost":          {events: all(acked(permanent), start(permanent)), want: "was lost"},
		"unique job skipped":        {events: all(acked(unique1), enqueue(unique2, 3, 4, outcomeOK), run(unique1)), completed: 1},
		"unique jobs both skipped":  {events: all(acked(unique1), acked(unique2)), want: "was lost"},
		"unique jobs both ran":      {events: all(run(unique1), run(unique2)), completed: 2, want: "two unique jobs"},
		"job replaced":              {events: all(acked(old), start(old), enqueue(replacement, 3, 4, outcomeOK), run(replacement)), completed: 1},
		"replacement lost":          {events: all(acked(old), enqueue(replacement, 3, 4, outcomeOK), run(old)), completed: 1, want: "was lost"},
		"one child":                 {events: all(run(parent), run(parent), child(2)), completed: 2},
		"no child":                  {events: run(parent), completed: 1, want: "0 children"},
		"two children":              {events: all(run(parent), child(2), child(3)), completed: 3, want: "2 children"},

		"handlers in turn":     {events: all(live(1, old, 1, 5), live(2, replacement, 6, 9))},
		"handlers of two keys": {events: all(live(1, old, 1, 5), live(2, plain, 2, 4))},
		"handlers overlap":     {events: all(live(1, old, 1, 2), live(2, replacement, 4, 4), live(1, old, 1, 5)), want: "live context at once"},

		"tick ran twice":      {events: all(tick(1, 1), tick(1, 1), tick(2, 2)), completed: 2, lastTick: 2},
		"tick enqueued twice": {events: all(tick(1, 1), tick(2, 1)), completed: 2, want: "tick 1 was enqueued 2 times"},
		"tick skipped":        {events: tick(1, 2), completed: 1, want: "tick 1 was enqueued 0 times"},
		"ticks stopped":       {lastTick: 1, want: "tick 1 was enqueued 0 times"},

		"holders in turn":         {events: all(hold(1, "a", 7, 1, 2, 5), hold(2, "a", 8, 1, 6, 9))},
		"holders of two keys":     {events: all(hold(1, "a", 8, 1, 2, 5), hold(2, "b", 7, 3, 4, 9))},
		"grant arrives too late":  {events: all(hold(1, "a", 7, 1, 20, 0), hold(2, "a", 8, 3, 4, 9))},
		"two holders":             {events: all(hold(1, "a", 7, 1, 2, 5), hold(2, "a", 8, 1, 4, 9)), want: "was valid until"},
		"token reused":            {events: all(hold(1, "a", 7, 1, 2, 3), hold(2, "a", 7, 4, 5, 6)), want: "granted twice"},
		"token decreases":         {events: all(hold(1, "a", 8, 1, 2, 3), hold(2, "a", 7, 4, 5, 6)), want: "lower fencing token"},
		"detached lease ignored":  {events: all(hold(1, "a", 7, 1, 2, 3), lease(observedDetached, 1, 3, 30), hold(2, "a", 8, 4, 20, 21)), want: "was valid until"},
		"detached lease released": {events: all(hold(1, "a", 7, 1, 2, 3), lease(observedDetached, 1, 3, 30), lease(observedRelease, 1, 19, 0), hold(2, "a", 8, 4, 20, 21))},
	} {
		t.Run(name, func(t *testing.T) {
			h := &workerHistory{observations: all(tick(100, 0), c.events), final: queueState{Completed: c.completed + 1, Dead: c.dead}, lastTick: c.lastTick}
			if got := strings.Join(h.check().violations, "; "); c.want == "" && got != "" || !strings.Contains(got, c.want) {
				t.Errorf("got %q, want %q", got, c.want)
			}
		})
	}
}

func TestPauseDetector(t *testing.T) {
	t.Parallel()
	var d pauseDetector
	for _, resumed := range []time.Duration{time.Hour, 2 * time.Hour} {
		for since := time.Duration(0); since < time.Second; since += sampleInterval {
			if got, want := d.steady(resumed+since), since >= resumeGrace; got != want {
				t.Errorf("%v after a pause: steady = %t, want %t", since, got, want)
			}
		}
	}
}
