package groups_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/testnet"
)

// wantBootstrapBlocked checks that a member has not bootstrapped a group, and that its status lists all given reasons
// and suggests BootstrapAlone.
func wantBootstrapBlocked(t *testing.T, s groups.Status, reasons ...string) {
	t.Helper()
	wantBootstrapBlockedBy(t, s, append(reasons, "groups.BootstrapAlone()")...)
}

func wantBootstrapBlockedBy(t *testing.T, s groups.Status, reasons ...string) {
	t.Helper()
	if s.Online || s.History != "" {
		t.Errorf("the member bootstrapped a group: %v", s)
	}
	for _, text := range append(reasons, "bootstrap blocked") {
		if !strings.Contains(s.Reason, text) {
			t.Errorf("the reason does not contain %q: %s", text, s.Reason)
		}
	}
}

// A node whose bootstrap peer has never responded may be partitioned from an existing group, so it does not bootstrap
// until the peer responds.
func TestSilentBootstrapPeerBlocksBootstrap(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		net := testnet.Simulated(t, 1)
		first := net.Node(0)
		net.Kill(0)
		var log logBuffer
		net.Add(mosaik.WithBootstrap(first.Addr()), mosaik.WithLogger(log.logger()))
		net.Add(mosaik.WithBootstrap(first.Addr()))
		key := groups.RandomKey()
		g := join(t, net.Node(1), key)
		time.Sleep(time.Hour)
		wantBootstrapBlocked(t, g.Status(), "bootstrap peer "+first.ID().Short()+" has not responded")
		if n := len(log.lines(t, "bootstrap blocked")); n != 1 {
			t.Errorf("%d warnings, want one", n)
		}

		sure := join(t, net.Node(2), groups.RandomKey(), groups.BootstrapAlone())
		within(t, 5*time.Second, "online", sure.When().Online)

		net.Restart(0) // the restarted node discovers the others
		within(t, time.Minute, "online", g.When().Online)
	})
}

// A quorum of the expected members bootstraps the group even though a bootstrap peer is down. A single member does not.
func TestQuorumBootstrapsDespiteSilentPeer(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		net := testnet.Simulated(t, 1)
		down := net.Node(0).Addr()
		net.Kill(0)
		net.Add(mosaik.WithBootstrap(down))
		net.Add(mosaik.WithBootstrap(down, net.Node(1).Addr()))
		key := groups.RandomKey()
		g := join(t, net.Node(1), key, groups.ExpectMembers(3))
		time.Sleep(time.Minute)
		if s := g.Status(); s.Online || !strings.Contains(s.Reason, "2 of 3 expected members") || !strings.Contains(s.Reason, "has not responded") {
			t.Errorf("alone: %v", s)
		}
		join(t, net.Node(2), key, groups.ExpectMembers(3))
		within(t, 20*time.Second, "online", g.When().Online)
	})
}

// An unreachable member may return or may be partitioned, so other nodes do not bootstrap until the catalog has purged
// it.
func TestUnreachableMemberBlocksBootstrap(t *testing.T) {
	simulated(t, 3, func(t *testing.T, net *testnet.Sim) {
		key := groups.RandomKey()
		within(t, 5*time.Second, "online", join(t, net.Node(0), key).When().Online)
		net.WaitFor("the entry", func() bool {
			p, ok := net.Node(1).Discovery().Catalog().Get(net.Node(0).ID())
			return ok && len(p.Groups()) == 1
		})
		lost := net.Node(0).ID()
		net.Kill(0)
		time.Sleep(10 * time.Second)
		g := join(t, net.Node(1), key)
		time.Sleep(time.Minute)
		wantBootstrapBlocked(t, g.Status(), "member node-0 ("+lost.Short()+") cannot be reached", "its peer entry expires at ")
		within(t, 6*time.Minute, "online", g.When().Online)
	})
}

// Members with incompatible commands reject each other. The existing group keeps running, and the other member does not
// bootstrap.
func TestIncompatibleMemberBlocksBootstrap(t *testing.T) {
	simulated(t, 2, func(t *testing.T, net *testnet.Sim) {
		key := groups.RandomKey()
		first := join(t, net.Node(0), key)
		within(t, 5*time.Second, "online", first.When().Online)
		other, err := groups.Join(net.Node(1), key, newStringCounter)
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		wantBootstrapBlocked(t, other.Status(), "no bond to node-0 ("+net.Node(0).ID().Short()+"): ", "all members need the same type of commands")
		if !first.Status().Online {
			t.Errorf("the first: %v", first.Status())
		}
		if err := first.Close(); err != nil {
			t.Log(err)
		}
		within(t, time.Minute, "online", other.When().Online)
	})
}

// The status names each peer that is known only by its address once, by that address.
func TestBlockingPeersAreNamedByAddress(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		net := testnet.Simulated(t, 2)
		silent, stranger := net.Node(0).Addr().Addrs[0], net.Node(1)
		net.Kill(0)
		net.Add(mosaik.WithPeers(silent, stranger.Addr().Addrs[0]), mosaik.WithSecret("another"))
		g := join(t, net.Node(2), groups.RandomKey())
		time.Sleep(time.Minute)
		s := g.Status()
		wantBootstrapBlocked(t, s, "bootstrap peer "+silent+" has not responded",
			"peer "+stranger.Addr().Addrs[0]+" ("+stranger.ID().Short()+") of this network is rejected: another network secret")
		if n := strings.Count(s.Reason, "is rejected"); n != 1 {
			t.Errorf("the peer is named %d times: %s", n, s.Reason)
		}
	})
}
