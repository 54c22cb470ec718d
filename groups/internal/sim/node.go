package sim

import (
	"fmt"
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/clock"
	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/id"
)

// GroupID is the ID of the simulated group.
var GroupID = id.Of("simulated group")

const tick = 100 * time.Millisecond

// Node is one incarnation of a simulated node: an engine and its driver. A restart creates a new Node with the same
// Index.
type Node struct {
	w           *World
	Index       int // position in World.Nodes
	Peer        id.PeerID
	Incarnation int    // number of earlier incarnations
	nonce       uint64 // the engine's boot nonce
	Alive       bool   // false after a crash
	program     string // application version; see World.Program
	disk        *disk  // nil if the log is in memory
	log         logstore.Log
	eng         *core.Replica
	out         core.Output
	bonds       map[int]*bond // by the index of the peer

	// base is the value of the engine's clock at the virtual time baseAt, and rate is the speed of that clock.
	base, baseAt   time.Duration
	rate           float64
	uptime         time.Duration // uptime of the host at virtual time zero
	paused         bool          // the process is stopped, and events wait in the mailbox
	lagging        bool          // the process runs, but its engine is stalled
	mailbox        []func()
	drainScheduled bool             // a drain of the mailbox is scheduled
	suspended      time.Duration    // total time suspended, which the engine's clock has missed
	endSuspend     func()           // ends a suspension; nil if the node is not suspended
	quiescence     *core.Quiescence // nil unless the engine is quiescent
	flushAt        time.Duration    // engine time of the next scheduled flush; zero if none
	lease          core.Lease
	heartbeats     core.HeartbeatState
	pastHeartbeats []core.HeartbeatState // previous heartbeat states, for Bugs.StaleHeartbeats
	direct         directRound
	deferred       map[*bond]func() // heartbeats that the engine receives with the next event
	ticks          int              // ticks since the start

	State        StateMachine
	Log          []Entry       // all applied entries, for comparing replicas
	ApplyDelay   time.Duration // time that it takes to apply a batch
	applyQ       []core.Apply
	applying     bool             // a batch is being applied
	epoch        int              // incremented when the state machine is reset
	appliedIndex uint64           // raft index of the last applied entry
	waiting      []core.ReadReady // confirmed reads that wait for their index to be applied

	Status         *core.Status         // latest status; nil until the engine reports one
	Left           bool                 // the engine has completed its departure or shutdown
	leaving        bool                 // the scenario has asked the node to leave
	closing        bool                 // the scenario has asked the node to shut down
	Fatal          error                // the error that stopped the engine
	snapshots      map[uint64]*snapshot // by marker
	diskNames      map[uint64]uint64    // name of each snapshot on the disk, by marker
	fetchedName    uint64               // name of fetched on the disk
	fetch          core.Fetch
	fetched        *snapshot        // fetched but not yet accepted by the engine
	installQ       []*snapshot      // one for each Install in applyQ
	seeding        uint64           // marker of the seed snapshot that is being written; zero if none
	Events         []core.Event     // all events that the engine has reported
	Comparison     *wire.Comparison // the latest result, or nil
	SurfacedStates [][]Entry        // states of merged histories whose commands could not all be reproposed
}

// Entry is one applied item.
type Entry struct {
	Index core.Index
	Term  uint64
	Time  clock.Time
	Cmd   string
}

// bond is one node's side of a connection.
type bond struct {
	epoch      uint64        // identifies the connection; equal on both sides
	since      time.Duration // virtual time at which it was established
	last       time.Duration // arrival time of the latest message without a backlog, which keeps messages in order
	lastQueued time.Duration // arrival time of the latest message that waited in a backlog
}

