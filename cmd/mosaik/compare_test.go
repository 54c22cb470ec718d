package main

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/groups/logstore/pebble"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// skewedCounter adds skew to each command.
type skewedCounter struct {
	snapshotCounter
	skew int64
}

func (c *skewedCounter) Apply(ctx groups.ApplyContext, n int64) int64 {
	return c.snapshotCounter.Apply(ctx, n+c.skew)
}

// The command finds a diverged member, and the steps of docs/operate/divergence.md repair it.
func TestCompareAndRepair(t *testing.T) {
	tier.Need(t, tier.CI, "it restarts a durable node in real time")
	t.Parallel()
	const network = "compare"
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	dirs := []string{t.TempDir(), t.TempDir(), t.TempDir()}
	start := func(i int, skew int64) (g *groups.Group[int64, struct{}, int64], stop func()) {
		store, err := pebble.Open(dirs[i] + "/store")
		check(err)
		net, err := mosaik.New(t.Context(), network, mosaik.WithReach(mosaik.Host), mosaik.WithName(fmt.Sprint("host", i)),
			mosaik.WithStorage(store), mosaik.WithKeyFile(dirs[i]+"/node.key"), mosaik.WithLogger(slog.New(slog.DiscardHandler)))
		check(err)
		stop = func() {
			net.Close()
			store.Close()
		}
		t.Cleanup(stop)
		g, err = groups.Join(net, groups.KeyFrom("stock"), func() *skewedCounter { return &skewedCounter{skew: skew} },
			groups.WithName("stock"), groups.ExpectMembers(3), groups.WithConsensus(groups.Consensus{Patience: time.Minute}),
			groups.WithRetention(groups.Retention{Keep: 2, MaxEntries: 10}))
		check(err)
		return g, stop
	}
	// compare repeats the command until it prints want, because members may still be joining.
	compare := func(want string, args ...string) error {
		t.Helper()
		for deadline := time.Now().Add(time.Minute); ; time.Sleep(50 * time.Millisecond) {
			text, err := run(t, append([]string{"compare", network, "--reach", "host"}, args...)...)
			if strings.Contains(fmt.Sprint(text, err), want) {
				return err
			}
			if time.Now().After(deadline) {
				t.Fatalf("got %q and %v, want %q", text, err, want)
			}
		}
	}
	good, _ := start(0, 0)
	start(1, 0)
	_, stopBad := start(2, 1)
	check(compare("equal on 3 members"))
	const commands = 30
	for range commands {
		_, err := good.Execute(t.Context(), 1)
		check(err)
	}
	if compare("): state diverged: the state after 30 commands differs from the majority on host2", "stock") == nil || compare(`has the group "stok"`, "stok") == nil {
		t.Error("the command has succeeded")
	}

	stopBad()
	if compare("1 of 3 members could not be compared") == nil {
		t.Error("the command has succeeded without a member")
	}
	_, err := run(t, "store", "delete", dirs[2]+"/store", "stock", "--yes")
	check(err)
	repaired, _ := start(2, 0)
	sum, err := repaired.Query(t.Context(), struct{}{}, groups.Strong)
	if err != nil || sum.Value != commands {
		t.Errorf("the repaired member has %d, %v", sum.Value, err)
	}
	check(compare("equal on 3 members", " stock "))
}

func TestCompareSkipsLostVoter(t *testing.T) {
	tier.Need(t, tier.CI, "it waits for a removal timeout in real time")
	t.Parallel()
	const network = "compare lost"
	var last *mosaik.Network
	var member *groups.Group[int64, struct{}, int64]
	for i := range 3 {
		store, err := pebble.Open(t.TempDir())
		if err != nil {
			t.Fatal(err)
		}
		defer store.Close()
		last, err = mosaik.New(t.Context(), network, mosaik.WithReach(mosaik.Host), mosaik.WithName(fmt.Sprint("host", i)),
			mosaik.WithStorage(store), mosaik.WithKeyFile(t.TempDir()+"/node.key"), mosaik.WithLogger(slog.New(slog.DiscardHandler)))
		if err != nil {
			t.Fatal(err)
		}
		defer last.Close()
		member, err = groups.Join(last, groups.KeyFrom("stock"), func() *skewedCounter { return new(skewedCounter) }, groups.ExpectMembers(3),
			groups.WithConsensus(groups.Consensus{RemoveAfter: 5 * time.Second, RemoveDurableAfter: 5 * time.Second}))
		if err != nil {
			t.Fatal(err)
		}
	}
	var text string
	var err error
	await := func(done func() bool) {
		t.Helper()
		for deadline := time.Now().Add(time.Minute); !done(); time.Sleep(200 * time.Millisecond) {
			if time.Now().After(deadline) {
				t.Fatalf("timed out with %q and %v", text, err)
			}
		}
	}
	await(func() bool { return member.Status().Voters == 3 })
	last.Close()
	await(func() bool {
		text, err = run(t, "compare", network, "--reach", "host")
		return err == nil && strings.Contains(text, "equal on 2 members; skipped 1 lost member: host2")
	})
}
