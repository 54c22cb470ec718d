package sim

import (
	"fmt"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/clock"
	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/id"
)

// GroupID is the group of all worlds.
var GroupID = id.Of("simulated group")

const tick = 100 * time.Millisecond

// Node is one machine in one life: an engine, and the driver around it.
type Node struct {
	w       *World
	Index   int
	Peer    id.PeerID
	Life    int
	nonce   uint64 // of the engine
	Alive   bool
	program string // its version, see World.Program
	disk    *disk  // nil: the log is in memory
	eng     *core.Replica
	out     core.Output
	bonds   map[int]*bond

	// The clock shows base at the time baseAt and runs at a rate of its own.
	base, baseAt time.Duration
	rate         float64
	uptime       time.Duration // of its machine, when the world began
	paused       bool          // the process does not run; what happens to it waits in the mailbox
	lagging      bool          // the process runs, but not its engine
	mailbox      []func()
	woken        bool          // will look into the mailbox
	slept        time.Duration // the machine was suspended, by its own clock, which stood still meanwhile
	wake         func()        // ends that
	rest         *core.Quiescence
	again        time.Duration // clock at which the engine is flushed again, zero: it need not be
	lease        core.Lease
	beats        core.HeartbeatState
	past         []core.HeartbeatState // that were replaced, for Bugs.StaleBeats
	direct       direct
	kept         map[*bond]func() // heartbeats that the engine gets with whatever comes next
	turn         int              // ticks since it was started

	State   Machine
	Log     []Entry // everything applied, for comparing replicas
	Slow    time.Duration
	applyQ  []core.Apply
	busy    bool // the applier is at work
	epoch   int  // of the state machine
	raftAt  uint64
	waiting []core.ReadReady

	Status    *core.Status
	Left      bool
	leaves    bool // it was told to
	Fatal     error
	snapshots map[uint64]*snapshot // by marker
	at        map[uint64]uint64    // name of each on the disk, if there is one
	readyAt   uint64               // raft index of what is ready
	fetch     core.Fetch
	first     *snapshot // with which the engine begins
	ready     *snapshot // fetched, and not installed
	seeding   uint64    // marker of the snapshot that a history is to begin with, while it is written
	News      []core.Event
	Kept      [][]Entry // what was applied in histories that gave way and whose commands were not all in the log
}

// Entry is one applied item.
type Entry struct {
	Index core.Index
	Term  uint64
	Time  clock.Time
	Cmd   string
}

type bond struct {
	epoch uint64
	since time.Duration
	last  time.Duration // arrival of the latest message, so that order is kept
}

// config is what engines run with unless a world tunes it.
func (n *Node) config(pref core.Preference, expect int) core.Config {
	cfg := core.Config{
		Group: GroupID, Self: n.Peer, BootNonce: n.w.Rng.Uint64(), Seed: n.w.Rng.Uint64(),
		Preference: pref, Expect: expect,
		Tick: tick, Heartbeat: 5 * tick, ElectionTimeout: 20 * tick,
		BootstrapDelay: 3 * time.Second, VolatileRemoval: 10 * time.Second, DurableRemoval: 5 * time.Minute, Patience: 10 * time.Second,
		MaxVoters: 5, MaxInflight: 4, MaxEntryBytes: 1 << 20, MaxPendingCalls: 1024, MaxPendingBytes: 8 << 20,
		MaxUncommitted: 64 << 20, Durable: n.disk != nil, HasSeed: n.w.Begin != nil, Bugs: n.w.Bugs.Core,
	}
	if n.w.Bugs.SameID {
		cfg.BootNonce, cfg.Seed = uint64(n.Index)+1, uint64(n.Index)+1
	}
	if n.w.LeaseError > 0 {
		cfg.LeaseClock, cfg.LeaseError = n.leaseClock, n.w.LeaseError
		if n.w.Bugs.TrustClocks {
			cfg.LeaseError = 10 * time.Millisecond
		}
	}
	if n.w.Adaptive {
		cfg.RTT = func(id.PeerID) time.Duration { return 2*n.w.Net.Delay + n.w.Net.Jitter }
	}
	if n.program != "" {
		cfg.Type, cfg.Covers = n.program, covers
		cfg.Rewrite = func(payload []byte, _ int, _, to wire.Types) []byte {
			_, call := wire.CutHead(payload)
			return append(to.Head(n.program), call...)
		}
	}
	if n.w.Tune != nil {
		n.w.Tune(&cfg)
	}
	return cfg
}