// config returns the engine configuration, after World.Tune has adjusted it.
func (n *Node) config(pref core.Preference, expect int) core.Config {
	cfg := core.Config{
		Group: GroupID, Self: n.Peer, BootNonce: n.w.Rng.Uint64(), Seed: n.w.Rng.Uint64(),
		Preference: pref, Expect: expect,
		Tick: tick, Heartbeat: 5 * tick, ElectionTimeout: 20 * tick,
		BootstrapDelay: 3 * time.Second, VolatileRemoval: 10 * time.Second, DurableRemoval: 5 * time.Minute, Patience: 10 * time.Second,
		MaxVoters: 5, MaxInflight: 4, MaxEntryBytes: 1 << 20, MaxPendingCalls: 1024, MaxPendingBytes: 8 << 20,
		MaxUncommitted: 64 << 20, Durable: n.disk != nil, HasSeed: n.w.LoadInitialState != nil, Bugs: n.w.Bugs.Core,
		CompareStates: !n.w.NoComparisons, SavesCopies: n.disk != nil, SavesTemporaryCopies: n.disk != nil,
		NamesMergePolicy: n.w.NamesMergePolicy, SpansHosts: n.w.SpansHosts,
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
	cfg.LocalMembers = n.localMembers
	cfg.FixedElectionTimeout = !n.w.Adaptive
	cfg.RTT = func(p id.PeerID) time.Duration { return 2*n.w.delay(n.Index, int(p[0])-1) + n.w.Net.Jitter }
	if n.program != "" {
		cfg.Type, cfg.Covers = n.program, covers
		cfg.Rewrite = func(payload []byte, _ int, _, to wire.Types) []byte {
			_, call := wire.CutHead(payload)
			return append(to.Head(n.program), call...)
		}
	}
	n.drawEarlyCommit(&cfg)
	if n.w.Tune != nil {
		n.w.Tune(&cfg)
	}
	return cfg
}

// localMembers models the same-host registry, which lists a process until it exits, even if it is paused or unreachable.
func (n *Node) localMembers(time.Duration) ([]core.LocalNode, error) {
	var nodes []core.LocalNode
	for _, o := range n.w.nodes {
		if n.w.OneHost && o != n && o.Alive {
			nodes = append(nodes, core.LocalNode{Peer: o.Peer, PID: o.Index})
		}
	}
	return nodes, nil
}

// Start adds a node or restarts a crashed node. A restarted node keeps only its disk, if it has one.
func (w *World) Start(index int, pref core.Preference, expect int) *Node {
	n := &Node{
		w: w, Index: index, Alive: true, program: w.Program, bonds: make(map[int]*bond), State: StateMachine{}, baseAt: w.now, rate: 1,
		snapshots: make(map[uint64]*snapshot), diskNames: make(map[uint64]uint64), deferred: make(map[*bond]func()),
	}
	n.Peer = id.PeerID{byte(index + 1)}
	if index < len(w.nodes) {
		n.Incarnation = w.nodes[index].Incarnation + 1
		w.nodes[index] = n
	} else {
		w.nodes = append(w.nodes, n)
	}
	n.uptime = time.Duration(n.Incarnation+index) * time.Hour
	log, err := logstore.Memory().Open(GroupID, nil)
	if err != nil {
		panic(err)
	}
	n.disk = w.Disks[index]
	if n.disk != nil {
		log = n.disk.start(n)
	}
	cfg := n.config(pref, expect)
	if n.disk != nil {
		cfg.Saved, cfg.Seen = n.loadSnapshots(), n.disk.seen
	}
	n.nonce, n.log = cfg.BootNonce, log
	if n.eng, err = core.New(cfg, log); err != nil {
		panic(fmt.Sprintf("%v at %v, seed %d: %v", n, w.now, w.seed, err))
	}
	w.tracef("%v starts", n)
	w.After(time.Duration(w.Rng.Int64N(int64(tick))), n.tick)
	w.setListed(n.Peer, true)
	for _, o := range w.nodes {
		if o != n && o.Alive {
			w.connectLater(n, o)
		}
	}
	return n
}

func (n *Node) String() string { return fmt.Sprintf("n%d.%d", n.Index, n.Incarnation) }

// clock returns the engine's clock.
func (n *Node) clock() time.Duration {
	return n.base + time.Duration(float64(n.w.now-n.baseAt)*n.rate)
}

// clocks returns the readings for group time: a monotonic clock that started before the node, and the host's skewed
// wall clock.
func (n *Node) clocks() clock.Reading {
	return clock.Reading{Monotonic: n.uptime + n.w.now, Wall: wallStart + clock.Time(n.w.now+n.w.Skews[n.Index])}
}

// wallStart is the wall-clock time at virtual time zero.
const wallStart = 20000 * clock.Time(24*time.Hour)

// SetRate sets the rate of the engine's clock relative to virtual time.
func (n *Node) SetRate(rate float64) {
	n.base, n.baseAt, n.rate = n.clock(), n.w.now, rate
	n.w.tracef("%v clock runs at %.2f", n, rate)
}

// Jump moves the engine's clock forward, as after a pause that the process did not notice.
func (n *Node) Jump(d time.Duration) {
	n.base, n.baseAt = n.clock()+d, n.w.now
	n.w.tracef("%v clock jumps by %v", n, d)
}

// do runs f on the engine immediately, or when the process resumes.
func (n *Node) do(f func()) {
	if n.Alive {
		n.mailbox = append(n.mailbox, f)
		n.drain()
	}
}

// doSoon runs f on the engine after a short delay, batched with other events that arrive in the meantime.
func (n *Node) doSoon(f func()) {
	if !n.Alive {
		return
	}
	n.mailbox = append(n.mailbox, f)
	if !n.drainScheduled {
		n.drainScheduled = true
		n.w.After(time.Duration(n.w.Rng.IntN(300))*time.Microsecond, func() {
			n.drainScheduled = false
			n.drain()
		})
	}
}

// drain passes the events in the mailbox to the engine and flushes it.
func (n *Node) drain() {
	if n.paused || n.lagging || !n.Alive || len(n.mailbox) == 0 {
		return
	}
	box := n.mailbox
	n.mailbox = nil
	n.eng.SetClocks(n.clocks())
	if x := n.quiescence; x != nil {
		n.quiescence = nil
		n.eng.Wake(n.clock(), x)
	}
	for _, f := range box {
		f()
	}
	n.deliverDeferred()
	n.flush()
}

// Pause stops the process for d. Its events are delayed, not lost.
func (n *Node) Pause(d time.Duration) {
	if n.paused || !n.Alive {
		return
	}
	n.w.tracef("%v pauses for %v", n, d)
	n.paused = true
	if d > deadLinkTimeout {
		n.w.After(deadLinkTimeout, func() {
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
	if n.endSuspend != nil {
		n.endSuspend()
		n.endSuspend = nil
	}
	n.drain()
}

func (n *Node) tick() {
	if !n.Alive {
		return
	}
	n.ticks++
	switch x := n.quiescence; {
	case n.paused || n.lagging:
	case x == nil || len(n.mailbox) > 0 || x.Tick():
		n.do(func() {
			n.deliverDeferred()
			n.eng.Tick(n.clock())
			if n.w.SkipsDelay && !slices.ContainsFunc(n.w.nodes, func(o *Node) bool { return o != n && o.Alive && n.bonds[o.Index] == nil }) {
				n.eng.SkipDelay(n.clock())
			}
		})
	default:
		n.w.quiescentTicks++
		if x.IsLeader && n.ticks%x.HeartbeatTicks == 0 {
			for _, peerID := range x.Peers {
				n.post(core.Envelope{To: peerID, Message: &wire.Pulse{Member: x.Leader, Term: x.Term}})
			}
		}
	}
	n.w.After(time.Duration(float64(tick)/n.rate), n.tick)
}

// flush flushes the engine and performs the resulting work.
func (n *Node) flush() {
	n.eng.Flush(n.clock(), &n.out)
	out := &n.out
	n.quiescence = out.Quiescence
	n.lease = out.Lease
	n.flushAt = out.FlushAt
	if n.flushAt != 0 {
		at := n.flushAt
		n.w.After(time.Duration(float64(at-n.clock())/n.rate)+1, func() {
			if n.flushAt == at {
				n.do(func() {})
			}
		})
	}
	if out.Heartbeats != n.heartbeats {
		if n.w.Bugs.StaleHeartbeats {
			n.pastHeartbeats = append(n.pastHeartbeats, n.heartbeats)
		}
		n.heartbeats = out.Heartbeats
	}
	for _, e := range out.Send {
		n.checkSent(e.Message)
		n.post(e)
	}
	var retryReads []core.ReadReady
	runs := out.Apply
	for _, run := range runs {
		if run.Install != nil {
			n.prepareInstall(run.Install)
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
				n.SurfacedStates = append(n.SurfacedStates, n.Log)
			}
		}
		if len(n.Log) > 0 {
			n.w.Resets++
			n.w.tracef("%v gives up a state of %d calls", n, len(n.Log))
		}
		n.epoch++
		n.State, n.Log, n.applyQ = StateMachine{}, nil, nil
		retryReads, n.waiting = n.waiting, nil
	}
	n.applyQ = append(n.applyQ, runs...)
	n.handleSnapshotOutput()
	n.recordComparisons()
	if out.Seen != nil && n.disk != nil {
		n.disk.seen = out.Seen
	}
	for _, x := range out.Events {
		n.w.tracef("%v news %d: %x -> %x, %d commands %s", n, x.Kind, x.From[:4], x.Into[:4], x.Commands, x.Reason)
		n.Events = append(n.Events, x)
		if x.Kind == core.EventSaveCopy {
			n.saveCopy(&x)
		}
		if x.Kind == core.EventOldCopy && !n.w.OldCopies {
			n.Fatal = fmt.Errorf("taken for an old copy: %s", x.Reason)
		}
	}
	for _, a := range out.Responses {
		a.Request.Host.(func(core.Response))(a)
	}
	term := uint64(0) // term of the acknowledging leader, unless the leader changed in the same flush
	if n.Status != nil {
		term = n.Status.Term
	}
	wasLeader := n.Status != nil && n.Status.Role == core.RoleLeader
	if out.Status != nil {
		n.Status = out.Status
		n.w.recordStatus(n.Status)
		n.w.tracef("%v role=%d term=%d online=%v leader=%d members=%d %s", n, n.Status.Role, n.Status.Term, n.Status.Online,
			int(n.Status.Leader[0])-1, len(n.Status.Members), n.Status.Reason)
	}
	n.checkCommit(wasLeader)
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
	ev := out.Status != nil || out.Fatal != nil || out.Left
	if ev && n.w.OnStatus != nil {
		n.w.OnStatus(n)
	}
	n.serveReads()
	n.apply()
	for _, r := range retryReads {
		n.do(func() { n.eng.Read(n.clock(), r.Read) })
	}
}

// post sends a message over a bond. The message is encoded and decoded on the way.
func (n *Node) post(e core.Envelope) {
	w := n.w
	if w.OnSend != nil {
		w.OnSend(n, e.Message)
	}
	to := int(e.To[0]) - 1
	b := n.bonds[to]
	if b == nil || w.blocked[[2]int{n.Index, to}] || w.Rng.Float64() < w.Net.Loss {
		return
	}
	bytes := wire.Append(nil, e.Message)
	arrive := func(at time.Duration) {
		epoch := b.epoch
		w.After(at-w.now, func() {
			x := w.nodes[to]
			back := x.bonds[n.Index]
			if !x.Alive || back == nil || back.epoch != epoch || w.blocked[[2]int{n.Index, to}] {
				return
			}
			m, err := wire.Decode(bytes)
			if err != nil {
				panic(fmt.Sprintf("%T: %v", e.Message, err))
			}
			if w.Filter != nil && !w.Filter(n, x, m) {
				return
			}
			w.addToDigest(bytes, n.Index, to)
			w.tracef("%v -> %v %v", n, x, describe{m})
			if x.handleHeartbeat(n, m) {
				return
			}
			x.doSoon(func() {
				if m := w.Bugs.receive(x, n, m); m != nil {
					x.eng.Receive(x.clock(), n.Peer, m)
				}
			})
		})
	}
	at := w.now + w.delay(n.Index, to)
	if w.Net.Jitter > 0 {
		at += time.Duration(w.Rng.Int64N(int64(w.Net.Jitter)))
	}
	b.last = max(b.last, at)
	at = b.last
	if w.Net.Backlog > 0 && !wire.Urgent(e.Message) {
		b.lastQueued = max(b.lastQueued, at+time.Duration(w.Rng.Int64N(int64(w.Net.Backlog))))
		at = b.lastQueued
	}
	arrive(at)
	if w.Net.Duplicate > 0 && w.Rng.Float64() < w.Net.Duplicate {
		arrive(at + time.Duration(w.Rng.Int64N(int64(time.Second))))
	}
}

// apply applies the queued batches one at a time.
func (n *Node) apply() {
	if n.applying || len(n.applyQ) == 0 || !n.Alive {
		return
	}
	n.applying = true
	n.w.After(n.ApplyDelay, func() {
		n.applying = false
		n.do(func() {
			if len(n.applyQ) == 0 {
				return
			}
			run := n.applyQ[0]
			n.applyQ = n.applyQ[1:]
			n.applyRun(&run)
			n.appliedIndex = run.RaftIndex
			n.eng.Applied(n.clock(), run.RaftIndex)
		})
	})
}

func (n *Node) applyRun(run *core.Apply) {
	if run.Install != nil {
		n.install(run.Install)
	}
	for _, it := range n.w.Bugs.apply(n, run.Items) {
		cmd := n.decode(&it)
		result := n.State.Apply(cmd)
		n.Log = append(n.Log, Entry{it.First, run.Term, it.Time, cmd})
		n.w.addToDigest(it.Payload, n.Index, int(it.First))
		if n.w.OnApply != nil {
			n.w.OnApply(n, n.Log[len(n.Log)-1])
		}
		if it.Call != nil {
			o := it.Call.Host.(*Op)
			if !o.Done && n.Status != nil {
				o.HistoryID = n.Status.HistoryID
			}
			o.applied(it.First, result)
		}
	}
	if run.Marker != nil {
		n.takeSnapshot(run.Marker)
	}
	if run.Hash != nil {
		n.hashState(run.Hash)
	}
}

// serveReads completes the reads whose index has been applied.
func (n *Node) serveReads() {
	kept := n.waiting[:0]
	for _, r := range n.waiting {
		if r.OK && r.RaftIndex > n.appliedIndex {
			kept = append(kept, r)
			continue
		}
		r.Read.Host.(*Op).read(n, r.OK)
	}
	n.waiting = kept
}

// Crash kills a node, which loses its memory and may lose its unsynced writes. Peers see the connection close, or, if
// silent is set, notice the failure after deadLinkTimeout.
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
			w.After(deadLinkTimeout, notice)
		} else {
			w.After(time.Millisecond, notice)
		}
	}
	clear(n.bonds)
	w.After(20*time.Second, func() {
		if w.nodes[n.Index] == n {
			w.setListed(n.Peer, false)
		}
	})
}
