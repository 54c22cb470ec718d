package groups_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/testnet"
)

// slowCallCounter is a callCounter with a slow Apply.
type slowCallCounter struct {
	callCounter
	delay time.Duration
}

func (*slowCallCounter) Signature() id.ID { return (*callCounter)(nil).Signature() }

func (s *slowCallCounter) Apply(c groups.ApplyContext, b []byte) int {
	time.Sleep(s.delay)
	return s.callCounter.Apply(c, b)
}

// Two of three durable members restart and replay their logs slowly. They form a quorum and keep their logs, although
// neither reaches the entry that added it to the group for a long time.
func TestSlowReplayKeepsLog(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		net := testnet.Simulated(t, 0)
		for range 3 {
			net.Add(mosaik.WithStorage(newFakeDisk()))
		}
		net.DiscoverAll(t.Context())
		key := groups.RandomKey()
		var delay time.Duration
		start := func(i int) *groups.Group[[]byte, struct{}, int] {
			g, err := groups.Join(net.Node(i), key, func() *slowCallCounter { return &slowCallCounter{delay: delay} })
			if err != nil {
				t.Fatal(err)
			}
			return g
		}
		const commands = 60 // more bytes than one apply batch holds
		first := start(0)
		within(t, time.Minute, "online", first.When().Online)
		for range commands {
			must(t, time.Minute, "execute", func(ctx context.Context) (groups.Result[int], error) {
				return first.Execute(ctx, make([]byte, 100_000))
			})
		}
		start(1)
		start(2)
		net.WaitFor("all vote", func() bool { return first.Status().Voters == 3 })
		time.Sleep(5 * time.Second)
		for i := range 3 {
			net.Kill(i)
		}
		delay = 500 * time.Millisecond
		for i := 1; i < 3; i++ {
			net.Restart(i)
		}
		g := start(1)
		start(2)
		within(t, 5*time.Minute, "online again", g.When().Online)
		res := must(t, time.Minute, "strong read", func(ctx context.Context) (groups.Result[int], error) {
			return g.Query(ctx, struct{}{}, groups.Strong)
		})
		equal(t, "commands", res.Value, commands)
	})
}

// crashedDisk is a fakeDisk that loses the commit index of the last entry, as a store does in a crash.
type crashedDisk struct{ *fakeDisk }

func (d crashedDisk) Open(group id.ID, notify func(uint64, error)) (logstore.Log, error) {
	l, err := d.fakeDisk.Open(group, notify)
	if err != nil || len(l.Record()) == 0 {
		return l, err
	}
	state, _, _ := l.InitialState()
	last, _ := l.LastIndex()
	_, _, err = l.Submit(logstore.Batch{State: &raftpb.HardState{Term: state.Term, Vote: state.Vote, Commit: new(last - 1)}})
	return l, err
}

// The first weak query after a restart sees what the member had applied, as far as the member can know that it is committed.
func TestWeakQueryAfterRestart(t *testing.T) {
	t.Parallel()
	const commands, applyTime = 5, 3 * time.Second
	for name, c := range map[string]struct {
		members, restarted int
		crash              bool
		want               int
		maxWait            time.Duration // beyond the time in Apply
	}{
		"without a quorum":           {3, 1, false, commands, 0},
		"crash of the only voter":    {1, 1, true, commands, 200 * time.Millisecond},
		"crash with a quorum":        {3, 3, true, commands, 4 * time.Second},
		"crash and loss of a quorum": {3, 1, true, commands - 1, 4200 * time.Millisecond},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newRestartedGroup(t, c.members, commands, c.crash)
				var g *groups.Group[[]byte, struct{}, int]
				for i := range c.restarted {
					r.Restart(i)
					g = r.join(i, applyTime)
				}
				start := time.Now()
				res, err := g.Query(t.Context(), struct{}{}, groups.Weak)
				if waited := time.Since(start) - time.Duration(c.want)*applyTime; err != nil || res.Value != c.want || waited > c.maxWait {
					t.Errorf("got %d commands and the error %v after %v, want %d within %v", res.Value, err, waited, c.want, c.maxWait)
				}
			})
		})
	}
}

// A query that waits for the replay ends with its context, and with the group.
func TestWeakQueryStopsWaitingForReplay(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newRestartedGroup(t, 3, 1, true)
		r.Restart(0)
		g := r.join(0, 0)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := g.Query(ctx, struct{}{}, groups.Weak)
		wantError(t, err, context.DeadlineExceeded)
		time.AfterFunc(time.Second, func() { r.Kill(0) })
		_, err = g.Query(t.Context(), struct{}{}, groups.Weak)
		wantError(t, err, groups.ErrClosed)
	})
}

// restartedGroup is a durable group whose nodes were killed.
type restartedGroup struct {
	*testnet.Sim
	t   *testing.T
	key groups.Key
}

func newRestartedGroup(t *testing.T, members, commands int, losesCommit bool) *restartedGroup {
	r := &restartedGroup{testnet.Simulated(t, 0), t, groups.RandomKey()}
	for range members {
		var disk logstore.Store = newFakeDisk()
		if losesCommit {
			disk = crashedDisk{newFakeDisk()}
		}
		r.Add(mosaik.WithStorage(disk))
	}
	r.DiscoverAll(t.Context())
	var g *groups.Group[[]byte, struct{}, int]
	for i := range members {
		g = r.join(i, 0)
	}
	r.WaitFor("all vote", func() bool { return g.Status().Voters == members })
	for range commands {
		must(t, time.Minute, "execute", func(ctx context.Context) (groups.Result[int], error) { return g.Execute(ctx, []byte{1}) })
	}
	time.Sleep(time.Second)
	for i := range members {
		r.Kill(i)
	}
	return r
}

func (r *restartedGroup) join(i int, applyTime time.Duration) *groups.Group[[]byte, struct{}, int] {
	g, err := groups.Join(r.Node(i), r.key, func() *slowCallCounter { return &slowCallCounter{delay: applyTime} })
	if err != nil {
		r.t.Fatal(err)
	}
	return g
}
