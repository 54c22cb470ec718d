package pebble_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/groups/logstore/pebble"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/testutil/ostest"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/internal/testutil/vtime"
	"github.com/mosaik-go/mosaik/testnet"
)

// journal is a state machine that records its commands in order.
type journal struct{ lines []string }

func newJournal() *journal { return new(journal) }

func (*journal) Signature() id.ID { return id.Of("journal v1") }

func (j *journal) Apply(_ groups.ApplyContext, line string) []string {
	j.lines = append(j.lines, line)
	return nil
}

func (j *journal) Query(struct{}) []string { return slices.Clone(j.lines) }

type journalGroup = groups.Group[string, struct{}, []string]

// fastBootstrap makes a group bootstrap quickly and gives calls a long timeout.
var fastBootstrap = groups.WithConsensus(groups.Consensus{BootstrapDelay: 300 * time.Millisecond, Patience: time.Minute})

// cluster is a set of nodes that are members of one group. Each node has its own store.
type cluster struct {
	t      *testing.T
	net    *testnet.Net
	key    groups.Key
	opts   []groups.Option
	stores []logstore.Store
	dirs   []string
	groups []*journalGroup
}

func newCluster(t *testing.T, n int, opts ...groups.Option) *cluster {
	t.Helper()
	cl := newSeparateNodes(t, n, opts...)
	for i := range n {
		for j := range i {
			cl.connect(i, j)
		}
	}
	for i := range n {
		cl.join(i)
	}
	return cl
}

// newSeparateNodes returns a cluster whose nodes have neither connected nor joined the group.
func newSeparateNodes(t *testing.T, n int, opts ...groups.Option) *cluster {
	t.Helper()
	cl := &cluster{t: t, net: vtime.Net(t, 0), key: groups.RandomKey()}
	// On a busy host, calls are slow, and nodes could discover each other so late that they bootstrap separate
	// histories.
	cl.opts = append([]groups.Option{fastBootstrap, groups.ExpectMembers(max(n, 1))}, opts...)
	for range n {
		dir := t.TempDir()
		s := open(t, dir)
		cl.stores, cl.dirs = append(cl.stores, s), append(cl.dirs, dir)
		t.Cleanup(func() { s.Close() })
		cl.net.Add(mosaik.WithStorage(s))
		cl.groups = append(cl.groups, nil)
	}
	t.Cleanup(func() { // This runs before the stores are closed.
		for _, i := range cl.net.Up() {
			cl.net.Close(i)
		}
	})
	return cl
}

// connect makes node i dial node j.
func (cl *cluster) connect(i, j int) {
	cl.t.Helper()
	ctx, cancel := context.WithTimeout(cl.t.Context(), time.Minute)
	defer cancel()
	// A node may reject dials because of its rate limit.
	cl.net.WaitFor(fmt.Sprintf("nodes %d and %d to connect", i, j), func() bool {
		return cl.net.Node(i).Discovery().Dial(ctx, cl.net.Node(j).Addr()) == nil
	})
}

func (cl *cluster) join(i int) *journalGroup {
	cl.t.Helper()
	g, err := groups.Join(cl.net.Node(i), cl.key, newJournal, cl.opts...)
	if err != nil {
		cl.t.Fatal(err)
	}
	cl.groups[i] = g
	return g
}

func (cl *cluster) restart(i int) *journalGroup {
	cl.t.Helper()
	cl.net.Restart(i)
	return cl.join(i)
}

func (cl *cluster) waitOnline(all ...int) {
	cl.t.Helper()
	ctx, cancel := context.WithTimeout(cl.t.Context(), time.Minute)
	defer cancel()
	for _, i := range all {
		if err := cl.groups[i].When().Online(ctx); err != nil {
			cl.t.Fatalf("node %d: %v\n%s", i, err, cl.groups[i].Status())
		}
	}
}

// waitVoters waits until node i sees n voters.
func (cl *cluster) waitVoters(i, n int) {
	cl.t.Helper()
	cl.net.WaitFor(fmt.Sprintf("%d voters", n), func() bool { return cl.groups[i].Status().Voters == n })
}

