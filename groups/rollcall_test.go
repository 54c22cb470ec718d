package groups_test

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/transport/simnet"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/status"
	"github.com/mosaik-go/mosaik/testnet"
)

// lan is a simulated network of hosts with reach LAN, which know each other only from their lists of peers.
type lan struct {
	*testnet.Sim
	t   *testing.T
	key groups.Key
}

func onLAN(t *testing.T, test func(l lan)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) { test(lan{testnet.Simulated(t, 0), t, groups.RandomKey()}) })
}

func lanAddress(host int) string { return fmt.Sprint("/memory/", 100+host) }

// peersOf lists the given hosts as peers.
func peersOf(hosts ...int) mosaik.Option {
	var addrs []string
	for _, host := range hosts {
		addrs = append(addrs, lanAddress(host))
	}
	return mosaik.WithPeers(addrs...)
}

func (l lan) boot(host int, opts ...mosaik.Option) *mosaik.Network {
	return l.Add(append(opts, mosaik.WithReach(mosaik.LAN), mosaik.WithoutMDNS(), mosaik.WithListen(lanAddress(host)))...)
}

// bootListed starts n hosts with the complete list of peers, and lets them connect.
func (l lan) bootListed(n int) {
	hosts := []int{0, 1, 2}[:n]
	for _, host := range hosts {
		l.boot(host, peersOf(hosts...))
	}
	time.Sleep(10 * time.Second)
}

func (l lan) join(net *mosaik.Network, opts ...groups.Option) *counterGroup {
	return join(l.t, net, l.key, opts...)
}

// wantOneHistory waits until the members are online, and checks that none of them has been in another history.
func (l lan) wantOneHistory(within time.Duration, members ...*counterGroup) {
	l.t.Helper()
	time.Sleep(within)
	for i, g := range members {
		if s := g.Status(); !s.Online || s.History != members[0].Status().History || len(g.Divergences()) > 0 {
			l.t.Errorf("member %d: %v", i, s)
		}
	}
}

// wantWaiting checks that a member has no history, and that its reason has the given texts.
func (l lan) wantWaiting(g *counterGroup, code status.Code, texts ...string) {
	l.t.Helper()
	all := l.Node(l.IndexOf(g.Status().Self)).Status().Groups
	s := all[slices.IndexFunc(all, func(s status.Group) bool { return s.ID == g.ID() })]
	if s.History != "" || s.Code != code || slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(s.Reason, text) }) {
		l.t.Errorf("got history %q, code %s and reason %q; want no history, code %s and %q", s.History, s.Code, s.Reason, code, texts)
	}
}

func TestMemberWithoutNumberOrListOnlyJoins(t *testing.T) {
	for why, peers := range map[string][]int{
		"no list of peers":           nil,
		"has only one host":          {0},
		"does not include this node": {1, 2},
	} {
		t.Run(why, func(t *testing.T) {
			onLAN(t, func(l lan) {
				net := l.boot(0, peersOf(peers...))
				server := l.boot(1, peersOf(0), mosaik.WithMembers(1))
				l.boot(2)
				g := l.join(net)
				_, err := g.Execute(l.t.Context(), 1)
				wantError(l.t, err, groups.ErrOffline)
				if err == nil || !strings.Contains(err.Error(), "MOSAIK_MEMBERS") || !strings.Contains(err.Error(), "list all hosts") {
					l.t.Errorf("the error does not name both remedies: %v", err)
				}
				l.wantWaiting(g, status.CodeMembersUnknown, why)
				observer := l.join(l.Node(2), groups.WithPreference(groups.Observer))
				l.DiscoverAll(l.t.Context())
				time.Sleep(time.Second)
				l.wantWaiting(observer, status.CodeMembersUnknown, "only join: node-0", "MOSAIK_MEMBERS")
				observer.Close()
				within(l.t, 4*time.Second, "BootstrapAlone", join(l.t, net, groups.RandomKey(), groups.BootstrapAlone()).When().Online)
				within(l.t, 4*time.Second, "ExpectMembers", join(l.t, net, groups.RandomKey(), groups.ExpectMembers(1)).When().Online)

				l.wantOneHistory(5*time.Second, g, l.join(server))
				l.WaitFor("the member's own preference", func() bool {
					return !slices.ContainsFunc(g.Members(), func(m groups.Member) bool { return m.Preference != groups.Normal })
				})
			})
		})
	}
}

// Otherwise one server and a worker would be a quorum, and so would the two other servers.
func TestMemberThatOnlyJoinsHasNoVoteInBootstrap(t *testing.T) {
	onLAN(t, func(l lan) {
		first := l.join(l.boot(0, mosaik.WithMembers(3)))
		worker := l.join(l.boot(1, peersOf(0)))
		time.Sleep(time.Minute)
		l.wantWaiting(first, status.CodeTooFewMembers, "2 of 3 expected members to connect, 1 so far")
		l.wantWaiting(worker, status.CodeTooFewMembers, "1 so far", "MOSAIK_MEMBERS")
		l.wantOneHistory(10*time.Second, first, worker, l.join(l.boot(2, peersOf(0), mosaik.WithMembers(3))))
		equal(l.t, "expected members", worker.Policy().ExpectMembers, 3)

		own := join(l.t, l.Node(0), groups.RandomKey(), groups.ExpectMembers(1))
		within(l.t, 4*time.Second, "a group with its own number", own.When().Online)
	})
}

