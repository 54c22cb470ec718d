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

// Machine is the typed state machine as the driver sees it. Apply is called by one goroutine at a time.
type Machine interface {
	// Apply applies the items in order. For an item with a Call it leaves the results in the Call's Results, or the
	// reason why they were refused in Rejected.
	Apply(items []core.Item, term uint64)

	// Blame returns the index of the command at which the last Apply, of these items, panicked, or of the first of
	// those that were applied at once, and notes in the failure which they are. Those before it were applied.
	Blame(failure error, items []core.Item) core.Index

	// Reset begins a new state. Weak reads see the one before until the new one has come as far, or until Present.
	Reset()

	// Enter says of which history the state is from now on: after Reset, before anything is applied or installed, and
	// when the group continues in another history with the same state.
	Enter(history *wire.Ancestry)

	// Present has weak reads see the new state from now on. It does not block.
	Present()
}

// contain calls code of the program and returns a panic in it as an error.
func (g *Group) contain(call func()) (err error) {
	defer func() {
		if v := recover(); v != nil {
			err = g.cfg.Panicked(v, debug.Stack())
		}
	}()
	call()
	return nil
}

// present has callers see the machine's new state, if they still see the one from before a reset.
func (g *Group) present() {
	if g.progress.present() {
		g.machine.Present()
	}
}

// slowAfter is how long one call of the state machine may last until it is told.
const slowAfter = 5 * time.Second

// CallKind is a call of the state machine.
type CallKind uint8

// What a machine may be at.
const (
	Applying    CallKind = iota + 1 // a command
	Batching                        // a batch of commands
	Yielding                        // waits for its queries, to apply a command
	Viewing                         // makes a snapshot
	Restoring                       // takes in a piece of a state
	Remembering                     // reads its own saved state
)

var callTexts = [...]string{
	Applying:    "the state machine has been applying command %d",
	Batching:    "the state machine has been applying a batch that starts with command %d",
	Yielding:    "queries of the state machine have blocked command %d",
	Viewing:     "the state machine's Snapshot after command %d has been running",
	Restoring:   "the state machine's Restore has been processing chunk %d of the state",
	Remembering: "the state machine's Restore has been reading the saved state as of command %d",
}

// MachineCall is the state machine call in progress. The caller of the machine sets it, and the ticker checks it: a
// call that is under way at one tick after the other is a slow one. That costs one store for each call.
type MachineCall struct{ word atomic.Uint64 }

// Set notes that a call begins, for the index.
func (d *MachineCall) Set(what CallKind, index core.Index) {
	d.word.Store(uint64(what)<<56 | uint64(index))
}

// Done notes that it has ended.
func (d *MachineCall) Done() { d.word.Store(0) }

// Observed is an optional interface of a [Machine].
type Observed interface {
	MachineCall() *MachineCall
}

// Slow is a call of the state machine that has lasted for long. It is immutable.
type Slow struct {
	What  string
	Since time.Duration // clock, to a tick
}

// slowWatch is what the loop has seen of a MachineCall.
type slowWatch struct {
	of    *MachineCall
	word  uint64
	since time.Duration
	told  bool
}

// look returns a call that is slow, nil if there is none. told says that it was so before, and ended what was and is not.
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

// watchMachine is called with each tick.
func (l *loop) watchMachine(now time.Duration) {
	var all []Slow
	longest := time.Duration(0)
	for i := range l.watches {
		slow, told, ended := l.watches[i].look(now)
		if ended != nil {
			l.log.Info("a slow call of the state machine has ended", "what", ended.What, "took", (now - ended.Since).Round(Tick))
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

// Slow says which calls of the state machine have lasted for long, empty if none.
func (g *Group) Slow(s *State) string {
	var texts []string
	for _, x := range s.Slow {
		texts = append(texts, fmt.Sprintf("%s for %s", x.What, humanize.Span(g.svc.now()-x.Since)))
	}
	return strings.Join(texts, "; ")
}