func (cl *cluster) write(i int, line string) {
	cl.t.Helper()
	ctx, cancel := context.WithTimeout(cl.t.Context(), time.Minute)
	defer cancel()
	if _, err := cl.groups[i].Execute(ctx, line); err != nil {
		cl.t.Fatalf("write %q: %v\n%s", line, err, cl.groups[i].Status())
	}
}

// checkLines checks the result of a strong read on each of the given nodes.
func (cl *cluster) checkLines(want []string, all ...int) {
	cl.t.Helper()
	ctx, cancel := context.WithTimeout(cl.t.Context(), time.Minute)
	defer cancel()
	for _, i := range all {
		res, err := cl.groups[i].Query(ctx, struct{}{}, groups.Strong)
		if err != nil || !slices.Equal(res.Value, want) {
			cl.t.Fatalf("node %d has %q, %v; want %q", i, res.Value, err, want)
		}
	}
}

// A killed node restarts as the same member and catches up.
func TestKilledNodeRestartsAsSameMember(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		cl := newCluster(t, 3)
		cl.waitOnline(0, 1, 2)
		cl.waitVoters(0, 3)
		cl.write(0, "one")
		for _, m := range cl.groups[0].Members() {
			if !m.Durable {
				t.Errorf("%s is not seen as durable", m.Peer.Short())
			}
		}
		history := cl.groups[0].Status().History
		joins := 0
		events := cl.groups[0].Events(t.Context())
		for i, line := range []string{"two", "three", "four"} {
			cl.net.Kill(i)
			if i == 0 {
				cl.write(1, line)
			} else {
				cl.write(0, line)
			}
			cl.restart(i)
			cl.waitOnline(i)
			cl.checkLines([]string{"one", "two", "three", "four"}[:i+2], 0, 1, 2)
			st := cl.groups[i].Status()
			if st.History != history || len(st.Members) != 3 || st.Voters != 3 {
				t.Errorf("node %d is back in history %s with %d members, %d voters; want %s with 3", i, st.History, len(st.Members), st.Voters, history)
			}
			if i == 0 {
				events = cl.groups[0].Events(t.Context())
			}
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		context.AfterFunc(ctx, func() { cl.groups[0].Close() })
		for ev := range events {
			if ev.Kind == groups.MemberJoined || ev.Kind == groups.MemberLeft || ev.Kind == groups.StateReset {
				joins++
			}
		}
		if joins > 3 { // The restarted node reports each of the three members once.
			t.Errorf("%d membership changes", joins)
		}
	})
}

// All nodes are killed at once. They restart with all acknowledged commands, and none bootstraps a new history.
//
// The test runs on sockets, so that every tier covers durable members on the real transport.
func TestWholeClusterRestarts(t *testing.T) {
	t.Parallel()
	cl := newCluster(t, 3, groups.ExpectMembers(3))
	cl.waitOnline(0, 1, 2)
	cl.waitVoters(0, 3)
	var want []string
	for round := range tier.Pick(1, 3, 3) {
		for k := range 20 {
			want = append(want, fmt.Sprint(round, ".", k))
			cl.write(k%3, want[len(want)-1])
		}
		history := cl.groups[0].Status().History
		for i := range 3 {
			cl.net.Kill(i)
		}
		for i := range 3 {
			cl.restart(i)
		}
		cl.waitOnline(0, 1, 2)
		cl.checkLines(want, 0, 1, 2)
		if now := cl.groups[0].Status().History; now != history {
			t.Fatalf("the history is %s, want %s", now, history)
		}
	}
}

// A single-member group is online immediately after a restart, without waiting for an election timeout.
func TestSingleMemberRestartsQuickly(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		cl := newCluster(t, 1)
		cl.waitOnline(0)
		cl.write(0, "one")
		fastest := time.Hour
		for range 10 { // A busy host can be slow, but not every time.
			cl.net.Kill(0)
			cl.restart(0)
			start := time.Now()
			cl.waitOnline(0)
			fastest = min(fastest, time.Since(start))
			cl.checkLines([]string{"one"}, 0)
			if fastest < time.Second {
				return
			}
		}
		t.Errorf("the fastest restart took %v", fastest)
	})
}

