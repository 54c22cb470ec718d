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
	var yes, dropWrites bool
	var keep string
	cmd := &cobra.Command{
		Use:   "merge NETWORK HISTORY",
		Short: "Merge two conflicting histories of a group or collection",
		Long: `Ends a conflict between two histories of a group, which both have writes. Their ids and the whole
command appear in the log and in "mosaik groups". Run it as the user of the service, on a host with
a running member of either history. The history to keep needs a quorum.

--keep chooses the history to keep. Without it, HISTORY must be the history that this host is not
in, and the command keeps the one that the status recommends. It recommends neither of two unrelated
histories on disk that both have writes.

The merge changes nothing that the kept history has written, unless a program's state machine names
a merge policy. A collection also gets those writes of the other history that do not touch the same
data. Members on disk save a copy of what is dropped, except for locks. If the other history has
writes and saves no copy, the merge needs --drop-writes. A merge cannot be undone.

Without --yes the command only prints what it would merge.`,
		RunE: func(cmd *cobra.Command, args []string) error {
			ctx, out := cmd.Context(), cmd.OutOrStdout()
			history, keep := strings.ToLower(input.Setting(args[1])), strings.ToLower(input.Setting(keep))
			net, err := openUnlisted(ctx, &network, args[0])
			if err != nil {
				return err
			}
			defer net.Close()
			byGroup, err := localMembers(ctx, net, out)
			if err != nil {
				return err
			}
			member, history, err := findConflict(slices.Concat(byGroup...), history, keep)
			if err != nil {
				return err
			}
			what := fmt.Sprintf("the histories %s and %s of %s (%s)", member.group.History, history, member.group.Name, member.group.ID.Short())
			if keep != "" {
				what += ", keeping " + keep
			}
			if !yes {
				if i := slices.Index(member.group.NoteCodes, status.CodeHistoryConflict); i >= 0 && i < len(member.group.Notes) {
					fmt.Fprintln(out, member.group.Notes[i]) // it describes both histories, and names the one that the merge keeps by default
				}
				fmt.Fprintf(out, "nothing was changed; --yes merges %s\n", what)
				return nil
			}
			order := node.MergeOrder{History: history, Keep: keep, DropWrites: dropWrites}
			if err := node.Of(net).MergeOn(ctx, member.node, member.group.ID, order); err != nil {
				return fmt.Errorf("merge %s: %w", what, err)
			}
			fmt.Fprintf(out, "merged %s\n", what)
			return nil
		},
	}
	network.Add(cmd)
	cmd.Flags().StringVar(&keep, "keep", "", "`id` of the history to keep")
	cmd.Flags().BoolVar(&dropWrites, "drop-writes", false, "merge even if writes are dropped without a copy")
	cmd.Flags().BoolVar(&yes, "yes", false, "merge the histories instead of only printing them")
	return cmd
}

// findConflict returns a member that reports the conflict, and the history that this member is not in. keep may be empty.
func findConflict(members []localMember, history, keep string) (_ localMember, other string, err error) {
	var others []string
	for _, m := range members {
		own, conflicts := m.group.History, m.group.Conflicts
		switch {
		case own == "":
			continue // the member has not joined either history
		case slices.Contains(conflicts, history) && (keep == "" || keep == history || keep == own):
			return m, history, nil
		case own == history && slices.Contains(conflicts, keep):
			return m, keep, nil
		case own == history && keep == own && len(conflicts) == 1:
			return m, conflicts[0], nil
		case slices.Contains(conflicts, history):
			err = fmt.Errorf("--keep %s is neither %s nor %s, the two histories of %s", keep, own, history, m.group.Name)
		}
		for _, name := range m.group.Conflicts {
			if text := name + " of " + m.group.Name; !slices.Contains(others, text) {
				others = append(others, text)
			}
		}
	}
	if err != nil {
		return localMember{}, "", err
	}
	if len(others) == 0 {
		return localMember{}, "", errors.New("no node of this user on this host reports a history conflict in that network" + registryHint)
	}
	return localMember{}, "", fmt.Errorf("no node on this host is in conflict with history %q, only with %s", history, strings.Join(others, ", "))
}
