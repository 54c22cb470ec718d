package host

import (
	"context"
	"encoding/binary"
	"fmt"
	"log/slog"
	"os"
	"sync"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/clock"
	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/internal/transfer"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/monotime"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/internal/testutil/leak"
)

func TestMain(m *testing.M) { os.Exit(leak.Check(m.Run())) }

// fakeEngine commits all submitted calls in order, as fast as gate allows. It checks that it is never called
// concurrently.
type fakeEngine struct {
	t  testing.TB
	mu sync.Mutex // acquired with TryLock; contention fails the test

	// gate, if set, returns how many of the waiting calls a Flush may commit.
	gate func(waiting int) int
	// before, if set, runs at the start of each Flush.
	before func(*core.Output)
	// onRequest, if set, observes each request.
	onRequest func(*core.Request)

	calls         []*core.Call
	reads         []*core.Read
	user          core.Index
	raft          uint64
	applied       uint64
	ticks         int
	left          bool
	stopped       bool
	status        *core.Status
	got           []wire.Message
	failed        []core.Failed
	snapshotRoots []id.ID
	fetched       []error
	responses     []core.Response
	exited        []uint64
}

func (e *fakeEngine) enter() func() {
	if !e.mu.TryLock() {
		e.t.Error("the engine is called concurrently")
		return func() {}
	}
	return e.mu.Unlock
}

func (e *fakeEngine) SetMemory(time.Duration, core.Memory)    { defer e.enter()() }
func (e *fakeEngine) SetDisk(time.Duration, core.Disk)        { defer e.enter()() }
func (e *fakeEngine) Purge(time.Duration)                     { defer e.enter()() }
func (e *fakeEngine) Tick(time.Duration)                      { defer e.enter()(); e.ticks++ }
func (e *fakeEngine) SetClocks(clock.Reading)                 { defer e.enter()() }
func (e *fakeEngine) LearnTime(clock.Time)                    { defer e.enter()() }
func (e *fakeEngine) Wake(time.Duration, *core.Quiescence)    { defer e.enter()() }
func (e *fakeEngine) PeerUp(time.Duration, id.PeerID, string) { defer e.enter()() }
func (e *fakeEngine) PeerDown(time.Duration, id.PeerID, bool) { defer e.enter()() }
func (e *fakeEngine) ProcessExited(_ time.Duration, nonce uint64) {
	defer e.enter()()
	e.exited = append(e.exited, nonce)
}
func (e *fakeEngine) SetListedPeers(time.Duration, []id.PeerID) { defer e.enter()() }
func (e *fakeEngine) FindsNoHistory() bool                      { return false }
func (e *fakeEngine) SkipDelay(time.Duration)                   { defer e.enter()() }
func (e *fakeEngine) SetObstacles(time.Duration, core.Survey)   { defer e.enter()() }
func (e *fakeEngine) Receive(_ time.Duration, _ id.PeerID, m wire.Message) {
	defer e.enter()()
	e.got = append(e.got, m)
}
func (e *fakeEngine) Submit(_ time.Duration, c *core.Call) {
	defer e.enter()()
	e.calls = append(e.calls, c)
}
func (e *fakeEngine) Read(_ time.Duration, r *core.Read) {
	defer e.enter()()
	e.reads = append(e.reads, r)
}
func (e *fakeEngine) Applied(_ time.Duration, raft uint64)   { defer e.enter()(); e.applied = raft }
func (e *fakeEngine) Persisted(time.Duration, uint64, error) { defer e.enter()() }
func (e *fakeEngine) Shutdown(time.Duration)                 { defer e.enter()(); e.left = true }
func (e *fakeEngine) Fence(time.Duration)                    {}

func (e *fakeEngine) SeedWritten(time.Duration, uint64, []byte, core.Root) {}

func (e *fakeEngine) SnapshotWritten(_ time.Duration, mark uint64, root id.ID, _ bool) {
	defer e.enter()()
	e.snapshotRoots = append(e.snapshotRoots, root)
}
func (e *fakeEngine) SnapshotUsed(time.Duration, uint64)                { defer e.enter()() }
func (e *fakeEngine) Hashed(time.Duration, uint64, core.HashResult)     { defer e.enter()() }
func (e *fakeEngine) FetchProgress(time.Duration, uint64, int64, int64) { defer e.enter()() }
func (e *fakeEngine) Fetched(_ time.Duration, fetch uint64, state []byte, err error) {
	defer e.enter()()
	e.fetched = append(e.fetched, err)
}
func (e *fakeEngine) Leave(time.Duration)        { defer e.enter()(); e.left = true }
func (e *fakeEngine) RequestLeave(time.Duration) { defer e.enter()(); e.left = true }
func (e *fakeEngine) CancelLeave(time.Duration)  { e.enter()() }
func (e *fakeEngine) HandleRequest(_ time.Duration, q *core.Request) {
	defer e.enter()()
	if e.onRequest != nil {
		e.onRequest(q)
	}
	if q.Kind != core.RequestCopySaved { // It has no response.
		e.responses = append(e.responses, core.Response{Request: q, Failure: "no"})
	}
}

// Cancel cancels an uncommitted call. A call with the payload "sent" counts as sent and is not canceled.
func (e *fakeEngine) Cancel(_ time.Duration, c *core.Call) {
	defer e.enter()()
	for i, have := range e.calls {
		if have == c && string(c.Payload) != "sent" {
			e.calls = append(e.calls[:i:i], e.calls[i+1:]...)
			e.failed = append(e.failed, core.Failed{Call: c, Reason: core.FailedCanceled})
			return
		}
	}
}

