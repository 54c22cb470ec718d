package host

import (
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/internal/transfer"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/internal/base/humanize"
	"github.com/mosaik-go/mosaik/internal/base/panics"
)

// StateMachine is the driver's view of the typed state machine. Apply is called by one goroutine at a time.
type StateMachine interface {
	// Apply applies the items in order. For an item with a Call, it sets the Call's Results or Rejected. It returns the time that
	// does not depend on the number of commands: the wait for queries, and a flush.
	Apply(items []core.Item, term uint64) (overhead time.Duration)

	// LocatePanic returns the index of the command at which the last Apply of these items panicked, and records it in
	// failure. If several commands were applied as a batch or await one flush, it returns the index of the first of them. All earlier
	// commands were applied.
	LocatePanic(failure error, items []core.Item) core.Index

	// Reset starts a new, empty state. Weak reads see the old state until the new state reaches the same index or
	// Publish is called.
	Reset()

	// SetHistory sets the history that the state belongs to. It is called after Reset, before anything is applied or
	// installed, and when the group continues in another history with the same state.
	SetHistory(history *wire.Ancestry)

	// Publish makes the new state visible to weak reads. It does not block.
	Publish()
}

// Closer is an optional interface of a [StateMachine] that holds resources.
type Closer interface {
	// Close releases them, and waits for that. It is called once, after the group has stopped and its goroutines have exited.
	Close()
}

// supervisor watches the application's state machine. It converts its panics into errors, detects its slow calls, and
// records whether it caused the failure of the group.
type supervisor struct {
	g           *Group
	restoreCall CallTracker        // Restore call in progress; written by the fetch, a trial and the applier
	monitors    [2]slowCallMonitor // monitors of the applier's calls and of Restore; used only by the loop
	failed      atomic.Bool        // set before the group fails because of an error in its state machine
	closing     atomic.Bool        // set by closeMachine
	reporter    panics.Reporter
}

func (s *supervisor) init(g *Group) {
	s.g = g
	s.monitors[0].tracker, s.monitors[1].tracker = new(CallTracker), &s.restoreCall
	if m, ok := g.machine.(Tracked); ok {
		s.monitors[0].tracker = m.CallTracker()
	}
}

// guard calls application code and converts a panic or runtime.Goexit into an error. It also logs the panic, because
// a transfer that is canceled or retried reports no error.
func (s *supervisor) guard(call func()) error {
	if p := panics.Isolate(call); p != nil {
		s.reporter.Report(s.g.log, "the state machine panicked", p)
		return s.g.cfg.PanicError(p.Value, p.Stack)
	}
	return nil
}

// ReleaseView releases a view of the state machine, and logs a panic.
func (g *Group) ReleaseView(v transfer.View) { g.snapshots.ReleaseView(v) }

// fail fails the group because of an error in its state machine.
func (s *supervisor) fail(cause error) {
	s.failed.Store(true)
	s.g.fail(cause)
}

// closeMachine closes the state machine if it is a Closer.
func (s *supervisor) closeMachine() {
	if c, ok := s.g.machine.(Closer); ok {
		s.closing.Store(true)
		c.Close()
	}
}

// publishReset makes the new state visible to callers if they still see the state from before a reset.
func (g *Group) publishReset() {
	if g.Progress.publish() {
		g.machine.Publish()
	}
}

// slowCallThreshold is the duration after which a state machine call is reported as slow.
const slowCallThreshold = 5 * time.Second

// CallKind is the type of a state machine call.
type CallKind uint8

// The kinds of state machine calls.
const (
	CallApply        CallKind = iota + 1 // applying a command
	CallApplyBatch                       // applying a batch of commands
	CallAwaitQueries                     // waiting for queries to finish before applying a command
	CallSnapshot                         // taking a snapshot
	CallRestore                          // restoring a chunk of a fetched snapshot
	CallRestoreSaved                     // restoring a snapshot from the local store
	CallAwaitParts                       // waiting for parts to be stored before applying a command
	CallFlush                            // flushing a run of commands
	CallRestoreTrial                     // restoring this member's snapshot as a trial; the index is zero
)

