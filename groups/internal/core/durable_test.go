package core

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/id"
)

// slowLog is a log whose writes become durable only when the test calls Persisted.
type slowLog struct {
	logstore.Log
	seq  uint64
	fail error
}

func newSlowLog(t *testing.T) *slowLog {
	t.Helper()
	mem, err := logstore.Memory().Open(id.Of("log"), nil)
	if err != nil {
		t.Fatal(err)
	}
	return &slowLog{Log: mem}
}

func (l *slowLog) Submit(b logstore.Batch) (uint64, bool, error) {
	if l.fail != nil {
		return 0, false, l.fail
	}
	if _, _, err := l.Log.Submit(b); err != nil {
		return 0, false, err
	}
	l.seq++
	return l.seq, len(b.Entries) == 0 && b.Begin == nil && b.Record == nil && b.State == nil, nil
}

func durableConfig(nonce uint64) Config {
	return Config{
		Group: id.Of("group"), Self: id.PeerID{1}, BootNonce: nonce, Seed: nonce, Durable: true,
		Tick: 100 * time.Millisecond, Heartbeat: 500 * time.Millisecond, ElectionTimeout: 2 * time.Second,
		BootstrapDelay: time.Second, VolatileRemoval: 10 * time.Second, DurableRemoval: time.Minute, Patience: 10 * time.Second,
		MaxVoters: 5, MaxInflight: 4, MaxEntryBytes: 1 << 20, MaxPendingCalls: 100, MaxPendingBytes: 1 << 20, MaxUncommitted: 1 << 20,
	}
}

// runFor ticks r between the two times and returns the applied commands.
func runFor(r *Replica, from, to time.Duration) (applied []string) {
	var out Output
	for now := from; now <= to; now += 100 * time.Millisecond {
		r.Tick(now)
		r.Flush(now, &out)
		for _, a := range out.Apply {
			for _, it := range a.Items {
				applied = append(applied, string(it.Payload))
			}
			r.Applied(now, a.RaftIndex)
		}
	}
	return applied
}

// A batch has no effect until it is durable: a vote does not elect a leader, and an entry is not committed.
//
// defects: 7
func TestNoEffectBeforeDurable(t *testing.T) {
	t.Parallel()
	l := newSlowLog(t)
	r, err := New(durableConfig(1), l)
	if err != nil {
		t.Fatal(err)
	}
	runFor(r, 0, 10*time.Second)
	if r.historyID.IsZero() || r.isLeader() {
		t.Fatalf("history = %x, leader = %v; want a history but no leader before the vote is durable", r.historyID, r.isLeader())
	}
	for range 3 {
		r.Persisted(10*time.Second, l.seq, nil)
		runFor(r, 10*time.Second, 10*time.Second)
	}
	if !r.isLeader() || !r.online() {
		t.Fatal("not the leader after its vote became durable")
	}
	r.Submit(11*time.Second, &Call{Count: 1, Payload: []byte("x")})
	if applied := runFor(r, 11*time.Second, 15*time.Second); len(applied) > 0 {
		t.Fatalf("applied %q before it was durable", applied)
	}
	r.Persisted(15*time.Second, l.seq-1, nil)
	if applied := runFor(r, 15*time.Second, 15*time.Second); len(applied) > 0 {
		t.Fatalf("applied %q when only the previous batch was durable", applied)
	}
	r.Persisted(15*time.Second, l.seq, nil)
	if applied := runFor(r, 15*time.Second, 15*time.Second); !slices.Equal(applied, []string{"x"}) {
		t.Fatalf("applied %q", applied)
	}
}

// A log failure stops the engine, whether it is reported synchronously or later.
func TestLogFailureStopsEngine(t *testing.T) {
	t.Parallel()
	broken := errors.New("broken")
	for _, late := range []bool{false, true} {
		l := newSlowLog(t)
		r, err := New(durableConfig(1), l)
		if err != nil {
			t.Fatal(err)
		}
		c := &Call{Count: 1, Payload: []byte("x")}
		r.Submit(0, c)
		if !late {
			l.fail = broken
		}
		runFor(r, 0, 3*time.Second)
		if late {
			r.Persisted(3*time.Second, 0, broken)
		}
		var out Output
		r.Flush(4*time.Second, &out)
		if !errors.Is(r.fatal, broken) {
			t.Errorf("late %v: %v", late, r.fatal)
		}
		r.Persisted(5*time.Second, l.seq, nil)
		r.Tick(5 * time.Second)
		r.Flush(5*time.Second, &out)
		if len(out.Send)+len(out.Apply) > 0 {
			t.Errorf("late %v: the engine is still producing output", late)
		}
	}
}

