package genesis

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/member"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// This file runs the merge protocol under random schedules. Each history is modeled as a single log with atomic
// appends. Communication between histories is unreliable: messages are dropped, duplicated and delayed, leaders have
// stale information about each other, and leaders change.

// bugs selects deliberate bugs that the checks must detect.
type bugs struct {
	dissolveEarly bool // a history dissolves before all of its commands are transferred
	ignoreAttempt bool // requests and responses of earlier attempts are accepted
}

type command struct{ session, number uint64 }

// history is the model of one history.
type history struct {
	id         ID
	mergeState MergeState
	log        []command // accepted commands
	sessions   *member.Sessions
	merger     Merger
	pending    bool // a merge entry is proposed but not committed
	seen       map[ID]Rival
}

func (h *history) key() Key { return Key{Commands: uint64(len(h.log)), ID: h.id} }

func (h *history) accept(c command) {
	if h.mergeState.Phase == Active && h.sessions.Accept(c.session, c.number) {
		h.log = append(h.log, c)
	}
}

type world struct {
	rng           *rand.Rand
	bugs          bugs
	now           time.Duration
	loss          float64
	lag           time.Duration
	schedule      map[time.Duration][]func()
	histories     []*history
	issued        []command
	clientHistory []ID // current history of each client
	calls         []uint64
}

const (
	step  = 10 * time.Millisecond
	churn = time.Minute // leaders change only during this initial period
)

func (w *world) after(d time.Duration, do func()) {
	at := w.now + max(d/step, 1)*step
	w.schedule[at] = append(w.schedule[at], do)
}

func (w *world) random(d time.Duration) time.Duration {
	return time.Duration(w.rng.Int64N(int64(d) + 1))
}

// send delivers a message zero or more times.
func (w *world) send(deliver func()) {
	for w.rng.Float64() >= w.loss {
		w.after(w.random(w.lag), deliver)
		if w.rng.Float64() >= w.loss/2 {
			return
		}
	}
}

func (w *world) get(g ID) *history {
	return w.histories[slices.IndexFunc(w.histories, func(h *history) bool { return h.id == g })]
}

// propose commits an entry after a delay, or loses it as in a leader change.
func (w *world) propose(h *history, e Entry) {
	h.pending = true
	lost := w.now < churn && w.rng.Float64() < w.loss/4
	w.after(w.random(w.lag/2), func() {
		h.pending = false
		if !lost {
			h.mergeState.Apply(&e)
		} else {
			h.merger = Merger{}
		}
	})
}

func newWorld(seed uint64, b bugs, clients int) *world {
	w := &world{rng: rand.New(rand.NewPCG(seed, 1)), bugs: b, schedule: make(map[time.Duration][]func())}
	w.loss = []float64{0, 0.1, 0.4}[w.rng.IntN(3)]
	w.lag = []time.Duration{50 * time.Millisecond, 500 * time.Millisecond, 3 * time.Second}[w.rng.IntN(3)]
	for i := range 2 + w.rng.IntN(4) {
		h := &history{id: ID{byte(i + 1)}, sessions: member.NewSessions(0), seen: make(map[ID]Rival)}
		w.histories = append(w.histories, h)
	}
	for c := range clients {
		w.clientHistory = append(w.clientHistory, w.histories[w.rng.IntN(len(w.histories))].id)
		w.calls = append(w.calls, 0)
		for range w.rng.IntN(5) {
			w.call(c)
		}
	}
	return w
}

// call submits a command from client c to its current history, unless that history is frozen.
func (w *world) call(c int) {
	h := w.get(w.clientHistory[c])
	for h.mergeState.Phase == Dissolved {
		h = w.get(h.mergeState.Into)
	}
	w.clientHistory[c] = h.id
	if h.mergeState.Phase == Frozen {
		return
	}
	w.calls[c]++
	x := command{uint64(c + 1), w.calls[c]}
	h.accept(x)
	w.issued = append(w.issued, x)
}

// tick runs one step of every leader.
func (w *world) tick() {
	for _, h := range w.histories {
		if w.now < churn && w.rng.Float64() < 0.002 && w.loss > 0 {
			h.merger = Merger{} // leader change
		}
		for _, o := range w.histories {
			if o != h && o.mergeState.Phase != Dissolved && w.rng.Float64() < 0.05 {
				r := Rival{Key: o.key(), Frozen: o.mergeState.Phase == Frozen}
				w.send(func() { h.seen[r.Key.ID] = r })
			}
		}
		v := &View{Now: w.now, MergeState: &h.mergeState, Busy: h.pending, Random: w.rng.Int64N}
		for _, o := range w.histories {
			r, ok := h.seen[o.id]
			if ok && o.mergeState.Phase == Dissolved && w.rng.Float64() < 0.2 {
				delete(h.seen, o.id)
			} else if ok && r.Outranks(h.key()) {
				v.Rivals = append(v.Rivals, r)
			}
		}
		w.act(h, h.merger.Next(v))
	}
}

