//go:build linux

package faultrun

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"time"
)

// workerHistory is the outcome of a run with settings.Workers.
type workerHistory struct {
	observations        []workerEvent // in order for each process
	final               queueState    // the queue after it has drained
	firstTick, lastTick int64         // ticks that were handled before and after the faults
}

// workerResult holds the violations of a workerHistory, and counts that show how much was checked.
type workerResult struct {
	checkResult
	counts map[string]int
}

// Counts that must not be zero in a run.
const (
	countAcknowledged = "acknowledged Enqueue calls"
	countLiveHandlers = "handlers seen with a live context"
	countHolds        = "lock holds seen with a valid lease"
)

func (h *workerHistory) check() *workerResult {
	v := &workerResult{counts: make(map[string]int)}
	v.checkTasks(h)
	v.checkHandlers(h.observations)
	v.checkTicks(h)
	v.checkLocks(h.observations)
	return v
}

// tasksOf returns the tasks of all observations of a kind, by ID.
func tasksOf(observations []workerEvent, kind workerEventKind) map[uint64]task {
	tasks := make(map[uint64]task)
	for _, r := range observations {
		if r.Kind == kind {
			tasks[r.Task.ID] = r.Task
		}
	}
	return tasks
}

// checkTasks verifies that no job is lost, and that jobs are enqueued and completed at most once.
func (v *workerResult) checkTasks(h *workerHistory) {
	started, finished := tasksOf(h.observations, observedStart), tasksOf(h.observations, observedFinish)
	enqueues := make(map[uint64]workerEvent)
	for _, r := range h.observations {
		if r.Kind == observedEnqueue {
			enqueues[r.Task.ID] = r
		}
	}
	finishedByKey := make(map[string][]uint64)
	for id, t := range finished {
		finishedByKey[t.Key] = append(finishedByKey[t.Key], id)
		v.counts["finished jobs: "+string(t.Kind)]++
	}
	settled := func(t task) bool {
		if t.Kind == taskPermanent {
			return slices.Contains(h.final.Dead, t.ID)
		}
		_, ok := finished[t.ID]
		return ok
	}

	for _, r := range enqueues {
		if _, ran := started[r.Task.ID]; ran && r.Outcome == outcomeNotApplied {
			v.violate(&v.rejectedButApplied, "job %+v ran although its Enqueue was rejected", r.Task)
		}
		if r.Outcome != outcomeOK {
			continue
		}
		v.counts[countAcknowledged]++
		// A finished job with the same key stands in for a unique job, and for a job that it may have replaced.
		standsIn := func(id uint64) bool {
			other := enqueues[id]
			return r.Task.Kind == taskUnique || other.Outcome != outcomeOK || other.To >= r.From
		}
		if !settled(r.Task) && !slices.ContainsFunc(finishedByKey[r.Task.Key], standsIn) {
			v.violate(&v.lost, "acknowledged job %+v was lost", r.Task)
		}
	}

	uniqueKeys, children := make(map[string]int), make(map[uint64]int)
	for _, t := range started {
		if t.Kind != taskReplaced && !settled(t) {
			v.violate(&v.lost, "job %+v was lost after an attempt", t)
		}
		switch t.Kind {
		case taskUnique:
			uniqueKeys[t.Key]++
			if uniqueKeys[t.Key] == 2 {
				v.violate(&v.duplicated, "two unique jobs with key %q ran", t.Key)
			}
		case taskChild:
			children[t.Parent]++
		}
	}
	replaceable := 0
	for id, t := range finished {
		if t.Kind == taskParent && children[id] != 1 {
			v.violate(&v.wrongResult, "job %+v has %d children, want 1", t, children[id])
		}
		if t.Kind == taskReplaced {
			replaceable++
		}
	}
	// A finished job is completed exactly once, unless it is replaced first.
	if n := int(h.final.Completed); n < len(finished)-replaceable || n > len(finished) {
		v.violate(nil, "the queue counts %d completions, want %d to %d", n, len(finished)-replaceable, len(finished))
	}
	v.counts["dead letters"] = len(h.final.Dead)
}