func TestListedHostsStartInAnyOrder(t *testing.T) {
	for _, gap := range []time.Duration{0, 3 * time.Second, time.Minute} {
		t.Run(gap.String(), func(t *testing.T) {
			onLAN(t, func(l lan) {
				var members []*counterGroup
				for host := range 3 {
					time.Sleep(gap)
					if host == 2 && gap == time.Minute {
						l.wantWaiting(members[0], status.CodeBootstrapBlocked, lanAddress(2)+" has not responded")
					}
					members = append(members, l.join(l.boot(host, peersOf(0, 1, 2))))
				}
				l.wantOneHistory(8*time.Second, members...)
			})
		})
	}
}

// Two hosts open a group at the same moment, and a partition separates them before or during the bootstrap.
func TestPartitionDuringListedBootstrap(t *testing.T) {
	for _, after := range []time.Duration{0, time.Second, 2900 * time.Millisecond} {
		t.Run(after.String(), func(t *testing.T) {
			onLAN(t, func(l lan) {
				l.bootListed(2)
				a, b := l.join(l.Node(0)), l.join(l.Node(1))
				time.Sleep(after)
				l.Partition([]int{0})
				time.Sleep(6 * time.Minute) // the catalogs purge the other host
				l.wantWaiting(a, status.CodeBootstrapBlocked, lanAddress(1)+" has not responded")
				l.wantWaiting(b, status.CodeBootstrapBlocked, lanAddress(0)+" has not responded")
				l.Heal()
				l.wantOneHistory(30*time.Second, a, b)
			})
		})
	}
}

// The other host has responded, but bootstraps the group in a partition before this member's bootstrap is due.
func TestLateBootstrapRepeatsRollCall(t *testing.T) {
	onLAN(t, func(l lan) {
		l.bootListed(2)
		late := l.join(l.Node(0), groups.WithConsensus(groups.Consensus{BootstrapDelay: time.Minute}))
		time.Sleep(30 * time.Second)
		l.Partition([]int{0})
		alone := l.join(l.Node(1), groups.BootstrapAlone())
		time.Sleep(2 * time.Minute)
		l.wantWaiting(late, status.CodeBootstrapBlocked, lanAddress(1)+" has not responded")
		l.Heal()
		l.wantOneHistory(30*time.Second, late, alone)
	})
}

// An observer needs no roll call until it becomes a voter.
func TestPromotedObserverNeedsRollCall(t *testing.T) {
	onLAN(t, func(l lan) {
		l.bootListed(2)
		g := l.join(l.Node(0), groups.WithPreference(groups.Observer))
		time.Sleep(10 * time.Second)
		l.Partition([]int{0})
		equal(l.t, "error", g.SetPreference(groups.Normal), nil)
		time.Sleep(time.Minute)
		l.wantWaiting(g, status.CodeBootstrapBlocked, lanAddress(1)+" has not responded")
		l.Heal()
		l.wantOneHistory(30*time.Second, g)
	})
}

// listingDisk is a fakeDisk that lists its groups.
type listingDisk struct{ *fakeDisk }

func (d listingDisk) Groups() ([]id.ID, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Collect(maps.Keys(d.logs)), nil
}

func TestListedPeerReportsStoredGroup(t *testing.T) {
	onLAN(t, func(l lan) {
		first := l.join(l.boot(0, mosaik.WithMembers(1), mosaik.WithStorage(listingDisk{newFakeDisk()})))
		l.wantOneHistory(5*time.Second, first)
		execute(l.t, first, 7)
		l.Close(0)
		l.Restart(0)
		empty := l.join(l.boot(1, peersOf(0, 1)))
		time.Sleep(time.Minute)
		l.wantWaiting(empty, status.CodeBootstrapBlocked, l.Node(0).ID().Short()+") has the group", "only in its store")
		l.wantOneHistory(10*time.Second, empty, l.join(l.Node(0)))
		equal(l.t, "sum", query(l.t, empty, groups.Strong).Value, 7)
	})
}

// A name counts as an entry of the list if it leads to one host, which may be the member's own.
func TestNamesInListOfPeers(t *testing.T) {
	onLAN(t, func(l lan) {
		fabric := simnet.New(simnet.Options{})
		withDNS := func(c *node.Config) error {
			c.NewHost = fabric.NewHost
			return nil
		}
		fabric.SetName("host0", lanAddress(0))
		fabric.SetName("host1", lanAddress(1))
		fabric.SetName("pool", lanAddress(0), lanAddress(1))
		named := l.boot(0, withDNS, mosaik.WithPeers("host0,host1"))
		pooled := l.boot(1, withDNS, mosaik.WithPeers("pool,host1"))
		g := l.join(pooled)
		time.Sleep(time.Minute)
		l.wantWaiting(g, status.CodeMembersUnknown, "pool is a name for several hosts")
		l.wantOneHistory(5*time.Second, g, l.join(named))
	})
}
