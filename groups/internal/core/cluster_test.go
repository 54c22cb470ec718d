package core

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/member"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/id"
)

// cluster runs engines in one goroutine. The test controls time and message delivery. Links are reliable queues unless
// the test drops messages.
type cluster struct {
	now       time.Duration
	nodes     []*testNode
	queue     []packet // messages in flight, oldest first
	codec     bool     // encode and decode each message
	buf       []byte
	configure func(*Config)

	onMessage func(wire.Message)        // if not nil, observes each queued message
	drop      func(wire.Message) bool   // if not nil, selects messages to drop
	onSend    func(*testNode, Envelope) // if not nil, observes all messages, including undeliverable ones
}

// packet is a message in flight.
type packet struct {
	from, to *testNode
	m        wire.Message
}

// testNode is an engine with a driver that applies entries immediately.
type testNode struct {
	name      string
	peer      id.PeerID
	eng       *Replica
	cluster   *cluster
	out       Output
	paused    bool // do not apply entries
	batches   []Apply
	applied   uint64 // raft index
	log       []string
	entries   []testEntry
	index     Index
	outcomes  []string // outcomes of calls and reads, oldest first
	waiting   []ReadReady
	status    *Status
	left      bool
	resets    int
	fatal     error
	quiet     bool // record no log and no outcomes
	responses map[*Request]*Response
	onDone    func(c *Call, first Index)
	onRead    func(r ReadReady)
	dead      bool

	snapshots []testSnapshot
	fetched   testSnapshot // snapshot to install
	onFetch   func(*Fetch) // if not nil, is called instead of fetch
}

// testSnapshot is a snapshot that a member has written.
type testSnapshot struct {
	root  Root
	state []byte // the engine's part
	log   []string
}

type testEntry struct {
	text  string
	first Index
}

// brokenLog fails all writes.
type brokenLog struct{ logstore.Log }

func (brokenLog) Submit(logstore.Batch) (uint64, bool, error) {
	return 0, false, errors.New("the disk is on fire")
}

func newCluster() *cluster { return &cluster{codec: true} }

const testTick = 100 * time.Millisecond

func testConfig(peer id.PeerID, nonce uint64) Config {
	return Config{
		Group: id.Of("test group"), Self: peer, BootNonce: nonce, Seed: nonce,
		Tick: testTick, Heartbeat: 5 * testTick, ElectionTimeout: 20 * testTick,
		BootstrapDelay: 3 * time.Second, VolatileRemoval: 10 * time.Second, Patience: 10 * time.Second,
		MaxVoters: 5, MaxInflight: 4, MaxEntryBytes: 1 << 20, MaxPendingCalls: 1024, MaxPendingBytes: 8 << 20,
		MaxUncommitted: 64 << 20,
	}
}

func (c *cluster) peerID(name string) id.PeerID { return id.PeerID(id.Of("node " + name)) }

// start adds an engine. The peer ID is derived from the name, so reusing a name restarts that node.
func (c *cluster) start(name string, change func(*Config)) *testNode {
	n := &testNode{name: name, peer: c.peerID(name), cluster: c, responses: make(map[*Request]*Response)}
	run := uint64(1)
	for _, o := range c.nodes {
		if o.name == name {
			run++
		}
	}
	cfg := testConfig(n.peer, run<<32|uint64(len(c.nodes)+1))
	if c.configure != nil {
		c.configure(&cfg)
	}
	if change != nil {
		change(&cfg)
	}
	log, err := logstore.Memory().Open(cfg.Group, nil)
	if err != nil {
		panic(err)
	}
	if n.eng, err = New(cfg, log); err != nil {
		panic(err)
	}
	c.nodes = append(c.nodes, n)
	n.eng.Tick(c.now)
	n.flush()
	return n
}

// node returns the latest engine with the given name.
func (c *cluster) node(name string) *testNode {
	for _, n := range slices.Backward(c.nodes) {
		if n.name == name {
			return n
		}
	}
	panic("no node " + name)
}

func (c *cluster) byPeer(p id.PeerID) *testNode {
	for _, n := range slices.Backward(c.nodes) {
		if n.peer == p {
			return n
		}
	}
	return nil
}

// bond connects two engines.
func (c *cluster) bond(a, b *testNode) {
	a.eng.PeerUp(c.now, b.peer, b.eng.cfg.Type)
	b.eng.PeerUp(c.now, a.peer, a.eng.cfg.Type)
	a.flush()
	b.flush()
}

// bondAll connects all live engines.
func (c *cluster) bondAll() {
	for i, a := range c.nodes {
		for _, b := range c.nodes[i+1:] {
			if !a.dead && !b.dead {
				c.bond(a, b)
			}
		}
	}
}

