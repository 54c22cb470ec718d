package groups_test

import (
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/testutil/tickettest"
	"github.com/mosaik-go/mosaik/testnet"
)

// With CreatedWith, the group id is derived from the first key and validators, regardless of the current settings.
func TestCreatedWithKeepsTheID(t *testing.T) {
	simulated(t, 1, func(t *testing.T, net *testnet.Sim) {
		idOf := func(key groups.Key, opts ...groups.Option) id.ID {
			t.Helper()
			g, err := groups.Join(net.Node(0), key, newCounter, opts...)
			if err != nil {
				t.Fatal(err)
			}
			defer g.Close()
			return g.ID()
		}
		first, second := groups.RandomKey(), groups.RandomKey()
		a, b := groups.RequireTicket(tickettest.New("a")), groups.RequireTicket(tickettest.New("b"))
		want, created := idOf(first, a), groups.CreatedWith(first, a, groups.ExpectMembers(3))
		equal(t, "with another key", idOf(second, a, created), want)
		equal(t, "with another validator", idOf(first, created, b), want)
		equal(t, "without validators", idOf(second.Changing(groups.RandomKey()), created), want)
		equal(t, "nested", idOf(second, groups.CreatedWith(second, b, created)), want)
		equal(t, "with a first validator", idOf(first, a, groups.CreatedWith(first)), idOf(first))
		if _, err := groups.Join(net.Node(0), first, newCounter, groups.CreatedWith(groups.Key{})); err == nil {
			t.Error("the zero key was accepted")
		}
	})
}

// A member warns if it starts empty while a peer has a group of the same name, unless a node is in both groups.
func TestSameNameWarning(t *testing.T) {
	simulated(t, 1, func(t *testing.T, net *testnet.Sim) {
		var log logBuffer
		node := net.Add(mosaik.WithLogger(log.logger()))
		net.DiscoverAll(t.Context())
		join := func(n *mosaik.Network, key groups.Key, opts ...groups.Option) *counterGroup {
			t.Helper()
			g, err := groups.Join(n, key, newCounter, opts...)
			if err != nil {
				t.Fatal(err)
			}
			return g
		}
		check := func(what string, g *counterGroup, noted bool, warnings int) {
			t.Helper()
			within(t, time.Minute, "online", g.When().Online)
			if note := g.Status().Note; strings.Contains(note, "CreatedWith") != noted || log.count("WARN", "starts empty") != warnings {
				t.Errorf("%s: note %q and %d warnings, want %d", what, note, log.count("WARN", "starts empty"), warnings)
			}
		}
		shared, orders := groups.RandomKey(), groups.WithName("orders")
		join(net.Node(0), shared, orders)
		other, both := join(node, groups.RandomKey(), orders), join(node, shared, orders)
		check("in both groups", other, false, 0)
		both.Close()
		check("named", join(node, groups.RandomKey(), orders), true, 1)

		// Unrelated groups can share the default name, so it does not block the bootstrap and is logged only once.
		join(net.Node(0), groups.RandomKey())
		check("default name", join(node, groups.RandomKey().Changing(groups.RandomKey())), false, 2)
		check("default name again", join(node, groups.RandomKey()), false, 2)

		changing := groups.RandomKey().Changing(groups.RandomKey())
		held := join(node, changing, orders)
		time.Sleep(10 * time.Second)
		wantBootstrapBlocked(t, held.Status(), "the secret is being changed", "CreatedWith")
		held.Close()
		within(t, time.Minute, "online", join(node, changing, orders, groups.BootstrapAlone()).When().Online)
	})
}

// A second Join cannot change the secret of a running member, and logs a warning.
func TestSecondJoinWithAnotherSecret(t *testing.T) {
	simulated(t, 0, func(t *testing.T, net *testnet.Sim) {
		var log logBuffer
		node, old := net.Add(mosaik.WithLogger(log.logger())), groups.RandomKey()
		for _, key := range []groups.Key{old, old, old.Changed(groups.RandomKey())} {
			if _, err := groups.Join(node, key, newCounter); err != nil {
				t.Fatal(err)
			}
		}
		net.WaitFor("the warning", func() bool { return log.count("keeps the settings of the first Join", "secret") == 1 })
	})
}
