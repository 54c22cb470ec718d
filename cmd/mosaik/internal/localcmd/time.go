package localcmd

import (
	"errors"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/netflags"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/status"
)

// AdvanceTimeCommand returns "mosaik advance-time".
func AdvanceTimeCommand() *cobra.Command {
	var network netflags.Network
	var yes bool
	cmd := &cobra.Command{
		Use:   "advance-time NETWORK",
		Short: "Advance a group's time that is behind the clocks",
		Long: `Advances the time of each group and collection on this host that reports time-behind, for example
after a long downtime. Run it as the user of the service, on a host with a running member. The
clocks of a quorum of the voters must agree with this host's clock.

All data becomes older by the difference, including data that was written a moment ago. Log items,
entries with a TTL, idempotency records, dead letters and leases that are then too old expire at
once. This cannot be undone: check the clocks, and raise the limits of data that must stay.

Without --yes the command only prints the differences.`,
		RunE: func(cmd *cobra.Command, args []string) error {
			ctx, out := cmd.Context(), cmd.OutOrStdout()
			net, err := openUnlisted(ctx, &network, args[0])
			if err != nil {
				return err
			}
			defer net.Close()
			byGroup, err := localMembers(ctx, net, out)
			if err != nil {
				return err
			}
			if len(byGroup) == 0 {
				return errNoGroups
			}
			var errs []error
			behind := 0
			for _, members := range byGroup {
				member, note, found := findNote(members, status.CodeTimeBehind)
				if !found {
					continue
				}
				behind++
				name := fmt.Sprintf("%s (%s)", member.group.Name, member.group.ID.Short())
				if !yes {
					fmt.Fprintf(out, "%s: %s\n", name, note)
				} else if err := node.Of(net).AdvanceTimeOn(ctx, member.node, member.group.ID); err != nil {
					errs = append(errs, fmt.Errorf("advance the time of %s: %w", name, err))
				} else {
					fmt.Fprintf(out, "advanced the time of %s\n", name)
				}
			}
			if behind == 0 {
				fmt.Fprintln(out, "no group's time is behind this host's clock")
			} else if !yes {
				fmt.Fprintln(out, "nothing was changed; --yes advances the time, and all data becomes older by the difference")
			}
			return errors.Join(errs...)
		},
	}
	network.Add(cmd)
	cmd.Flags().BoolVar(&yes, "yes", false, "advance the time instead of only printing the differences")
	return cmd
}

// findNote returns the first member that has a note with the given code, and the text of that note.
func findNote(members []localMember, code status.Code) (member localMember, text string, found bool) {
	for _, m := range members {
		if i := slices.Index(m.group.NoteCodes, code); i >= 0 && i < len(m.group.Notes) {
			return m, m.group.Notes[i], true
		}
	}
	return localMember{}, "", false
}
