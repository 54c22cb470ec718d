package groups_test

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/net/transport"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/status"
	"github.com/mosaik-go/mosaik/testnet"
)

// A node does not bootstrap a group while it meets a release that it cannot talk to, because that peer may have the group.
func TestIncompatibleReleaseBlocksBootstrap(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		net := testnet.Simulated(t, 1)
		net.Add(mosaik.WithBootstrap(net.Node(0).Addr()), func(c *node.Config) error {
			newHost := c.NewHost
			c.NewHost = func(cfg transport.Config) (transport.Host, error) {
				cfg.Versions = transport.Versions{Min: 1, Max: transport.SupportedVersions.Min - 1}
				return newHost(cfg)
			}
			return nil
		})
		g, err := groups.Join(net.Node(0), groups.RandomKey(), newCounter, groups.ExpectMembers(1))
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(5 * time.Minute)
		wantBootstrapBlocked(t, g.Status(), "the peer runs a release before v0.")
		wantBootstrapBlocked(t, g.Status(), "stop all nodes")
		if s := net.Node(0).Status(); !slices.Contains(s.NoteCodes, status.CodeVersionMismatch) {
			t.Errorf("the node's notes are %q", s.Notes)
		}
		net.Kill(1)
		within(t, 5*time.Minute, "online", g.When().Online)
	})
}