// A restarted member keeps its ID, its term and its commands.
//
// defects: 9
func TestResume(t *testing.T) {
	t.Parallel()
	l := newSlowLog(t)
	r, err := New(durableConfig(1), l)
	if err != nil {
		t.Fatal(err)
	}
	safe := func(now time.Duration) (applied []string) {
		for range 5 {
			r.Persisted(now, l.seq, nil)
			applied = append(applied, runFor(r, now, now)...)
		}
		return applied
	}
	runFor(r, 0, 5*time.Second)
	safe(5 * time.Second)
	for _, x := range []string{"a", "b", "c"} {
		r.Submit(5*time.Second, &Call{Count: 1, Payload: []byte(x)})
	}
	runFor(r, 5*time.Second, 5*time.Second)
	if applied := safe(5 * time.Second); !slices.Equal(applied, []string{"a", "b", "c"}) {
		t.Fatalf("applied %q", applied)
	}
	self, historyID, term := r.self, r.historyID, r.term

	if r, err = New(durableConfig(2), l); err != nil {
		t.Fatal(err)
	}
	if r.self != self || r.historyID != historyID || r.cfg.BootNonce != 1 || r.term != term {
		t.Errorf("resumed as %x in %x, term %d, nonce %d", r.self, r.historyID, r.term, r.cfg.BootNonce)
	}
	c := &Call{Count: 1, Payload: []byte("d")}
	r.Submit(0, c)
	applied := runFor(r, 0, 0)
	applied = append(applied, safe(0)...)
	if !slices.Equal(applied, []string{"a", "b", "c", "d"}) || r.userIndex != 4 {
		t.Errorf("applied %q, index %d", applied, r.userIndex)
	}
	if r.term != term+1 {
		t.Errorf("term %d after %d", r.term, term)
	}
}

// A durable member that restarts before the leader notices its absence comes back online, even if the group is idle.
func TestResumeInAnIdleGroup(t *testing.T) {
	t.Parallel()
	c := newCluster()
	c.configure = func(cfg *Config) { cfg.Durable, cfg.DurableRemoval = true, time.Minute }
	c.formGroup("a", "b", "c")
	c.advance(10 * time.Second)
	f := c.followers()[0]
	c.crash(f, true)
	cfg := testConfig(f.peer, 99)
	c.configure(&cfg)
	n := &testNode{name: f.name, peer: f.peer, cluster: c}
	var err error
	if n.eng, err = New(cfg, f.eng.log); err != nil {
		t.Fatal(err)
	}
	c.nodes = append(c.nodes, n)
	n.eng.Tick(c.now)
	n.flush()
	for _, o := range c.nodes {
		if o != n && !o.dead {
			c.bond(o, n)
		}
	}
	if !c.runUntil(10*time.Second, func() bool { return n.status != nil && n.status.Online }) {
		t.Errorf("not online: %+v", n.status)
	}
}

// A member whose log has lost acknowledged entries gives up its vote instead of continuing or waiting for the leader.
func TestMemberWithLostEntriesRejoins(t *testing.T) {
	t.Parallel()
	l := newSlowLog(t)
	r, err := New(durableConfig(1), l)
	if err != nil {
		t.Fatal(err)
	}
	runFor(r, 0, 3*time.Second)
	if r, err = New(durableConfig(2), l); err != nil {
		t.Fatal(err)
	}
	leader, member := id.PeerID{2}, uint64(1<<40)
	r.PeerUp(0, leader, "")
	r.Receive(0, leader, &wire.Hello{Seq: 1, HistoryID: r.historyID, Nonce: 7, Member: member})
	last, err := l.LastIndex()
	if err != nil {
		t.Fatal(err)
	}
	heartbeat := func(term, commit uint64) {
		r.Receive(0, leader, &wire.Raft{HistoryID: r.historyID, Msg: &raftpb.Message{
			Type: raftpb.MsgHeartbeat.Enum(), From: &member, To: &r.self, Term: &term, Commit: &commit,
		}})
	}
	term := r.term
	heartbeat(term-1, last+1) // from a former leader
	heartbeat(term+1, last)
	runFor(r, 0, 0)
	if r.fatal != nil || r.term <= term {
		t.Fatalf("a heartbeat in term %d: term %d, %v", term+1, r.term, r.fatal)
	}
	heartbeat(r.term, last+1)
	var out Output
	r.Flush(0, &out)
	if out.Fatal != nil || r.inHistory() || !slices.ContainsFunc(out.Events, func(e Event) bool { return e.Kind == EventOldCopy }) {
		t.Errorf("after losing acknowledged entries: Fatal = %v, in a history: %v, events %+v", out.Fatal, r.inHistory(), out.Events)
	}
}