// Close keeps the membership. Leave removes the member and deletes its log from the disk.
func TestCloseKeepsMembershipAndLeaveRemovesIt(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		cl := newCluster(t, 3)
		cl.waitOnline(0, 1, 2)
		cl.waitVoters(0, 3)
		cl.write(0, "one")
		if err := cl.groups[2].Close(); err != nil {
			t.Fatal(err)
		}
		cl.write(0, "two")
		if n := len(cl.groups[0].Members()); n != 3 {
			t.Errorf("%d members after one was closed", n)
		}
		cl.join(2)
		cl.waitOnline(2)
		cl.checkLines([]string{"one", "two"}, 2)

		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		gid := cl.groups[2].ID()
		if err := cl.groups[2].Leave(ctx); err != nil {
			t.Fatal(err)
		}
		cl.net.WaitFor("the member is removed", func() bool { return len(cl.groups[0].Members()) == 2 })
		l, _ := openLog(t, cl.stores[2], gid)
		if v := dumpLog(t, l, 1<<20); v.last != 0 || v.record != "" || v.state != "0 0 0" {
			t.Errorf("left on disk: %v", v)
		}
		closeAll(t, l)
		cl.join(2)
		cl.waitOnline(2)
		cl.checkLines([]string{"one", "two"}, 2)
	})
}

// A leader transfers leadership when it is closed, so no caller waits for an election timeout.
func TestClosedLeaderTransfersLeadership(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		cl := newCluster(t, 3)
		cl.waitOnline(0, 1, 2)
		cl.waitVoters(0, 3)
		fastest := time.Hour
		// A busy host can be slow, but not every time.
		for round := 0; round < tier.Pick(1, 3, 3) || round < 10 && fastest > time.Second; round++ {
			leader := -1
			cl.net.WaitFor("a leader", func() bool {
				leader = slices.IndexFunc(cl.groups, func(g *journalGroup) bool { return g.IsLeader() })
				return leader >= 0
			})
			cl.net.Close(leader)
			start := time.Now()
			cl.write((leader+1)%3, fmt.Sprint("line ", round))
			fastest = min(fastest, time.Since(start))
			cl.restart(leader)
			cl.waitOnline(0, 1, 2)
		}
		if fastest > time.Second {
			t.Errorf("the next command took at least %v", fastest)
		}
	})
}

// A member that was removed while it was down rejoins the group instead of bootstrapping a new history.
func TestRemovedMemberRejoins(t *testing.T) {
	tier.Need(t, tier.CI, "it runs several nodes on disk")
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		// One of three voters would be removed only for a replacement.
		cl := newCluster(t, 5, groups.ExpectMembers(1), groups.WithConsensus(groups.Consensus{
			BootstrapDelay: 300 * time.Millisecond, RemoveAfter: 2 * time.Second, RemoveDurableAfter: 3 * time.Second, Patience: time.Minute,
		}))
		cl.waitOnline(0, 1, 2, 3, 4)
		cl.waitVoters(0, 5)
		cl.write(0, "one")
		cl.net.Kill(2)
		cl.net.WaitFor("the member is removed", func() bool { return len(cl.groups[0].Members()) == 4 })
		cl.restart(2)
		cl.waitOnline(2)
		cl.checkLines([]string{"one"}, 2)
		cl.net.WaitFor("it votes again", func() bool { return cl.groups[0].Status().Voters == 5 })
		cl.net.Close(2)
		if s := inspectOnlyGroup(t, cl.stores[2]).Schema; s != "postcard/1 string" {
			t.Errorf("after rejoining, the schema of the log is %q", s)
		}
	})
}

// An operator can remove a permanently lost node without waiting for the removal timeout. If the node returns with its
// disk, it rejoins as a new member.
func TestRemoveMember(t *testing.T) {
	tier.Need(t, tier.CI, "it runs several nodes on disk")
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		cl := newCluster(t, 3)
		cl.waitOnline(0, 1, 2)
		cl.waitVoters(0, 3)
		cl.write(0, "one")
		gone := cl.net.Node(2).ID()
		cl.net.Kill(2)
		cl.net.WaitFor("the failure to be detected", func() bool { return len(cl.groups[0].Bonds()) == 1 && len(cl.groups[1].Bonds()) == 1 })
		// A leader election can make an attempt fail.
		cl.net.WaitUntil("the removal", func() error { return cl.groups[0].RemoveMember(t.Context(), gone) })
		if n := len(cl.groups[0].Members()); n != 2 {
			t.Errorf("%d members are left", n)
		}
		cl.write(1, "two")
		cl.restart(2)
		cl.waitOnline(2)
		cl.checkLines([]string{"one", "two"}, 2)
		cl.net.WaitFor("it votes again", func() bool { return cl.groups[0].Status().Voters == 3 })
		if l := cl.groups[2].Status().Lineage; len(l) != 0 {
			t.Errorf("unexpected lineage: %v", l)
		}
	})
}

