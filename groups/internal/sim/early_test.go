package sim

import (
	"errors"
	"fmt"
	"testing"
	"testing/cryptotest"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
)

const earlyRTT = 40 * time.Millisecond

// earlySetup describes a group for the tests of early commits. Node 0 leads it.
type earlySetup struct {
	// nodes has a letter per node: e has the option, and d has the defaults.
	nodes  string
	disks  bool
	leases bool
}

func (s earlySetup) start(t *testing.T) *fixture {
	t.Helper()
	cryptotest.SetGlobalRandom(t, 1)
	f := emptyFixture(t, 1)
	f.NoComparisons = true
	if s.leases {
		f.LeaseError = core.MinLeaseError
	}
	f.Tune = func(c *core.Config) {
		kind := s.nodes[c.Self[0]-1]
		c.EarlyCommit = kind == 'e'
	}
	for i := range s.nodes {
		if s.disks {
			f.Disks[i] = f.newDisk()
			f.Disks[i].setSyncTime(time.Millisecond)
		}
		f.Start(i, core.Normal, 1)
		f.within(10*time.Second, "convergence", f.Converged)
		f.Run(2 * time.Second)
	}
	f.Net.Delay = earlyRTT / 2
	f.add(f.nodes[0], time.Second)
	f.Run(time.Second)
	return f
}

// roundTrips returns the duration of do, rounded to whole round trips.
func (f *fixture) roundTrips(do func()) int {
	start := f.Now()
	do()
	return int((f.Now() - start + earlyRTT/4) / earlyRTT)
}

// dropRaft drops all raft messages of a type for some time.
func (f *fixture) dropRaft(typ raftpb.MessageType, d time.Duration) {
	until := f.Now() + d
	f.Filter = func(_, _ *Node, m wire.Message) bool {
		raft, ok := m.(*wire.Raft)
		return !ok || raft.Msg.GetType() != typ || f.Now() > until
	}
}

func TestRoundTripsOfFollowerWrite(t *testing.T) {
	for nodes, want := range map[string]int{"ee": 1, "eee": 1, "eed": 1, "ddd": 2, "ede": 2, "dee": 2, "eeeee": 2} {
		for _, s := range []earlySetup{{nodes: nodes}, {nodes: nodes, disks: true}, {nodes: nodes, leases: true}} {
			f := s.start(t)
			for range 3 {
				if got := f.roundTrips(func() { f.add(f.nodes[1], time.Second) }); got != want {
					t.Errorf("%+v: %d round trips, want %d", s, got, want)
				}
			}
		}
	}
}

func TestMessagesOfLeaderWrite(t *testing.T) {
	for s, want := range map[earlySetup]int{
		{nodes: "ddd"}: 4, {nodes: "eee"}: 4, {nodes: "ddd", disks: true}: 6, {nodes: "eee", disks: true}: 6,
	} {
		f, got := s.start(t), 0
		f.OnSend = func(_ *Node, m wire.Message) {
			if raft, ok := m.(*wire.Raft); !wire.Urgent(m) || ok && raft.Msg.GetType() == raftpb.MsgAppResp {
				got++
			}
		}
		f.add(f.nodes[0], time.Second)
		f.Run(earlyRTT)
		if got != want || len(f.nodes[1].Log) != 2 || len(f.nodes[2].Log) != 2 {
			t.Errorf("%+v: %d messages, want %d; the followers have %v and %v", s, got, want, f.nodes[1].Log, f.nodes[2].Log)
		}
	}
}

// A voter has completed a write, but its acknowledgment is lost, and so is the entry on the way to the other members.
func TestReadCoversEarlyCommit(t *testing.T) {
	for _, s := range []earlySetup{{nodes: "eeed"}, {nodes: "eede", disks: true}, {nodes: "eeee", leases: true}} {
		f := s.start(t)
		for _, reader := range f.nodes {
			f.read(f.nodes[0]) // enables direct rounds
			until := f.Now() + 200*time.Millisecond
			f.Filter = func(_, to *Node, m wire.Message) bool {
				raft, ok := m.(*wire.Raft)
				return !ok || to == f.nodes[1] || f.Now() > until || raft.Msg.GetType() != raftpb.MsgApp && raft.Msg.GetType() != raftpb.MsgAppResp
			}
			want := f.add(f.nodes[1], 2*earlyRTT).Result
			if got := f.read(reader); got != want {
				t.Errorf("%+v: %v read %q after a write with the result %q", s, reader, got, want)
			}
			f.Run(time.Second)
		}
	}
}

func TestOnlineCoversEarlyCommit(t *testing.T) {
	f := earlySetup{nodes: "eeee", disks: true}.start(t)
	f.Crash(f.nodes[3], false)
	f.dropRaft(raftpb.MsgAppResp, time.Second)
	f.add(f.nodes[1], 2*earlyRTT)
	n := f.Start(3, core.Normal, 1)
	f.within(5*time.Second, "the restart", func() bool { return n.Status != nil && n.Status.Online })
	f.Run(time.Millisecond)
	if len(n.Log) != 2 {
		t.Errorf("the member is online with %v", n.Log)
	}
}