// New rejects a log that no engine could have written.
func TestResumeRejectsCorruptLog(t *testing.T) {
	t.Parallel()
	written := func() *slowLog {
		l := newSlowLog(t)
		r, err := New(durableConfig(1), l)
		if err != nil {
			t.Fatal(err)
		}
		runFor(r, 0, 3*time.Second)
		if len(l.Record()) <= recordHeaderSize {
			t.Fatalf("record of %d bytes", len(l.Record()))
		}
		return l
	}
	commit, zero := uint64(100), uint64(0)
	for name, corruption := range map[string]logstore.Batch{
		"a short record":             {Record: []byte{recordVersion, 0}},
		"a record without a member":  {Record: append(append(slices.Clone(written().Record()[:2]), make([]byte, 8)...), written().Record()[10:]...)},
		"a truncated record":         {Record: written().Record()[:recordHeaderSize+5]},
		"commit index past the log":  {State: &raftpb.HardState{Term: &commit, Commit: &commit}},
		"term below the log's term":  {State: &raftpb.HardState{Term: &zero, Commit: new(uint64(firstIndex))}},
		"a record without a history": {Begin: new(raftpb.SnapshotMetadata), State: new(raftpb.HardState)},
	} {
		l := written()
		if _, _, err := l.Submit(corruption); err != nil {
			t.Fatal(err)
		}
		if _, err := New(durableConfig(2), l); !errors.Is(err, logstore.ErrCorrupt) {
			t.Errorf("%s: %v", name, err)
		}
	}
	l := written()
	l.Submit(logstore.Batch{Record: append([]byte{recordVersion + 1}, l.Record()[1:]...)})
	if _, err := New(durableConfig(2), l); err == nil || errors.Is(err, logstore.ErrCorrupt) {
		t.Errorf("another version: %v", err)
	}
}

// A removed durable member does not bootstrap a new history, even after a restart, unless BootstrapAlone is set.
func TestRemovedDurableMemberNeverBootstraps(t *testing.T) {
	t.Parallel()
	l := newSlowLog(t)
	r, err := New(durableConfig(1), l)
	if err != nil {
		t.Fatal(err)
	}
	runFor(r, 0, 3*time.Second)
	r.guard(r.rejoin)
	for range 2 {
		runFor(r, 3*time.Second, time.Hour/60)
		if !r.historyID.IsZero() {
			t.Fatal("bootstrapped a second history")
		}
		if r, err = New(durableConfig(2), l); err != nil {
			t.Fatal(err)
		}
	}
	cfg := durableConfig(3)
	cfg.BootstrapAlone = true
	if r, err = New(cfg, l); err != nil {
		t.Fatal(err)
	}
	runFor(r, 0, 3*time.Second)
	if r.historyID.IsZero() {
		t.Error("BootstrapAlone is ignored")
	}
}

// If the committed entries of a member and its leader differ, one of the logs was replaced with an old copy. The member
// reports that and serves no strong reads.
func TestLogMismatchIsReported(t *testing.T) {
	t.Parallel()
	l := newSlowLog(t)
	r, err := New(durableConfig(1), l)
	if err != nil {
		t.Fatal(err)
	}
	runFor(r, 0, 3*time.Second)
	if r, err = New(durableConfig(2), l); err != nil {
		t.Fatal(err)
	}
	leader, member := id.PeerID{2}, uint64(1<<40)
	r.PeerUp(0, leader, "")
	r.Receive(0, leader, &wire.Hello{Seq: 1, HistoryID: r.historyID, Nonce: 7, Member: member})
	last := r.commitIndex
	have, err := l.Term(last)
	if err != nil || last < firstIndex {
		t.Fatalf("%d is committed, %v", last, err)
	}
	send := func(logTerm uint64) *Status {
		term := r.term + 1
		r.Receive(0, leader, &wire.Raft{HistoryID: r.historyID, Msg: &raftpb.Message{
			Type: raftpb.MsgApp.Enum(), From: &member, To: &r.self, Term: &term, Index: &last, LogTerm: &logTerm, Commit: &last,
		}})
		runFor(r, 0, 0)
		return r.reporter.status
	}
	send(have)
	if s := send(have + 1); s.Online || !strings.Contains(s.Reason, "conflicts with the leader") {
		t.Errorf("the committed logs differ, but online = %v, reason = %q", s.Online, s.Reason)
	}
	if r.fatal != nil {
		t.Errorf("the member has failed: %v", r.fatal)
	}
	if s := send(have); strings.Contains(s.Reason, "conflicts with") {
		t.Errorf("the new leader's log matches, but reason = %q", s.Reason)
	}
}

// A fork commits the survivor's whole log, but applies it only once the fork is durable.
func TestForkAppliesOnlyWhenDurable(t *testing.T) {
	t.Parallel()
	l := newSlowLog(t)
	r, err := New(durableConfig(1), l)
	if err != nil {
		t.Fatal(err)
	}
	runFor(r, 0, 10*time.Second)
	for range 3 {
		r.Persisted(10*time.Second, l.seq, nil)
		runFor(r, 10*time.Second, 10*time.Second)
	}
	r.Submit(11*time.Second, &Call{Count: 1, Payload: []byte("x")})
	runFor(r, 11*time.Second, 12*time.Second)
	r.forker.fork(wire.Availability, 1, false)
	if applied := runFor(r, 12*time.Second, 20*time.Second); len(applied) > 0 {
		t.Fatalf("applied %q before it was durable", applied)
	}
	var applied []string
	for range 3 {
		r.Persisted(20*time.Second, l.seq, nil)
		applied = append(applied, runFor(r, 20*time.Second, 20*time.Second)...)
	}
	if !slices.Equal(applied, []string{"x"}) || !r.online() {
		t.Fatalf("applied %q, online %v", applied, r.online())
	}
}