func TestJoinRejectsStoreOfOtherNode(t *testing.T) {
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		s := open(t, t.TempDir())
		t.Cleanup(func() { s.Close() })
		net := vtime.Net(t, 2)
		g, err := groups.Join(net.Node(0), groups.KeyFrom("key"), newJournal, groups.WithStorage(s))
		if err != nil {
			t.Fatal(err)
		}
		defer g.Close()
		if _, err := groups.Join(net.Node(1), groups.KeyFrom("key"), newJournal, groups.WithStorage(s)); !errors.Is(err, logstore.ErrOtherNode) {
			t.Errorf("another node's store: %v", err)
		}
	})
}

// When the disk of a node is full, its group fails and reports the error. The other members continue, and the node
// catches up once it has space.
func TestDiskFullStopsTheGroup(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	t.Parallel()
	if !inSubprocess() {
		runInSubprocess(t) // A failed database hangs, which leaks goroutines.
		return
	}
	mem := vfs.NewMem()
	f := &faults{err: ostest.ErrNoSpace, match: func(op errorfs.Op) bool {
		return op.Kind == errorfs.OpFileWrite && strings.HasSuffix(op.Path, ".log")
	}}
	cl := newCluster(t, 2)
	full := open(t, "store", pebble.WithFS(errorfs.Wrap(mem, f)))
	cl.stores = append(cl.stores, full)
	cl.net.Add(mosaik.WithStorage(full))
	cl.groups = append(cl.groups, nil)
	cl.connect(2, 0)
	cl.connect(2, 1)
	cl.join(2)
	cl.waitOnline(0, 1, 2)
	cl.waitVoters(0, 3)
	cl.write(2, "one")

	f.on.Store(true)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	_, err := cl.groups[2].Execute(ctx, "two")
	cl.net.WaitFor("the group to fail", func() bool { return cl.groups[2].Status().Failed != nil })
	if st := cl.groups[2].Status(); !errors.Is(st.Failed, ostest.ErrNoSpace) || !strings.Contains(st.String(), ostest.ErrNoSpace.Error()) {
		t.Errorf("status: %v", st)
	}
	cl.write(0, "three")
	cl.net.Kill(2)
	cl.write(1, "four") // After this write, the outcome of "two" is final.
	queryCtx, stop := context.WithTimeout(t.Context(), time.Minute)
	defer stop()
	res, queryErr := cl.groups[0].Query(queryCtx, struct{}{}, groups.Strong)
	if queryErr != nil {
		t.Fatal(queryErr)
	}
	want := res.Value
	rest := slices.DeleteFunc(slices.Clone(want), func(line string) bool { return line == "two" })
	switch twos := len(want) - len(rest); {
	case !slices.Equal(rest, []string{"one", "three", "four"}):
		t.Errorf("the others have %q", want)
	case twos != 1 && err == nil, twos != 0 && errors.Is(err, groups.ErrNotApplied), twos > 1:
		t.Errorf("the others have %q, and the call returned: %v", want, err)
	}
	cl.checkLines(want, 1)
	if err := full.Close(); !errors.Is(err, ostest.ErrNoSpace) {
		t.Errorf("close: %v", err)
	}
	f.on.Store(false)
	again := open(t, "store", pebble.WithFS(mem))
	cl.opts = append(cl.opts, groups.WithStorage(again))
	cl.restart(2)
	cl.waitOnline(2)
	cl.checkLines(want, 2)
	if n := len(cl.groups[0].Members()); n != 3 {
		t.Errorf("%d members", n)
	}
}
