package groups_test

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/streams"
	"github.com/mosaik-go/mosaik/testnet"
)

// A short-lived program with a different network secret, such as "mosaik status", delays the bootstrap by only a few
// seconds.
func TestShortLivedPeerWithOtherSecret(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		net, key := testnet.Simulated(t, 0), groups.RandomKey()
		net.Add(mosaik.WithSecret("aaa"))
		net.Add(mosaik.WithSecret("bbb"), mosaik.WithBootstrap(net.Node(0).Addr()))
		time.Sleep(time.Second)
		net.Kill(1)
		g, err := groups.Join(net.Node(0), key, newCounter)
		if err != nil {
			t.Fatal(err)
		}
		within(t, 20*time.Second, "online", g.When().Online)
	})
}

// Nodes with the same network name and different secrets do not bootstrap, because the other node may have the group.
// Both log the reason once, and show it in the status of groups and streams while the other node runs.
func TestOtherSecretIsReported(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		net := testnet.Simulated(t, 0)
		var logs [2]logBuffer
		net.Add(mosaik.WithSecret("aaa"), mosaik.WithLogger(logs[0].logger()))
		net.Add(mosaik.WithSecret("bbb"), mosaik.WithLogger(logs[1].logger()), mosaik.WithBootstrap(net.Node(0).Addr()))
		var gs [2]*counterGroup
		var feeds [2]*streams.Consumer[int]
		for i := range gs {
			var err error
			if gs[i], err = groups.Join(net.Node(i), groups.KeyFrom("secret"), newCounter); err != nil {
				t.Fatal(err)
			}
			if feeds[i], err = streams.Consume[int](net.Node(i)); err != nil {
				t.Fatal(err)
			}
		}
		const note = "1 peer of this network is rejected: another network secret"
		time.Sleep(15 * time.Minute)
		for i, g := range gs {
			wantBootstrapBlocked(t, g.Status(), "peer "+net.Node(1-i).ID().Short()+" of this network is rejected: another network secret")
			if s := feeds[i].Status(); !strings.Contains(s.Note, note) || !strings.Contains(s.String(), note) {
				t.Errorf("stream on node %d: %v", i, s)
			}
			if s := net.Node(i).Discovery().Status(); len(s.Strangers) != 1 || s.Strangers[0].Peer != net.Node(1-i).ID() {
				t.Errorf("discovery on node %d: %v", i, s)
			}
			if n := logs[i].count(`"level":"WARN"`, "it has another network secret", net.Node(1-i).ID().Short()); n < 1 || n > 2 {
				t.Errorf("node %d warned %d times in 15 minutes, want 1 or 2", i, n)
			}
		}
		net.Kill(1)
		time.Sleep(5 * time.Minute)
		if s := gs[0].Status(); s.Note != "" || !s.Online {
			t.Errorf("after the other node stopped: %v", s)
		}
	})
}

// A running group rotates its secret in two rolling restarts. It keeps its state and accepts commands throughout.
// Afterwards the old secret is rejected.
func TestGroupSecretRotation(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	simulated(t, 3, func(t *testing.T, net *testnet.Sim) {
		old, next := groups.KeyFrom("old secret"), groups.KeyFrom("next secret")
		var gs [3]*counterGroup
		join := func(i int, key groups.Key) {
			t.Helper()
			var err error
			if gs[i], err = groups.Join(net.Node(i), key.Derive("label"), newCounter, groups.ExpectMembers(3)); err != nil {
				t.Fatal(err)
			}
		}
		for i := range gs {
			join(i, old)
		}
		for i := range gs {
			within(t, time.Minute, "online", gs[i].When().Online)
		}
		group, count := gs[0].ID(), 0
		for _, key := range []groups.Key{old.Changing(next), old.Changed(next)} {
			for i := range gs {
				net.Close(i)
				ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
				if _, err := gs[(i+1)%3].Execute(ctx, 1); err != nil {
					t.Fatal(err)
				}
				cancel()
				count++
				net.Restart(i)
				join(i, key)
				within(t, 20*time.Second, "online", gs[i].When().Online)
			}
		}
		if got, err := gs[0].Query(t.Context(), struct{}{}, groups.Strong); err != nil || got.Value != int64(count) || gs[0].ID() != group {
			t.Errorf("the state is %v, %v; want %d", got, err, count)
		}
		net.Close(2)
		net.Restart(2)
		join(2, old)
		time.Sleep(time.Minute)
		if st := gs[2].Status(); st.Online || !strings.Contains(st.String(), "key") {
			t.Errorf("with the old secret: %v", st)
		}
	})
}