// The leader confirms reads while only it has the announced entries. The log of its successor never reaches their index.
func TestReadSurvivesLostAnnouncedEntries(t *testing.T) {
	f := earlySetup{nodes: "eee", disks: true}.start(t)
	f.dropRaft(raftpb.MsgApp, 300*time.Millisecond)
	for i := range 4 {
		f.Submit(f.nodes[0], &Op{ID: 10 + i, Register: "y", Call: fmt.Sprintf("%d:a y 1", 10+i)}, nil)
		f.Run(10 * time.Millisecond)
	}
	read := &Op{Register: "x"}
	f.Read(f.nodes[1], read, nil)
	f.Run(3 * earlyRTT)
	if read.Done {
		t.Fatal("the read has not waited for the announced entries")
	}
	f.Crash(f.nodes[0], false)
	f.within(3*time.Second, "the read", func() bool { return read.OK })
}

// keepWriting makes node 0 write three times per round trip.
func (f *fixture) keepWriting() {
	f.calls++
	f.Submit(f.nodes[0], &Op{ID: f.calls, Register: "y", Call: fmt.Sprintf("%d:a y 1", f.calls)}, nil)
	f.After(earlyRTT/3, f.keepWriting)
}

// A voter loses a whole window of appends, but keeps receiving announcements.
func TestVoterRecoversBesideBusyWriter(t *testing.T) {
	f := earlySetup{nodes: "eee"}.start(t)
	f.keepWriting()
	f.Filter = func(_, to *Node, m wire.Message) bool {
		raft, ok := m.(*wire.Raft)
		return !ok || to != f.nodes[2] || raft.Msg.GetType() != raftpb.MsgApp
	}
	f.Run(1200 * time.Millisecond)
	f.Filter = nil
	f.add(f.nodes[2], time.Second)
}

// A voter returns without its log, and its node is a learner while its previous member still has the vote.
func TestSuccessorOfVoterDoesNotCommit(t *testing.T) {
	f := earlySetup{nodes: "eee"}.start(t)
	f.Filter = func(from, _ *Node, m wire.Message) bool { // delays the removal
		_, hello := m.(*wire.Hello)
		return !hello || from != f.nodes[2]
	}
	f.Crash(f.nodes[1], false)
	n := f.Start(1, core.Normal, 1)
	f.within(3*time.Second, "the learner", func() bool { return n.Status != nil && n.Status.Online })
	f.Block(2, 0)
	before := f.announcements
	f.keepWriting()
	f.Run(10 * earlyRTT)
	if len(n.Log) != 1 || f.announcements == before {
		t.Errorf("the learner has applied %v after %d announcements", n.Log, f.announcements-before)
	}
}

func TestReadsBesideBusyWriter(t *testing.T) {
	for _, nodes := range []string{"ddd", "eee"} {
		f := earlySetup{nodes: nodes}.start(t)
		f.keepWriting()
		for _, reader := range f.nodes {
			f.Run(time.Second)
			if got := f.roundTrips(func() { f.read(reader) }); got != 1 {
				t.Errorf("%s: a read on %v took %d round trips", nodes, reader, got)
			}
			before := f.announcements
			f.read(reader)
			if paused := f.announcements == before; paused != (nodes == "ddd") {
				t.Errorf("%s: %d announcements during a second read on %v", nodes, f.announcements-before, reader)
			}
		}
	}
}

func TestEarlyCommitBugsAreCaught(t *testing.T) {
	injectsBugs(t)
	for name, c := range map[string]struct {
		bugs core.InjectedBugs
		want error // nil means any failed check
	}{
		"a read at the commit index":               {core.InjectedBugs{ReadAtCommit: true}, nil},
		"an announcement before the leader's sync": {core.InjectedBugs{AnnounceUnsynced: true}, errAnnouncedUnsynced},
		"a commit before the follower's sync":      {core.InjectedBugs{CommitUnsynced: true}, errCommittedUnsynced},
		"an announcement during a change":          {core.InjectedBugs{AnnounceChanges: true}, errAnnouncedChange},
	} {
		t.Run(name, func(t *testing.T) {
			for seed := uint64(1); seed <= 400; seed++ {
				cryptotest.SetGlobalRandom(t, seed)
				s := &Scenario{Seed: seed, Bugs: Bugs{Core: c.bugs}, Disks: AllDisks, Length: 20 * time.Second, CheckTimeout: time.Millisecond}
				err := s.Run()
				if err != nil && !errors.Is(err, errQuorumLost) && !errors.Is(err, errUnchecked) && (c.want == nil || errors.Is(err, c.want)) {
					t.Logf("seed %d: %.200v", seed, err)
					return
				}
			}
			t.Error("not detected")
		})
	}
}
