package localcmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/inspect"
	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/netflags"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/backoff"
	"github.com/mosaik-go/mosaik/internal/base/input"
	"github.com/mosaik-go/mosaik/internal/bridge/collectionadmin"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/status"
)

const (
	peerTimeout = 10 * time.Second // limits the wait for the nodes that --peer names
	openTimeout = time.Minute      // limits the wait for a node to open its stored run-time collections
	connectTime = 3 * time.Second  // allows the members of a collection that has just been opened to connect
)

// RecoverCommand returns "mosaik recover".
func RecoverCommand() *cobra.Command {
	var network netflags.Network
	var yes, all bool
	cmd := &cobra.Command{
		Use:   "recover NETWORK [GROUP...]",
		Short: "Continue a running group or collection without its lost voters",
		Long: `Continues a group that has permanently lost its quorum, from the most complete log of its reachable
members. Run it as the user of the service, on one host with a running member that has the data. A
reader or an observer is enough, and "mosaik status" names such a host. If that node does not use
the registry, give its address in --peer.

GROUP is the name of a group or collection, or a prefix of its id. --all selects every group on this
host that has no quorum, including mosaik.meta, which run-time collections need.

Commands that only the missing voters have are lost, unless those voters return. In that case, what
the recovered history has acknowledged stays, and their commands go through the merge policy. If
they have kept their quorum and continued to serve, as in a partition, their history wins instead.
It can also win if either side has a leader of v0.11 or earlier.

If no member with the data is left, the command ends the wait of a new member that has no lost hosts
among its configured peers, and the group starts empty. --all never starts a group empty.

Without --yes the command only prints its plan. It never changes a group that has a quorum, so it is
safe to repeat it after an error.`,
		RunE: func(cmd *cobra.Command, args []string) error {
			names := args[1:]
			switch {
			case all && len(names) > 0:
				return errors.New("give either GROUP or --all")
			case !all && len(names) == 0:
				return fmt.Errorf("GROUP is missing; --all selects every group that has no quorum\nusage: %s", cmd.UseLine())
			}
			net, err := openUnlisted(cmd.Context(), &network, args[0])
			if err != nil {
				return err
			}
			defer net.Close()
			r := &recovery{net: net, out: cmd.OutOrStdout(), apply: yes, askSeeds: cmd.Flags().Changed("peer")}
			if all {
				return r.recoverAll(cmd.Context())
			}
			return r.recoverNamed(cmd.Context(), names)
		},
	}
	network.Add(cmd)
	cmd.Flags().BoolVar(&all, "all", false, "select every group on this host that has no quorum")
	cmd.Flags().BoolVar(&yes, "yes", false, "recover the groups instead of only printing the plans")
	return cmd
}

// recovery is one run of "mosaik recover".
type recovery struct {
	net      *mosaik.Network
	out      io.Writer
	apply    bool // execute the plans
	askSeeds bool // --peer may name a node on this host that is not in the registry
}

// recoverNamed recovers the named groups. It changes nothing unless each name identifies one group.
func (r *recovery) recoverNamed(ctx context.Context, names []string) error {
	survivors, err := r.survivors(ctx, func(found []localMember) bool {
		_, _, err := selectSurvivors(found, names)
		return err == nil
	})
	if err != nil {
		return err
	}
	members, unknown, err := selectSurvivors(survivors, names)
	if unknown != "" {
		return r.explainNotFound(ctx, func(g *status.Group) bool {
			return hasName(g, unknown) || strings.HasPrefix(g.ID.String(), unknown)
		}, err)
	}
	errs := []error{err}
	for _, m := range members {
		errs = append(errs, r.recoverGroup(ctx, m))
	}
	return errors.Join(errs...)
}

// recoverAll recovers every group that has no quorum, and continues after a group has failed.
func (r *recovery) recoverAll(ctx context.Context) error {
	var errs []error
	seen := make(map[id.ID]bool)
	pending := func(m localMember) bool { return lacksQuorum(&m.group) && !seen[m.group.ID] }
	for {
		survivors, err := r.survivors(ctx, func(found []localMember) bool { return slices.ContainsFunc(found, pending) })
		switch {
		case err != nil || len(seen) > 0 && len(survivors) == 0:
			return errors.Join(append(errs, err)...)
		case len(survivors) == 0:
			return r.explainNotFound(ctx, lacksQuorum, errNoGroups)
		}
		var opening []mosaik.PeerID
		for _, m := range survivors {
			if !pending(m) {
				continue
			}
			seen[m.group.ID] = true
			if m.group.History == "" { // The request could start the group empty, which an operator must ask for by name.
				errs = append(errs, fmt.Errorf(`recover %s: this host has none of its data; "mosaik status" shows what to do`, m.group.Label()))
				continue
			}
			// A restarted node opens its run-time collections only after this map has a quorum again.
			blocksOthers := m.group.Collection.Name == collectionadmin.MetastoreName && r.awaitsDefinitions(ctx, m.node)
			err := r.recoverGroup(ctx, m)
			if blocksOthers && err == nil {
				opening = append(opening, m.node)
			}
			errs = append(errs, err)
		}
		switch {
		case len(seen) == 0:
			fmt.Fprintln(r.out, "all groups on this host have a quorum; there is nothing to recover")
		case len(opening) > 0 && !r.apply:
			fmt.Fprintln(r.out, "the run-time collections in the store are not open yet; --yes recovers them after "+collectionadmin.MetastoreName)
		case len(opening) > 0:
			errs = append(errs, r.awaitCollections(ctx, opening))
			continue
		}
		return errors.Join(errs...)
	}
}