// Start adds a machine, or starts one that is down in a new life, with nothing of the old one but its disk, if it has
// one.
func (w *World) Start(index int, pref core.Preference, expect int) *Node {
	n := &Node{
		w: w, Index: index, Alive: true, program: w.Program, bonds: make(map[int]*bond), State: Machine{}, baseAt: w.now, rate: 1,
		snapshots: make(map[uint64]*snapshot), at: make(map[uint64]uint64), kept: make(map[*bond]func()),
	}
	n.Peer = id.PeerID{byte(index + 1)}
	if index < len(w.nodes) {
		n.Life = w.nodes[index].Life + 1
		w.nodes[index] = n
	} else {
		w.nodes = append(w.nodes, n)
	}
	n.uptime = time.Duration(n.Life+index) * time.Hour
	log, err := logstore.Memory().Open(GroupID, nil)
	if err != nil {
		panic(err)
	}
	if n.disk = w.Disks[index]; n.disk != nil {
		log = n.disk.start(n)
	}
	cfg := n.config(pref, expect)
	if n.disk != nil {
		cfg.Saved = n.saved()
	}
	n.nonce = cfg.BootNonce
	if n.eng, err = core.New(cfg, log); err != nil {
		panic(fmt.Sprintf("%v at %v, in the world of seed %d: %v", n, w.now, w.seed, err))
	}
	w.lives++
	w.tracef("%v starts", n)
	w.After(time.Duration(w.Rng.Int64N(int64(tick))), n.tick)
	w.list(n.Peer, true)
	for _, o := range w.nodes {
		if o != n && o.Alive {
			w.connectLater(n, o)
		}
	}
	return n
}

func (n *Node) String() string { return fmt.Sprintf("n%d.%d", n.Index, n.Life) }

// clock is the node's own idea of the time.
func (n *Node) clock() time.Duration {
	return n.base + time.Duration(float64(n.w.now-n.baseAt)*n.rate)
}

// clocks is what its other clocks show: one that counts from some moment before the node started, and the machine's
// wall clock, which shows anything.
func (n *Node) clocks() clock.Reading {
	return clock.Reading{Monotonic: n.uptime + n.w.now, Wall: wallStart + clock.Time(n.w.now+n.w.Skews[n.Index])}
}

// wallStart is the wall-clock time at which worlds begin.
const wallStart = 20000 * clock.Time(24*time.Hour)

// SetRate makes a node's clock run faster or slower than the world's from now on.
func (n *Node) SetRate(rate float64) {
	n.base, n.baseAt, n.rate = n.clock(), n.w.now, rate
	n.w.tracef("%v clock runs at %.2f", n, rate)
}

// Jump sets the clock forward, as after a pause that nothing in the process noticed.
func (n *Node) Jump(d time.Duration) {
	n.base, n.baseAt = n.clock()+d, n.w.now
	n.w.tracef("%v clock jumps by %v", n, d)
}

// do lets something happen to the engine, now or once the process runs again.
func (n *Node) do(f func()) {
	if n.Alive {
		n.mailbox = append(n.mailbox, f)
		n.drain()
	}
}

// soon lets something happen to the engine in a moment, together with what else comes until then.
func (n *Node) soon(f func()) {
	if !n.Alive {
		return
	}
	n.mailbox = append(n.mailbox, f)
	if !n.woken {
		n.woken = true
		n.w.After(time.Duration(n.w.Rng.IntN(300))*time.Microsecond, func() {
			n.woken = false
			n.drain()
		})
	}
}

// drain hands the mailbox to the engine.
func (n *Node) drain() {
	if n.paused || n.lagging || !n.Alive || len(n.mailbox) == 0 {
		return
	}
	box := n.mailbox
	n.mailbox = nil
	n.eng.SetClocks(n.clocks())
	if x := n.rest; x != nil {
		n.rest = nil
		n.eng.Wake(n.clock(), x)
	}
	for _, f := range box {
		f()
	}
	n.takeKept()
	n.flush()
}

// Pause stops the process for a while. Nothing is lost, everything is late.
func (n *Node) Pause(d time.Duration) {
	if n.paused || !n.Alive {
		return
	}
	n.w.tracef("%v pauses for %v", n, d)
	n.paused = true
	if d > silence {
		n.w.After(silence, func() {
			for _, o := range n.w.nodes {
				if n.paused && o != n {
					n.w.breakBond(n, o, false)
				}
			}
		})
	}
	n.w.pausedUntil = max(n.w.pausedUntil, n.w.now+d)
	n.w.After(d, n.resume)
}