func (w *world) act(h *history, a Action) {
	var o *history
	if a.Target != (ID{}) {
		o = w.get(a.Target)
	}
	switch a.Step {
	case DoFreeze:
		w.propose(h, Entry{Kind: Freeze, Attempt: a.Attempt, Other: a.Target, Key: h.key()})
	case DoThaw:
		w.propose(h, Entry{Kind: Thaw, Attempt: a.Attempt})
	case DoDissolve:
		w.propose(h, Entry{Kind: Dissolve, Attempt: a.Attempt})
	case RequestAbsorb, RequestFinalize:
		x := &wire.Absorb{HistoryID: o.id, From: h.id, Attempt: a.Attempt, Done: a.Step == RequestFinalize, Commands: uint64(len(h.log))}
		w.send(func() { w.handleAbsorb(h, o, x) })
	case SendPending:
		at := min(a.At, uint64(len(h.log)))
		n := min(uint64(1+w.rng.IntN(3)), uint64(len(h.log))-at)
		chunk := h.log[at : at+n]
		last := at+n == uint64(len(h.log))
		if w.bugs.dissolveEarly {
			last = true
		}
		w.send(func() {
			if o.mergeState.Phase != Active || o.mergeState.Grant(h.id) != a.Attempt && !w.bugs.ignoreAttempt {
				return
			}
			for _, c := range chunk {
				o.accept(c)
			}
			w.send(func() {
				attempt := a.Attempt
				if w.bugs.ignoreAttempt {
					attempt = h.mergeState.Attempt
				}
				h.merger.HandleReproposed(w.now, &h.mergeState, o.id, attempt, at+n, last)
			})
		})
	}
}

func (w *world) handleAbsorb(h, o *history, x *wire.Absorb) {
	v, e := HandleAbsorb(&o.mergeState, o.id, x)
	if e != nil {
		if o.pending {
			return
		}
		w.propose(o, *e)
		return
	}
	if v == nil {
		return
	}
	w.send(func() {
		if w.bugs.ignoreAttempt {
			c := *v
			c.Attempt = h.mergeState.Attempt
			h.merger.HandleVerdict(w.now, &h.mergeState, h.id, &c)
			return
		}
		h.merger.HandleVerdict(w.now, &h.mergeState, h.id, v)
	})
}

// run runs until one history is left, and returns an error if an invariant is violated.
func (w *world) run(live bool) error {
	active := func() (n int) {
		for _, h := range w.histories {
			if h.mergeState.Phase != Dissolved {
				n++
			}
		}
		return n
	}
	quiet := 0
	for ; w.now < 20*time.Minute && quiet < 500; w.now += step {
		for _, do := range w.schedule[w.now] {
			do()
		}
		delete(w.schedule, w.now)
		w.tick()
		if live && w.now < 20*time.Second {
			for c := range w.calls {
				if w.rng.Float64() < 0.02 {
					w.call(c)
				}
			}
		} else if active() == 1 {
			quiet++
		}
		if active() == 0 {
			break
		}
	}
	if n := active(); n != 1 {
		return fmt.Errorf("%d histories are left after %v", n, w.now)
	}
	for _, h := range w.histories {
		if h.mergeState.Phase == Dissolved {
			continue
		}
		if len(h.log) != len(w.issued) {
			return fmt.Errorf("the final log has %d of %d commands", len(h.log), len(w.issued))
		}
		next := make(map[uint64]uint64)
		for _, c := range h.log {
			next[c.session]++
			if next[c.session] != c.number {
				return fmt.Errorf("call %d of session %d is at the position of call %d", c.number, c.session, next[c.session])
			}
		}
	}
	return nil
}

func explore(seed uint64, b bugs) error {
	return newWorld(seed, b, 1+int(seed%4)).run(seed%2 == 0)
}

// TestExploreMerging checks that every random schedule ends with one history that contains each command exactly once,
// in session order.
func TestExploreMerging(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	t.Parallel()
	runs := tier.Pick[uint64](100, 300, 1000)
	for seed := range runs {
		if err := explore(seed, bugs{}); err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
	}
}

// TestExplorerFindsBugs shows that the checks can fail.
func TestExplorerFindsBugs(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	t.Parallel()
	for name, b := range map[string]bugs{
		"dissolve before all commands are transferred": {dissolveEarly: true},
		"ignore the attempt number":                    {ignoreAttempt: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			for seed := uint64(12000); seed < 16000; seed++ {
				if err := explore(seed, b); err != nil {
					t.Logf("seed %d: %v", seed, err)
					return
				}
			}
			t.Error("no seed detected the bug")
		})
	}
}
