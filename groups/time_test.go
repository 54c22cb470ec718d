package groups_test

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"math"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/testnet"
)

// timeRecorder is a state machine that records the time of each command, and returns all recorded times.
type timeRecorder struct{ times []time.Time }

func newTimeRecorder() *timeRecorder { return new(timeRecorder) }

func (*timeRecorder) Signature() id.ID { return id.Of("groups test timeRecorder") }

func (tr *timeRecorder) Apply(ctx groups.ApplyContext, _ int64) []time.Time {
	tr.times = append(tr.times, ctx.Time)
	return tr.times
}

func (tr *timeRecorder) Query(struct{}) []time.Time { return slices.Clone(tr.times) }

func (tr *timeRecorder) Snapshot() (groups.View, error) {
	data, err := json.Marshal(tr.times)
	return groups.BytesView(data), err
}

func (tr *timeRecorder) Restore(r io.Reader) error { return json.NewDecoder(r).Decode(&tr.times) }

// timeRecorderV2 is timeRecorder with a new signature.
type timeRecorderV2 struct{ timeRecorder }

func (*timeRecorderV2) Signature() id.ID { return id.Of("groups test timeRecorder 2") }

type timeGroup = groups.Group[int64, struct{}, []time.Time]

func joinTimeRecorder(t testing.TB, net *mosaik.Network, key groups.Key, opts ...groups.Option) *timeGroup {
	t.Helper()
	g, err := groups.Join(net, key, newTimeRecorder, opts...)
	if err != nil {
		t.Fatal(err)
	}
	return g
}

// executeTimed executes a command and returns its time.
func executeTimed(t testing.TB, g *timeGroup) time.Time {
	t.Helper()
	res := must(t, time.Minute, "execute", func(ctx context.Context) (groups.Result[[]time.Time], error) { return g.Execute(ctx, 1) })
	at := res.Value[len(res.Value)-1]
	if now := g.Time(); now.Before(at) {
		t.Errorf("the group's time is %v, after a command at %v", now, at)
	}
	return at
}

// wantTimeNear fails the test if got differs from want by more than the message latency.
func wantTimeNear(t testing.TB, what string, got, want time.Time) {
	t.Helper()
	if d := got.Sub(want); d > 50*time.Millisecond || d < -50*time.Millisecond {
		t.Errorf("%s: %v, want %v", what, got, want)
	}
}

// Each command has the time at which it was submitted. That time is the same on all members, across leader changes and
// snapshots. Every member knows the current time while the group is idle, including a member that has just joined.
func TestTime(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		net := testnet.Simulated(t, 3)
		net.DiscoverAll(t.Context())
		key := groups.RandomKey()
		short := groups.WithRetention(groups.Retention{Keep: 1, MaxEntries: 2})
		var gs []*timeGroup
		for i := range 3 {
			g := joinTimeRecorder(t, net.Node(i), key, short)
			if !g.Time().IsZero() {
				t.Errorf("Time is %v before the bootstrap, want zero", g.Time())
			}
			gs = append(gs, g)
		}
		for _, g := range gs {
			within(t, time.Minute, "online", g.When().Online)
		}
		for range 10 {
			for _, g := range gs {
				wantTimeNear(t, "command", executeTimed(t, g), time.Now())
				time.Sleep(700 * time.Millisecond)
			}
		}
		time.Sleep(10 * time.Minute)
		for _, g := range gs {
			wantTimeNear(t, "after a while", g.Time(), time.Now())
		}
		leader := slices.IndexFunc(gs, (*timeGroup).IsLeader)
		net.Close(leader)
		gs = slices.Delete(gs, leader, leader+1)
		wantTimeNear(t, "command under another leader", executeTimed(t, gs[0]), time.Now())

		time.Sleep(10 * time.Minute)
		net.Add()
		net.DiscoverAll(t.Context())
		late := joinTimeRecorder(t, net.Node(3), key, short)
		within(t, time.Minute, "online", late.When().Online)
		wantTimeNear(t, "on a member that has just joined", late.Time(), time.Now())
		wantTimeNear(t, "its command", executeTimed(t, late), time.Now())
		want := must(t, time.Minute, "query", func(ctx context.Context) (groups.Result[[]time.Time], error) {
			return late.Query(ctx, struct{}{}, groups.Strong)
		})
		equal(t, "commands", len(want.Value), 32)
		if !slices.IsSortedFunc(want.Value, time.Time.Compare) {
			t.Errorf("time goes back: %v", want.Value)
		}
		for _, g := range gs {
			got := must(t, time.Minute, "query", func(ctx context.Context) (groups.Result[[]time.Time], error) {
				return g.Query(ctx, struct{}{}, groups.Strong)
			})
			if !slices.EqualFunc(got.Value, want.Value, time.Time.Equal) {
				t.Errorf("one member has %v, and another %v", got.Value, want.Value)
			}
		}
	})
}

// A group that starts from a backup continues from the backup's time if the wall clock is behind it.
func TestTimeOfBackup(t *testing.T) {
	t.Parallel()
	var data bytes.Buffer
	var last time.Time
	synctest.Test(t, func(t *testing.T) {
		g := joinTimeRecorder(t, testnet.Simulated(t, 1).Node(0), groups.RandomKey())
		time.Sleep(10 * time.Minute)
		last = executeTimed(t, g)
		if _, err := g.Backup(t.Context(), &data); err != nil {
			t.Fatal(err)
		}
	})
	synctest.Test(t, func(t *testing.T) { // a new bubble resets the clock
		net, reg := testnet.Simulated(t, 0), prometheus.NewRegistry()
		g := joinTimeRecorder(t, net.Add(mosaik.WithMetrics(reg)), groups.RandomKey(), groups.StartFrom(groups.BackupFrom(
			func(context.Context) (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(data.Bytes())), nil })))
		within(t, time.Minute, "online", g.When().Online)
		if at := executeTimed(t, g); at.Before(last) || at.Sub(last) > time.Minute {
			t.Errorf("the first command is at %v, the last one of the backup at %v", at, last)
		}
		if ahead := metric(t, reg, "mosaik_groups_time_ahead_seconds"); math.Abs(ahead-time.Until(g.Time()).Seconds()) > 0.001 || ahead < 500 {
			t.Errorf("the metric is %v s ahead, but the group is %v ahead", ahead, time.Until(g.Time()))
		}
	})
}

// The group's time continues across a rollout of a new state machine.
func TestTimeOfPredecessor(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		net := testnet.Simulated(t, 1)
		key := groups.RandomKey()
		old := joinTimeRecorder(t, net.Node(0), key)
		wantTimeNear(t, "command", executeTimed(t, old), time.Now())
		time.Sleep(10 * time.Minute)
		next, err := groups.Join(net.Node(0), key, func() *timeRecorderV2 { return new(timeRecorderV2) }, groups.StartFrom(groups.Predecessor(newTimeRecorder)))
		if err != nil {
			t.Fatal(err)
		}
		within(t, time.Minute, "online", next.When().Online)
		wantTimeNear(t, "in the new group", next.Time(), time.Now())
		wantTimeNear(t, "command to the new group", executeTimed(t, next), time.Now())
	})
}
