package localcmd

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/netflags"
	"github.com/mosaik-go/mosaik/internal/base/input"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/status"
)

// MergeCommand returns "mosaik merge".
func MergeCommand() *cobra.Command {
	var network netflags.Network
	var yes bool
	cmd := &cobra.Command{
		Use:   "merge NETWORK HISTORY",
		Short: "Merge two conflicting histories of a group or collection",
		Long: `Merges the history of a group on this host with the conflicting history HISTORY, whose id appears in
the log and in "mosaik groups". Run it as the user of the service, on a host with a running member.

Histories on disk wait for this command if they appear to belong to different installations.
By default they also wait if the merge would discard one of them, as when old hosts return
after a recovery.

By default the commands of the losing history are applied after the winner's commands. If the
loser's log is compacted, its state is discarded instead, and its members on disk save a copy
first, except for locks.
A merge cannot be undone: run "mosaik backup" in both installations first.

Without --yes the command only prints what it would merge.`,
		RunE: func(cmd *cobra.Command, args []string) error {
			ctx, out, history := cmd.Context(), cmd.OutOrStdout(), strings.ToLower(input.Setting(args[1]))
			net, err := openUnlisted(ctx, &network, args[0])
			if err != nil {
				return err
			}
			defer net.Close()
			byGroup, err := localMembers(ctx, net, out)
			if err != nil {
				return err
			}
			member, err := findConflict(slices.Concat(byGroup...), history)
			if err != nil {
				return err
			}
			what := fmt.Sprintf("the histories %s and %s of %s (%s)", member.group.History, history, member.group.Name, member.group.ID.Short())
			if !yes {
				if i := slices.Index(member.group.NoteCodes, status.CodeHistoryConflict); i >= 0 && i < len(member.group.Notes) {
					fmt.Fprintln(out, member.group.Notes[i]) // it names a history that the merge would discard
				}
				fmt.Fprintf(out, "nothing was changed; --yes merges %s\n", what)
				return nil
			}
			if err := node.Of(net).MergeOn(ctx, member.node, member.group.ID, history); err != nil {
				return fmt.Errorf("merge %s: %w", what, err)
			}
			fmt.Fprintf(out, "merged %s\n", what)
			return nil
		},
	}
	network.Add(cmd)
	cmd.Flags().BoolVar(&yes, "yes", false, "merge the histories instead of only printing them")
	return cmd
}

// findConflict returns a member that reports a conflict with the given history.
func findConflict(members []localMember, history string) (localMember, error) {
	var others []string
	for _, m := range members {
		if m.group.History == "" {
			continue // the member has not joined either history
		}
		if slices.Contains(m.group.Conflicts, history) {
			return m, nil
		}
		for _, name := range m.group.Conflicts {
			if text := name + " of " + m.group.Name; !slices.Contains(others, text) {
				others = append(others, text)
			}
		}
	}
	if len(others) == 0 {
		return localMember{}, errors.New("no node of this user on this host reports a history conflict in that network" + registryHint)
	}
	return localMember{}, fmt.Errorf("no node on this host is in conflict with history %q, only with %s", history, strings.Join(others, ", "))
}