// unbond disconnects two engines and drops the messages in flight between them.
func (c *cluster) unbond(a, b *testNode, closed bool) {
	c.queue = slices.DeleteFunc(c.queue, func(p packet) bool {
		return p.from == a && p.to == b || p.from == b && p.to == a
	})
	a.eng.PeerDown(c.now, b.peer, closed)
	b.eng.PeerDown(c.now, a.peer, closed)
	a.flush()
	b.flush()
}

// crash stops an engine abruptly.
func (c *cluster) crash(n *testNode, closed bool) {
	n.dead = true
	c.queue = slices.DeleteFunc(c.queue, func(p packet) bool { return p.from == n || p.to == n })
	for _, o := range c.nodes {
		if o != n && !o.dead {
			o.eng.PeerDown(c.now, n.peer, closed)
			o.flush()
		}
	}
}

// deliver delivers the oldest message. It returns false if there is none.
func (c *cluster) deliver() bool {
	if len(c.queue) == 0 {
		return false
	}
	p := c.queue[0]
	c.queue = c.queue[1:]
	p.receive()
	p.to.flush()
	return true
}

func (p packet) receive() {
	if p.to.dead {
		return
	}
	m := p.m
	if p.to.cluster.codec {
		var err error
		buf := &p.to.cluster.buf
		*buf = wire.Append((*buf)[:0], m)
		if m, err = wire.Decode(*buf); err != nil {
			panic(fmt.Sprintf("%T from %s to %s: %v", p.m, p.from.name, p.to.name, err))
		}
	}
	p.to.eng.Receive(p.to.cluster.now, p.from.peer, m)
}

// settle delivers messages until there are none.
func (c *cluster) settle() {
	for range 100_000 {
		if !c.deliver() {
			return
		}
	}
	panic("the message queue never drains")
}

// advance advances time tick by tick and delivers messages without delay.
func (c *cluster) advance(d time.Duration) {
	for end := c.now + d; c.now < end; {
		c.now += testTick
		for _, n := range c.nodes {
			if !n.dead {
				n.eng.Tick(c.now)
				n.flush()
			}
		}
		c.settle()
	}
}

// sleep advances time without ticks. It flushes the engines whose FlushAt has passed.
func (c *cluster) sleep(d time.Duration) {
	c.now += d
	for _, n := range c.nodes {
		if again := n.out.FlushAt; again != 0 && again <= c.now {
			n.flush()
		}
	}
}

// runUntil advances time until cond holds. It returns false if limit expires first.
func (c *cluster) runUntil(limit time.Duration, cond func() bool) bool {
	for end := c.now + limit; !cond(); {
		if c.now >= end {
			return false
		}
		c.advance(testTick)
	}
	return true
}

// formGroup starts engines and waits until they form one group with the expected number of voters.
func (c *cluster) formGroup(names ...string) {
	for _, name := range names {
		c.start(name, nil)
	}
	c.bondAll()
	if !c.runUntil(20*time.Second, func() bool { return c.converged(len(names)) }) {
		panic("the group did not form")
	}
}

// converged reports whether all live engines are online in one group of n members.
func (c *cluster) converged(n int) bool {
	for _, x := range c.nodes {
		if !x.dead && !x.left && (x.status == nil || !x.status.Online || len(x.status.Members) != n) {
			return false
		}
	}
	l := c.leader()
	if l == nil {
		return false
	}
	voters, normal := 0, 0
	for _, m := range l.status.Members {
		if m.Voter {
			voters++
		}
		if m.Preference != Observer {
			normal++
		}
	}
	return voters == min(normal, 5) || voters == min(normal-1, 5) && normal > 2
}

// leader returns the leader with the highest term, or nil.
func (c *cluster) leader() (out *testNode) {
	for _, n := range c.nodes {
		if !n.dead && n.status != nil && n.status.Role == RoleLeader && (out == nil || n.status.Term > out.status.Term) {
			out = n
		}
	}
	return out
}

// followers returns the other live engines, in start order.
func (c *cluster) followers() (out []*testNode) {
	for _, n := range c.nodes {
		if !n.dead && n != c.leader() {
			out = append(out, n)
		}
	}
	return out
}

// submit submits a call of count commands.
func (n *testNode) submit(text string, count int, feed bool) *Call {
	call := &Call{Count: count, Payload: []byte(text), Feed: feed, Host: text}
	n.eng.Submit(n.cluster.now, call)
	n.flush()
	return call
}

// read starts a strong read.
func (n *testNode) read(text string) *Read {
	r := &Read{Host: text}
	n.eng.Read(n.cluster.now, r)
	n.flush()
	return r
}

func (n *testNode) record(format string, args ...any) {
	if !n.quiet {
		n.outcomes = append(n.outcomes, fmt.Sprintf(format, args...))
	}
}