var callFormats = [...]string{
	CallApply:        "the state machine has been applying command %d",
	CallApplyBatch:   "the state machine has been applying a batch that starts with command %d",
	CallAwaitQueries: "queries of the state machine have blocked command %d",
	CallSnapshot:     "the state machine's Snapshot after command %d has been running",
	CallRestore:      "the state machine's Restore has been processing chunk %d of the state",
	CallRestoreSaved: "the state machine's Restore has been reading the saved state as of command %d",
	CallAwaitParts:   "writing parts of the state to the disk has blocked command %d",
	CallFlush:        "the state machine's FlushState has been committing the commands from %d",
	CallRestoreTrial: "the log is kept, because the state machine's Restore has been reading its own snapshot",
}

// CallTracker records the state machine call in progress. The caller of the state machine sets it, and the loop samples
// it on each tick to detect slow calls. That costs one atomic store per call.
type CallTracker struct{ word atomic.Uint64 }

// Set records the start of a call. index identifies the command or chunk.
func (t *CallTracker) Set(what CallKind, index core.Index) {
	t.word.Store(uint64(what)<<56 | uint64(index))
}

// Done records that the call has returned.
func (t *CallTracker) Done() { t.word.Store(0) }

// Tracked is an optional interface of a [StateMachine] that enables the detection of slow calls.
type Tracked interface {
	CallTracker() *CallTracker
}

// SlowCall describes a state machine call that has exceeded slowCallThreshold. It is immutable.
type SlowCall struct {
	What  string
	Since time.Duration // start time, accurate to one tick
}

// slowCallMonitor samples a CallTracker.
type slowCallMonitor struct {
	tracker *CallTracker
	word    uint64        // last sampled value of the tracker
	since   time.Duration // time at which that value was first sampled
	logged  bool          // whether that call was reported as slow
}

// sample returns the slow call in progress, or nil. logged reports whether an earlier sample has already returned that
// call. finished is a slow call that has returned since the last sample, or nil.
func (m *slowCallMonitor) sample(now time.Duration) (slow *SlowCall, logged bool, finished *SlowCall) {
	was := SlowCall{m.describe(), m.since}
	if word := m.tracker.word.Load(); word != m.word {
		if m.logged {
			finished = &was
		}
		m.word, m.since, m.logged = word, now, false
		return nil, false, finished
	}
	if m.word == 0 || now-m.since < slowCallThreshold {
		return nil, false, nil
	}
	logged, m.logged = m.logged, true
	return &was, logged, nil
}

func (m *slowCallMonitor) describe() string {
	what := CallKind(m.word >> 56)
	if what == 0 || int(what) >= len(callFormats) {
		return ""
	}
	if what == CallRestoreTrial {
		return callFormats[what]
	}
	return fmt.Sprintf(callFormats[what], m.word&(1<<56-1))
}

// checkSlowCalls runs on each tick. It logs slow calls and updates the state and the metrics.
func (l *loop) checkSlowCalls(now time.Duration) {
	var all []SlowCall
	longest := time.Duration(0)
	for i := range l.supervisor.monitors {
		slow, logged, finished := l.supervisor.monitors[i].sample(now)
		if finished != nil {
			l.log.Info("a slow state machine call has returned", "what", finished.What, "took", (now - finished.Since).Round(Tick))
		}
		if slow == nil {
			continue
		}
		all = append(all, *slow)
		longest = max(longest, now-slow.Since)
		if !logged {
			l.log.Warn("the state machine is slow", "what", slow.What, "since", l.Time(slow.Since))
		}
	}
	l.metrics.slow.Set(int64(longest.Seconds()))
	if !slices.Equal(all, l.State().SlowCalls) {
		l.state.update(func(s *State) { s.SlowCalls = all })
	}
}

// DescribeSlowCalls describes the slow state machine calls in s. It returns an empty string if there are none.
func (g *Group) DescribeSlowCalls(s *State) string {
	var texts []string
	for _, x := range s.SlowCalls {
		texts = append(texts, fmt.Sprintf("%s for %s", x.What, humanize.Duration(g.svc.now()-x.Since)))
	}
	return strings.Join(texts, "; ")
}
