package localcmd

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/netflags"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/base/humanize"
	"github.com/mosaik-go/mosaik/internal/base/input"
	"github.com/mosaik-go/mosaik/internal/base/names"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/internal/policy/diagnose"
	"github.com/mosaik-go/mosaik/status"
)

// CompareCommand returns "mosaik compare".
func CompareCommand() *cobra.Command {
	var network netflags.Network
	cmd := &cobra.Command{
		Use:   "compare NETWORK [GROUP...]",
		Short: "Check that all members of a group or collection have the same state",
		Long: `Makes all members of a group hash their states at one index, and prints the members that differ.
Run it as the user of the service, on a host with a running member. It changes nothing.

GROUP is the name of a group or collection, or a prefix of its id. The default is every group that
has a member on this host.

The exit code is 0 only if every member of these groups was compared and found equal, except for
members on disk that have been unreachable for their removal timeout. The output names those. See
docs/operate/divergence.md.`,
		RunE: func(cmd *cobra.Command, args []string) error {
			ctx, out := cmd.Context(), cmd.OutOrStdout()
			net, err := openUnlisted(ctx, &network, args[0])
			if err != nil {
				return err
			}
			defer net.Close()
			var silentNodes strings.Builder
			byGroup, err := localMembers(ctx, net, &silentNodes)
			fmt.Fprint(out, &silentNodes)
			if err != nil {
				return err
			}
			members, err := selectMembers(args[0], byGroup, args[1:])
			if err != nil {
				return err
			}
			failed := 0
			for _, m := range members {
				err := node.Of(net).VerifyOn(ctx, m.node, m.group.ID)
				if ctx.Err() != nil {
					return ctx.Err()
				}
				result := describeSuccess(m.group.Members)
				if err != nil {
					result = describeFailure(err)
					failed++
				}
				fmt.Fprintf(out, "%s (%s): %s\n", m.group.Name, m.group.ID.Short(), result)
			}
			switch {
			case failed > 0:
				return fmt.Errorf("%d of %s diverged or could not be compared; see docs/operate/divergence.md", failed, humanize.Count(len(members), "group"))
			case silentNodes.Len() > 0 && len(args) == 1:
				return errors.New("a node on this host did not list its groups, so some groups may not have been compared")
			default:
				return nil
			}
		},
	}
	network.Add(cmd)
	return cmd
}

// describeSuccess counts the compared members, and names the lost members that the comparison has skipped.
func describeSuccess(members []status.Member) string {
	var lost []string
	for _, m := range members {
		if m.Lost {
			lost = append(lost, names.Label(m.Name, m.ID.Short()))
		}
	}
	text := "equal on " + humanize.Count(len(members)-len(lost), "member")
	if len(lost) > 0 {
		text += fmt.Sprintf("; skipped %s: %s", humanize.Count(len(lost), "lost member"), strings.Join(lost, ", "))
	}
	return text
}

// describeFailure distinguishes a divergence from a comparison without a result. The error of a node arrives as text.
func describeFailure(err error) string {
	if _, report, ok := strings.Cut(err.Error(), groups.ErrStateDiverged.Error()+": "); ok {
		return "state diverged: " + report
	}
	return "not compared, according to " + err.Error()
}

// selectMembers returns one member of each named group, or of all groups if there are no names. It prefers a member that
// is online.
func selectMembers(network string, byGroup [][]localMember, names []string) (selected []localMember, err error) {
	var all []localMember
	for _, members := range byGroup {
		online := slices.IndexFunc(members, func(m localMember) bool { return m.group.Online })
		all = append(all, members[max(online, 0)])
	}
	if len(all) == 0 {
		return nil, errNoGroups
	}
	if len(names) == 0 {
		return all, nil
	}
	for _, name := range names {
		name = input.Text(name)
		var byName, byID []localMember
		for _, m := range all {
			if hasName(&m.group, name) {
				byName = append(byName, m)
			} else if strings.HasPrefix(m.group.ID.String(), name) {
				byID = append(byID, m)
			}
		}
		switch {
		case name == "" || len(byName)+len(byID) == 0:
			return nil, fmt.Errorf("no node of this user on this host has the group %q; %s lists the groups", name, diagnose.Command("groups %s", network))
		case len(byName) > 0:
			selected = append(selected, byName...)
		default:
			selected = append(selected, byID...)
		}
	}
	return selected, nil
}

// hasName reports whether name is the name of a group or of its collection.
func hasName(g *status.Group, name string) bool { return g.Name == name || g.Collection.Name == name }