var failures = map[Failure]string{
	FailedOffline: "offline", FailedTooLarge: "too large", FailedOverloaded: "overloaded", FailedCanceled: "cancelled",
	FailedClosed: "closed", FailedUnknown: "unknown",
}

// flush flushes the engine and processes its output.
func (n *testNode) flush() {
	if n.dead {
		return
	}
	out := &n.out
	n.eng.Flush(n.cluster.now, out)
	for _, e := range out.Send {
		if n.cluster.onSend != nil {
			n.cluster.onSend(n, e)
		}
		if to := n.cluster.byPeer(e.To); to != nil && !to.dead && (n.cluster.drop == nil || !n.cluster.drop(e.Message)) {
			n.cluster.queue = append(n.cluster.queue, packet{n, to, e.Message})
			if n.cluster.onMessage != nil {
				n.cluster.onMessage(e.Message)
			}
		}
	}
	if out.Reset {
		n.batches = append(n.batches, out.Apply[:out.ResetAfter]...)
		out.Apply = out.Apply[out.ResetAfter:]
		n.applyBatches()
		n.resets++
		n.log, n.entries, n.index = nil, nil, 0
		for _, r := range n.waiting {
			n.eng.Read(n.cluster.now, r.Read)
		}
		n.waiting = nil
	}
	n.batches = append(n.batches, out.Apply...)
	for _, f := range out.Failed {
		n.record("%v failed: %s", f.Call.Host, failures[f.Reason])
	}
	for _, a := range out.Acked {
		n.record("%v acked at %d", a.Call.Host, a.First)
		if n.onDone != nil {
			n.onDone(a.Call, a.First)
		}
	}
	for _, r := range out.Reads {
		if !r.OK {
			n.record("%v failed", r.Read.Host)
			continue
		}
		n.waiting = append(n.waiting, r)
	}
	for _, a := range out.Responses {
		n.responses[a.Request] = &a
	}
	if out.Status != nil {
		n.status = out.Status
		if s := n.status; (s.Reason == "") != (s.Code == "") {
			panic(fmt.Sprintf("the reason %q has the code %q", s.Reason, s.Code))
		}
	}
	n.left = n.left || out.Left
	if out.Fatal != nil {
		n.fatal = out.Fatal
	}
	if f := out.Fetch; f != nil && f.ID != 0 {
		if n.onFetch != nil {
			n.onFetch(f)
		} else {
			n.fetch(f)
		}
	}
	n.apply()
}

// fetch fetches a snapshot from any live member that has it.
func (n *testNode) fetch(f *Fetch) {
	for _, o := range n.cluster.nodes {
		for _, x := range o.snapshots {
			if x.root == f.Root && !o.dead {
				n.fetched = x
				n.eng.Fetched(n.cluster.now, f.ID, x.state, nil)
				return
			}
		}
	}
	n.eng.Fetched(n.cluster.now, f.ID, nil, errors.New("no member has it"))
}

// apply applies the pending batches and serves the reads that are ready.
func (n *testNode) apply() {
	if n.paused {
		return
	}
	before := n.applied
	n.applyBatches()
	kept := n.waiting[:0]
	for _, r := range n.waiting {
		if r.RaftIndex > n.applied {
			kept = append(kept, r)
			continue
		}
		n.record("%v reads at %d", r.Read.Host, n.index)
		if n.onRead != nil {
			n.onRead(r)
		}
	}
	n.waiting = kept
	if n.applied != before {
		n.eng.Applied(n.cluster.now, n.applied)
	}
}

// applyBatches passes the pending batches to the state machine.
func (n *testNode) applyBatches() {
	for _, run := range n.batches {
		if run.Install != nil {
			n.log, n.index = n.fetched.log, run.Install.UserIndex
		}
		for _, it := range run.Items {
			if it.First != n.index+1 {
				panic(fmt.Sprintf("%s: index %d after %d", n.name, it.First, n.index))
			}
			n.index += Index(it.Count)
			if !n.quiet {
				n.log = append(n.log, string(it.Payload))
				n.entries = append(n.entries, testEntry{string(it.Payload), it.First})
			}
			if it.Call != nil {
				n.record("%v applied at %d", it.Call.Host, it.First)
				if n.onDone != nil {
					n.onDone(it.Call, it.First)
				}
			}
		}
		n.applied = run.RaftIndex
		if m := run.Marker; m != nil {
			x := testSnapshot{root: Root(id.Of(fmt.Sprintf("%x %q", m.State, n.log))), state: m.State, log: slices.Clone(n.log)}
			n.snapshots = append(n.snapshots, x)
			n.eng.SnapshotWritten(n.cluster.now, m.ID, x.root, false)
		}
	}
	clear(n.batches)
	n.batches = n.batches[:0]
}

// addOp returns the operation that adds a member.
func addOp(id uint64) (op member.Op) {
	op.Kind = member.Add
	op.Member.ID = id
	return op
}