func (n *Node) resume() {
	if !n.paused {
		return
	}
	n.w.tracef("%v continues", n)
	n.paused = false
	if n.wake != nil {
		n.wake()
		n.wake = nil
	}
	n.drain()
}

func (n *Node) tick() {
	if !n.Alive {
		return
	}
	n.turn++
	switch x := n.rest; {
	case n.paused || n.lagging:
	case x == nil || len(n.mailbox) > 0 || x.Tick():
		n.do(func() {
			n.takeKept()
			n.eng.Tick(n.clock())
		})
	default:
		n.w.rested++
		if x.IsLeader && n.turn%x.HeartbeatTicks == 0 {
			for _, who := range x.Peers {
				n.post(core.Envelope{To: who, Message: &wire.Pulse{Member: x.Leader, Term: x.Term}})
			}
		}
	}
	n.w.After(time.Duration(float64(tick)/n.rate), n.tick)
}

// flush carries out what the engine wants.
func (n *Node) flush() {
	n.eng.Flush(n.clock(), &n.out)
	out := &n.out
	n.rest = out.Quiescence
	n.lease = out.Lease
	if n.again = out.FlushAt; n.again != 0 {
		at := n.again
		n.w.After(time.Duration(float64(at-n.clock())/n.rate)+1, func() {
			if n.again == at {
				n.do(func() {})
			}
		})
	}
	if out.Heartbeats != n.beats {
		if n.w.Bugs.StaleBeats {
			n.past = append(n.past, n.beats)
		}
		n.beats = out.Heartbeats
	}
	for _, e := range out.Send {
		n.post(e)
	}
	var again []core.ReadReady
	runs := out.Apply
	for _, run := range runs {
		if run.Install != nil && run.Install.Saved != 0 {
			n.first = n.snapshots[run.Install.Saved] // which may be dropped before it is read
		}
	}
	if out.Reset {
		n.w.tracef("%v begins anew", n)
		for _, run := range append(n.applyQ, runs[:out.ResetAfter]...) {
			n.applyRun(&run)
		}
		runs = runs[out.ResetAfter:]
		for _, x := range out.Events {
			if x.Kind == core.EventDivergence && x.State {
				n.Kept = append(n.Kept, n.Log)
			}
		}
		if len(n.Log) > 0 {
			n.w.GivenUp++
			n.w.tracef("%v gives up a state of %d calls", n, len(n.Log))
		}
		n.epoch++
		n.State, n.Log, n.applyQ = Machine{}, nil, nil
		again, n.waiting = n.waiting, nil
	}
	n.applyQ = append(n.applyQ, runs...)
	n.followSnapshots()
	for _, x := range out.Events {
		n.w.tracef("%v news %d: %x -> %x, %d commands %s", n, x.Kind, x.From[:4], x.Into[:4], x.Commands, x.Reason)
		n.News = append(n.News, x)
	}
	for _, a := range out.Responses {
		a.Request.Host.(func(core.Response))(a)
	}
	term := uint64(0) // of the leader whose acknowledgements came, unless another one was heard with them
	if n.Status != nil {
		term = n.Status.Term
	}
	if out.Status != nil {
		n.Status = out.Status
		n.w.tracef("%v role=%d term=%d online=%v leader=%d members=%d %s", n, n.Status.Role, n.Status.Term, n.Status.Online,
			int(n.Status.Leader[0])-1, len(n.Status.Members), n.Status.Reason)
	}
	for _, f := range out.Failed {
		if o := f.Call.Host.(*Op); f.Reason == core.FailedOutdated {
			n.submit(o, f.Call.Types)
		} else {
			o.fail(f.Reason)
		}
	}
	for _, a := range out.Acked {
		a.Call.Host.(*Op).acked(term, a.First)
	}
	n.waiting = append(n.waiting, out.Reads...)
	n.Left = n.Left || out.Left
	if out.Fatal != nil {
		n.Fatal = out.Fatal
	}
	news := out.Status != nil || out.Fatal != nil || out.Left
	if news && n.w.Notice != nil {
		n.w.Notice(n)
	}
	n.serve()
	n.apply()
	for _, r := range again {
		n.do(func() { n.eng.Read(n.clock(), r.Read) })
	}
}

