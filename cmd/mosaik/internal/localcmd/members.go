package localcmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/netflags"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/rendezvous/local"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/status"
)

// registryHint ends the errors for a node that was not found.
const registryHint = "; if the node has a private temporary directory, as in a sandboxed systemd service, set $" + local.Env +
	" to the same directory for the node and this command"

var errNoGroups = errors.New("no node of this user on this host has a group in that network" + registryHint)

// openUnlisted opens a node that can query other nodes but does not appear in their catalogs.
func openUnlisted(ctx context.Context, flags *netflags.Network, network string) (*mosaik.Network, error) {
	opts, err := flags.Options()
	if err != nil {
		return nil, err
	}
	opts = append(opts, mosaik.WithLogger(slog.New(slog.DiscardHandler)), func(c *node.Config) error {
		c.Unlisted = true
		return nil
	})
	return mosaik.New(ctx, network, opts...)
}

// localMember is a group member on this host.
type localMember struct {
	node  mosaik.PeerID
	group status.Group
}

// localMembers queries this user's nodes on this host and returns their members, one slice per group, in the order in
// which the nodes report the groups. It prints a line to out for each node that does not respond.
func localMembers(ctx context.Context, net *mosaik.Network, out io.Writer) (byGroup [][]localMember, err error) {
	nodes, err := node.Of(net).LocalNodes(ctx, net.StatusOf)
	return membersByGroup(nodes, out), err
}

func membersByGroup(nodes []node.LocalNode, out io.Writer) (byGroup [][]localMember) {
	position := make(map[id.ID]int)
	for _, n := range nodes {
		if n.Err != nil {
			fmt.Fprintln(out, n.Err)
		}
		for _, g := range n.Groups {
			i, known := position[g.ID]
			if !known {
				i = len(byGroup)
				position[g.ID], byGroup = i, append(byGroup, nil)
			}
			byGroup[i] = append(byGroup[i], localMember{n.ID, g})
		}
	}
	return byGroup
}