func (e *fakeEngine) Stop(time.Duration) {
	defer e.enter()()
	e.stopped = true
	for _, c := range e.calls {
		e.failed = append(e.failed, core.Failed{Call: c, Reason: core.FailedClosed})
	}
	e.calls = nil
}

func (e *fakeEngine) Flush(_ time.Duration, out *core.Output) {
	defer e.enter()()
	*out = core.Output{Left: e.left, Responses: e.responses}
	out.Failed = e.failed
	e.failed, e.responses = nil, nil
	if e.before != nil {
		e.before(out)
	}
	out.Status, e.status = e.status, nil
	n := len(e.calls)
	if e.gate != nil {
		n = e.gate(n)
	}
	if n > 0 {
		e.raft++
		run := core.Apply{RaftIndex: e.raft, Term: 1}
		for _, c := range e.calls[:n] {
			if c.Feed {
				out.Acked = append(out.Acked, core.Ack{Call: c, First: e.user + 1})
				run.Items = append(run.Items, core.Item{First: e.user + 1, Count: c.Count, Payload: c.Payload})
			} else {
				run.Items = append(run.Items, core.Item{First: e.user + 1, Count: c.Count, Payload: c.Payload, Call: c})
			}
			e.user += core.Index(c.Count)
		}
		e.calls = append([]*core.Call(nil), e.calls[n:]...)
		out.Apply = append(out.Apply, run)
	}
	for _, r := range e.reads {
		out.Reads = append(out.Reads, core.ReadReady{Read: r, OK: true, RaftIndex: e.raft})
	}
	e.reads = nil
}

// sumMachine counts commands and returns the running total as the result. It checks that Apply is never called
// concurrently.
type sumMachine struct {
	t    testing.TB
	busy sync.Mutex

	hook func(item core.Item) // if set, called before each item

	at    core.Item
	sum   uint64
	log   []uint64 // sender and number of each item with a 16-byte payload
	reset int
}

func (m *sumMachine) Apply(items []core.Item, _ uint64) (waited time.Duration) {
	if !m.busy.TryLock() {
		m.t.Error("the state machine is called concurrently")
		return 0
	}
	defer m.busy.Unlock()
	for _, it := range items {
		m.at = it
		if m.hook != nil {
			m.hook(it)
		}
		if len(it.Payload) == 16 {
			m.log = append(m.log, binary.BigEndian.Uint64(it.Payload), binary.BigEndian.Uint64(it.Payload[8:]))
		}
		m.sum += uint64(it.Count)
		if it.Call != nil {
			*it.Call.Host.(*Call).Results.(*uint64) = m.sum
		}
	}
	return 0
}

func (m *sumMachine) LocatePanic(failure error, _ []core.Item) core.Index {
	failure.(*testPanic).at = m.at.First
	return m.at.First
}

// testPanic is the error for a panic in a state machine.
type testPanic struct {
	value any
	at    core.Index
}

func (p *testPanic) Error() string { return fmt.Sprint("panic: ", p.value) }

func panicked(value any, _ []byte) error { return &testPanic{value: value} }

func (m *sumMachine) Reset()   { m.sum, m.log = 0, nil; m.reset++ }
func (m *sumMachine) Publish() {}

func (*sumMachine) SetHistory(*wire.Ancestry) {}

// newTestGroup returns a group that uses the given engine, in a service without a node.
func newTestGroup(t testing.TB, e *fakeEngine, m *sumMachine, cfg GroupConfig) *Group {
	t.Helper()
	e.t, m.t = t, t
	return openTestGroup(t, e, m, cfg, nil)
}

func openTestGroup(t testing.TB, e *fakeEngine, m StateMachine, cfg GroupConfig, saved *transfer.Saved) *Group {
	t.Helper()
	svc := &Service{
		node:               new(node.Node),
		log:                slog.New(slog.DiscardHandler),
		metrics:            testMetrics(t, nil, "test"),
		start:              time.Now().Add(-time.Second),
		monotonic:          monotime.New(time.Second),
		groups:             make(map[id.ID]*membership),
		peers:              func() int { return 1 },
		secretMismatchNote: func() string { return "" },
		obstacles:          func(*loop) core.Survey { return core.Survey{} },
		closing:            true, // there is no mesh from which a failed group could be withdrawn
	}
	cfg.ID = id.Of("group")
	cfg.PanicError, cfg.ErrorAttrs = panicked, func(error) []any { return nil }
	if cfg.MaxCalls == 0 {
		cfg.MaxCalls = 1024
	}
	if cfg.MaxBytes == 0 {
		cfg.MaxBytes = 1 << 20
	}
	if cfg.Engine.Patience == 0 {
		cfg.Engine.Patience = 10 * time.Second
	}
	log, err := logstore.Memory().Open(cfg.ID, nil)
	if err != nil {
		t.Fatal(err)
	}
	g := newGroup(svc, cfg, e, m, log.Images(), saved)
	t.Cleanup(func() {
		g.stop(context.Background())
		svc.workers.close(true)
	})
	return g
}

func newTestCall(payload string) *Call {
	c := NewCall()
	c.Results = new(uint64)
	c.Count = 1
	c.Payload = []byte(payload)
	return c
}
