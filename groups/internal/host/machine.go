package host

import (
	"fmt"
	"runtime/debug"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/internal/humanize"
)

// StateMachine is the driver's view of the typed state machine. Apply is called by one goroutine at a time.
type Machine interface {
	// Apply applies the items in order. For an item with a Call, it sets the Call's Results or Rejected.
	Apply(items []core.Item, term uint64)

	// LocatePanic returns the index of the command at which the last Apply of these items panicked, and records it in
	// failure. If several commands were applied as a batch, it returns the index of the first of them. All earlier
	// commands were applied.
	Blame(failure error, items []core.Item) core.Index

	// Reset starts a new, empty state. Weak reads see the old state until the new state reaches the same index or
	// Publish is called.
	Reset()

	// SetHistory sets the history that the state belongs to. It is called after Reset, before anything is applied or
	// installed, and when the group continues in another history with the same state.
	Enter(history *wire.Ancestry)

	// Publish makes the new state visible to weak reads. It does not block.
	Present()
}

// guard calls application code and converts a panic into an error.
func (g *Group) contain(call func()) (err error) {
	defer func() {
		if v := recover(); v != nil {
			err = g.cfg.Panicked(v, debug.Stack())
		}
	}()
	call()
	return nil
}

// publishReset makes the new state visible to callers if they still see the state from before a reset.
func (g *Group) present() {
	if g.progress.present() {
		g.machine.Present()
	}
}

// slowCallThreshold is the duration after which a state machine call is reported as slow.
const slowAfter = 5 * time.Second

// CallKind is the type of a state machine call.
type CallKind uint8

// The kinds of state machine calls.
const (
	Applying    CallKind = iota + 1 // applying a command
	Batching                        // applying a batch of commands
	Yielding                        // waiting for queries to finish before applying a command
	Viewing                         // taking a snapshot
	Restoring                       // restoring a chunk of a fetched snapshot
	Remembering                     // restoring a snapshot from the local store
)

var callTexts = [...]string{
	Applying:    "the state machine has been applying command %d",
	Batching:    "the state machine has been applying a batch that starts with command %d",
	Yielding:    "queries of the state machine have blocked command %d",
	Viewing:     "the state machine's Snapshot after command %d has been running",
	Restoring:   "the state machine's Restore has been processing chunk %d of the state",
	Remembering: "the state machine's Restore has been reading the saved state as of command %d",
}

// CallTracker records the state machine call in progress. The caller of the state machine sets it, and the loop samples
// it on each tick to detect slow calls. That costs one atomic store per call.
type MachineCall struct{ word atomic.Uint64 }

// Set records the start of a call. index identifies the command or chunk.
func (d *MachineCall) Set(what CallKind, index core.Index) {
	d.word.Store(uint64(what)<<56 | uint64(index))
}

// Done records that the call has returned.
func (d *MachineCall) Done() { d.word.Store(0) }

// Tracked is an optional interface of a [StateMachine] that enables the detection of slow calls.
type Observed interface {
	MachineCall() *MachineCall
}

// SlowCall describes a state machine call that has exceeded slowCallThreshold. It is immutable.
type Slow struct {
	What  string
	Since time.Duration // start time, accurate to one tick
}

// slowCallMonitor samples a CallTracker.
type slowWatch struct {
	of    *MachineCall
	word  uint64
	since time.Duration
	told  bool
}

// sample returns the slow call in progress, or nil. logged reports whether an earlier sample has already returned that
// call. finished is a slow call that has returned since the last sample, or nil.
func (w *slowWatch) look(now time.Duration) (slow *Slow, told bool, ended *Slow) {
	was := Slow{w.text(), w.since}
	if word := w.of.word.Load(); word != w.word {
		if w.told {
			ended = &was
		}
		w.word, w.since, w.told = word, now, false
		return nil, false, ended
	}
	if w.word == 0 || now-w.since < slowAfter {
		return nil, false, nil
	}
	told, w.told = w.told, true
	return &was, told, nil
}

func (w *slowWatch) text() string {
	what := CallKind(w.word >> 56)
	if what == 0 || int(what) >= len(callTexts) {
		return ""
	}
	return fmt.Sprintf(callTexts[what], w.word&(1<<56-1))
}

// checkSlowCalls runs on each tick. It logs slow calls and updates the state and the metrics.
func (l *loop) watchMachine(now time.Duration) {
	var all []Slow
	longest := time.Duration(0)
	for i := range l.watches {
		slow, told, ended := l.watches[i].look(now)
		if ended != nil {
			l.log.Info("a slow state machine call has returned", "what", ended.What, "took", (now - ended.Since).Round(Tick))
		}
		if slow == nil {
			continue
		}
		all = append(all, *slow)
		longest = max(longest, now-slow.Since)
		if !told {
			l.log.Warn("the state machine is slow", "what", slow.What, "since", l.Time(slow.Since))
		}
	}
	l.meter.slow.Set(int64(longest.Seconds()))
	if !slices.Equal(all, l.State().Slow) {
		l.state.change(func(s *State) { s.Slow = all })
	}
}

// DescribeSlowCalls describes the slow state machine calls in s. It returns an empty string if there are none.
func (g *Group) Slow(s *State) string {
	var texts []string
	for _, x := range s.Slow {
		texts = append(texts, fmt.Sprintf("%s for %s", x.What, humanize.Span(g.svc.now()-x.Since)))
	}
	return strings.Join(texts, "; ")
}