// post sends a message over the bond, through its encoding.
func (n *Node) post(e core.Envelope) {
	w := n.w
	to := int(e.To[0]) - 1
	b := n.bonds[to]
	if b == nil || w.cut[[2]int{n.Index, to}] || w.Rng.Float64() < w.Net.Loss {
		return
	}
	bytes := wire.Append(nil, e.Message)
	arrive := func(at time.Duration) {
		epoch := b.epoch
		w.After(at-w.now, func() {
			x := w.nodes[to]
			back := x.bonds[n.Index]
			if !x.Alive || back == nil || back.epoch != epoch || w.cut[[2]int{n.Index, to}] {
				return
			}
			m, err := wire.Decode(bytes)
			if err != nil {
				panic(fmt.Sprintf("%T: %v", e.Message, err))
			}
			if w.Filter != nil && !w.Filter(n, x, m) {
				return
			}
			w.mix(bytes, n.Index, to)
			w.tracef("%v -> %v %v", n, x, describe{m})
			if x.beat(n, m) {
				return
			}
			x.soon(func() {
				if m := w.Bugs.receive(x, n, m); m != nil {
					x.eng.Receive(x.clock(), n.Peer, m)
				}
			})
		})
	}
	at := w.now + w.Net.Delay
	if w.Net.Jitter > 0 {
		at += time.Duration(w.Rng.Int64N(int64(w.Net.Jitter)))
	}
	b.last = max(b.last, at)
	arrive(b.last)
	if w.Net.Duplicate > 0 && w.Rng.Float64() < w.Net.Duplicate {
		arrive(b.last + time.Duration(w.Rng.Int64N(int64(time.Second))))
	}
}

// apply applies what waits, one run at a time.
func (n *Node) apply() {
	if n.busy || len(n.applyQ) == 0 || !n.Alive {
		return
	}
	n.busy = true
	n.w.After(n.Slow, func() {
		n.busy = false
		n.do(func() {
			if len(n.applyQ) == 0 {
				return
			}
			run := n.applyQ[0]
			n.applyQ = n.applyQ[1:]
			n.applyRun(&run)
			n.raftAt = run.RaftIndex
			n.eng.Applied(n.clock(), run.RaftIndex)
		})
	})
}

func (n *Node) applyRun(run *core.Apply) {
	if run.Install != nil {
		n.install(run.Install)
	}
	for _, it := range n.w.Bugs.apply(n, run.Items) {
		cmd := n.read(&it)
		result := n.State.Apply(cmd)
		n.Log = append(n.Log, Entry{it.First, run.Term, it.Time, cmd})
		n.w.mix(it.Payload, n.Index, int(it.First))
		if n.w.Applied != nil {
			n.w.Applied(n, n.Log[len(n.Log)-1])
		}
		if it.Call != nil {
			o := it.Call.Host.(*Op)
			if !o.Done && n.Status != nil {
				o.In = n.Status.HistoryID
			}
			o.applied(it.First, result)
		}
	}
	if run.Marker != nil {
		n.takeView(run.Marker)
	}
}

// serve answers reads whose index is applied.
func (n *Node) serve() {
	kept := n.waiting[:0]
	for _, r := range n.waiting {
		if r.OK && r.RaftIndex > n.raftAt {
			kept = append(kept, r)
			continue
		}
		r.Read.Host.(*Op).read(n, r.OK)
	}
	n.waiting = kept
}

// Crash ends a node's life: its memory is gone, and what its disk had not synced. Others see the connection close, or
// notice its silence seconds later.
func (w *World) Crash(n *Node, silent bool) {
	if !n.Alive {
		return
	}
	w.tracef("%v crashes, silent=%v", n, silent)
	n.Alive = false
	if n.disk != nil {
		n.disk.crash()
	}
	for _, o := range w.nodes {
		if w.OneHost {
			w.After(time.Duration(w.Rng.IntN(3000))*time.Microsecond, func() {
				o.do(func() { o.eng.ProcessExited(o.clock(), n.nonce) })
			})
		}
		if o.bonds[n.Index] == nil || n.bonds[o.Index] == nil {
			continue
		}
		epoch := o.bonds[n.Index].epoch
		notice := func() {
			if b := o.bonds[n.Index]; b == nil || b.epoch != epoch {
				return
			}
			delete(o.bonds, n.Index)
			o.do(func() { o.eng.PeerDown(o.clock(), n.Peer, !silent) })
			if next := w.nodes[n.Index]; next.Alive && o.Alive {
				w.connectLater(next, o)
			}
		}
		if silent {
			w.After(silence, notice)
		} else {
			w.After(time.Millisecond, notice)
		}
	}
	clear(n.bonds)
	w.After(20*time.Second, func() {
		if w.nodes[n.Index] == n {
			w.list(n.Peer, false)
		}
	})
}