// lacksQuorum reports whether a group may need a recovery. Only the plan of a member can confirm that.
func lacksQuorum(g *status.Group) bool { return !g.Online && !g.Replaced }

// awaitsDefinitions reports whether a node has stored run-time collections that it has not opened yet.
func (r *recovery) awaitsDefinitions(ctx context.Context, peer mosaik.PeerID) bool {
	st, err := r.net.StatusOf(ctx, peer)
	return err == nil && slices.Contains(st.NoteCodes, status.CodeDefinitionsOffline)
}

// awaitCollections waits until the nodes have opened their stored run-time collections.
func (r *recovery) awaitCollections(ctx context.Context, nodes []mosaik.PeerID) error {
	ctx, cancel := context.WithTimeoutCause(ctx, openTimeout, errors.New("the run-time collections are not open yet; repeat the command"))
	defer cancel()
	for opened := false; !opened; {
		opened = !slices.ContainsFunc(nodes, func(p mosaik.PeerID) bool { return r.awaitsDefinitions(ctx, p) })
		// The last wait matters too: a plan omits the logs of survivors that are not connected yet.
		if !backoff.Sleep(ctx, connectTime) {
			return context.Cause(ctx)
		}
	}
	return nil
}

// recoverGroup prints the plan of a member, which also executes it if r.apply is set.
func (r *recovery) recoverGroup(ctx context.Context, m localMember) error {
	name := fmt.Sprintf("%s (%s)", m.group.Name, m.group.ID.Short())
	plan, err := node.Of(r.net).RecoverOn(ctx, m.node, m.group.ID, r.apply)
	switch {
	case err != nil:
		return fmt.Errorf("recover %s: %w", name, err)
	case plan == "":
		fmt.Fprintf(r.out, "%s has a quorum; there is nothing to recover\n", name)
	case r.apply:
		fmt.Fprintf(r.out, "%s\nrecovered %s\n", plan, name)
	default:
		fmt.Fprintf(r.out, "%s\nnothing was changed; --yes recovers %s\n", plan, name)
	}
	return nil
}

// survivors returns the member that would recover each group on this host. It asks the nodes that --peer names only if the
// members in the registry are not sufficient.
func (r *recovery) survivors(ctx context.Context, sufficient func([]localMember) bool) ([]localMember, error) {
	choose := func(byGroup [][]localMember, err error) (best []localMember, _ error) {
		for _, members := range byGroup {
			best = append(best, bestSurvivor(members))
		}
		return best, err
	}
	registered, err := choose(localMembers(ctx, r.net, r.out))
	if err != nil || !r.askSeeds || sufficient(registered) {
		return registered, err
	}
	seeds, err := choose(seedMembers(ctx, r.net, r.out))
	if len(registered) > 0 && !sufficient(seeds) { // The error must be about a group that the registry lacks.
		return registered, err
	}
	return seeds, err
}

// seedMembers is like localMembers for the bootstrap peers of net. It omits the peers that they lead to, because a request
// reveals the proof of this user's authority to its receiver.
func seedMembers(ctx context.Context, net *mosaik.Network, out io.Writer) ([][]localMember, error) {
	if err := inspect.Settle(ctx, net, peerTimeout, false); err != nil {
		return nil, inspect.NotFound(net, peerTimeout)
	}
	var nodes []node.LocalNode
	for _, c := range net.Discovery().Status().Contacts {
		if c.Origin == "bootstrap" && c.Known {
			st, err := net.StatusOf(ctx, c.Addr.ID)
			nodes = append(nodes, node.LocalNode{ID: c.Addr.ID, Groups: st.Groups, Err: err})
		}
	}
	return membersByGroup(nodes, out), nil
}

// selectSurvivors returns the survivor of each named group. A name must identify one group. If a name matches none, it is
// returned as unknown, together with the error.
func selectSurvivors(survivors []localMember, names []string) (selected []localMember, unknown string, err error) {
	var byGroup [][]localMember
	for _, m := range survivors {
		byGroup = append(byGroup, []localMember{m})
	}
	for i := 0; i < len(names); i++ {
		found, err := selectMembers(byGroup, names[i:i+1])
		if err != nil && i+1 < len(names) {
			// The status shows a collection as "map visits", which a shell splits unless it is quoted.
			if joined, joinErr := selectMembers(byGroup, []string{names[i] + " " + names[i+1]}); joinErr == nil {
				found, err = joined, nil
				i++
			}
		}
		if err != nil {
			return nil, input.Text(names[i]), err
		}
		if len(found) > 1 {
			var ids []string
			for _, m := range found {
				ids = append(ids, m.group.ID.Short())
			}
			return nil, "", fmt.Errorf("%q matches several groups; give one of the ids %s", names[i], strings.Join(ids, ", "))
		}
		selected = append(selected, found[0])
	}
	return selected, "", nil
}

// bestSurvivor chooses among the members of one group. It prefers a history that is online on none of them, and it chooses a
// new member, which would start empty, only if no member has data.
func bestSurvivor(members []localMember) localMember {
	online := make(map[string]bool)
	for _, m := range members {
		online[m.group.History] = online[m.group.History] || m.group.Online
	}
	rank := func(g status.Group) int {
		return slices.Index([]bool{
			g.History != "" && g.Failed == "" && !online[g.History],
			g.Online,
			g.History != "",
			g.Code == status.CodeBootstrapBlocked,
			true,
		}, true)
	}
	return slices.MinFunc(members, func(a, b localMember) int { return rank(a.group) - rank(b.group) })
}