// checkHandlers verifies that no two handlers of one key have a live context at the same time. See resumeGrace for the
// treatment of suspended processes.
func (v *workerResult) checkHandlers(observations []workerEvent) {
	handlers := make(map[uint64]workerEvent)
	for _, r := range observations {
		switch r.Kind {
		case observedStart:
			v.counts["handlers"]++
		case observedCancel:
			v.counts["handlers canceled"]++
		case observedLive:
			handlers[r.ID] = r // each observation extends the previous observation of its handler
		}
	}
	v.counts[countLiveHandlers] = len(handlers)
	latest, overlaps := make(map[string]workerEvent), 0 // for each key, the handler that was live last
	for _, r := range slices.SortedFunc(maps.Values(handlers), func(a, b workerEvent) int { return cmp.Compare(a.From, b.From) }) {
		previous, ok := latest[r.Task.Key]
		if ok && r.From <= previous.To {
			v.violate(&overlaps, "two handlers had a live context at once: %+v and %+v", previous, r)
		}
		if r.To > previous.To {
			latest[r.Task.Key] = r
		}
	}
}

// checkTicks verifies that each tick was enqueued exactly once. Each enqueued tick is a separate task.
func (v *workerResult) checkTicks(h *workerHistory) {
	jobs, first, last := make(map[int64]int), h.firstTick, h.lastTick
	for _, t := range tasksOf(h.observations, observedStart) {
		if t.Kind == taskTick {
			jobs[t.Tick]++
			first, last = min(first, t.Tick), max(last, t.Tick)
		}
	}
	for tick, wrong := first, 0; tick <= last; tick++ {
		if jobs[tick] != 1 {
			v.violate(&wrong, "tick %d was enqueued %d times", tick, jobs[tick])
		}
	}
	v.counts["ticks"] = len(jobs)
}

// lockHold is one acquisition of a key.
type lockHold struct {
	acquire  workerEvent
	until    time.Duration // latest time at which the lease is known to be valid, or zero
	released time.Duration // start of the first release of the detached lease
	detached bool
}

// lockHolds returns the holds of each key, in the order of their fencing tokens.
func lockHolds(observations []workerEvent) map[string][]*lockHold {
	byID, byKey := make(map[uint64]*lockHold), make(map[string][]*lockHold)
	for _, r := range observations {
		if r.Kind == observedAcquire {
			byID[r.ID] = &lockHold{acquire: r, released: math.MaxInt64}
			byKey[r.Key] = append(byKey[r.Key], byID[r.ID])
		}
	}
	for _, r := range observations {
		switch h := byID[r.ID]; r.Kind {
		case observedHold, observedDetached:
			h.until = max(h.until, r.To)
			h.detached = h.detached || r.Kind == observedDetached
		case observedRelease:
			h.released = min(h.released, r.From)
		}
	}
	for _, holds := range byKey {
		slices.SortFunc(holds, func(a, b *lockHold) int { return cmp.Compare(a.acquire.Token, b.acquire.Token) })
	}
	return byKey
}

// checkLocks verifies that each key has one holder at a time, and that its fencing tokens increase.
func (v *workerResult) checkLocks(observations []workerEvent) {
	overlaps := 0
	for key, holds := range lockHolds(observations) {
		var lastCall, lastHeld time.Duration // over all holds with lower tokens
		for i, h := range holds {
			token := h.acquire.Token
			switch {
			case i > 0 && token == holds[i-1].acquire.Token:
				v.violate(&v.outOfOrder, "%s: fencing token %d was granted twice", key, token)
			case h.acquire.To < lastCall:
				v.violate(&v.outOfOrder, "%s: a lower fencing token was granted after %d", key, token)
			case h.acquire.To <= lastHeld:
				v.violate(&overlaps, "%s: fencing token %d was granted at %v, but an earlier lease was valid until %v", key, token, h.acquire.To, lastHeld)
			}
			lastCall, lastHeld = max(lastCall, h.acquire.From), max(lastHeld, min(h.until, h.released))
			if h.until != 0 {
				v.counts[countHolds]++
			}
			if h.detached {
				v.counts["detached leases"]++
			}
		}
	}
}
