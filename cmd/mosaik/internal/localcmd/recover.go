package localcmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/inspect"
	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/netflags"
	"github.com/mosaik-go/mosaik/internal/app/roundtrip"
	"github.com/mosaik-go/mosaik/internal/base/backoff"
	"github.com/mosaik-go/mosaik/internal/base/input"
	"github.com/mosaik-go/mosaik/internal/bridge/collectionadmin"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/internal/policy/diagnose"
	"github.com/mosaik-go/mosaik/status"
)

const (
	peerTimeout = 10 * time.Second // limits the wait for the nodes that --peer names
	openTimeout = time.Minute      // limits the wait for a node to open its stored run-time collections
	connectTime = 3 * time.Second  // allows the members of a collection that has just been opened to connect
	lossTimeout = 8 * time.Second  // allows a node to notice a silent connection, which takes 6 s
	lossPoll    = time.Second / 2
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

Commands that only the missing voters have are lost, unless those voters return. In that case, the
recovered history wins if it has writes. By default those commands are then saved and reported, and
a collection applies the ones that change no newer data. If the old log is compacted, both sides
report a conflict, except for locks, and the old hosts stay offline. To avoid all that, start the
old hosts with empty directories.

The old history wins instead if it had a quorum at the time of the recovery and one of its members
has run since. For other exceptions, see docs/internals/histories.md#merging-two-histories.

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
			r := &recovery{net: net, network: args[0], out: cmd.OutOrStdout(), apply: yes, askSeeds: cmd.Flags().Changed("peer")}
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
	network  string
	out      io.Writer
	apply    bool // execute the plans
	askSeeds bool // --peer may name a node on this host that is not in the registry

	silent  []mosaik.PeerID // the nodes that have not reported their groups
	refused []mosaik.PeerID // the nodes that belong to another host or user
}

// recoverNamed recovers the named groups. It changes nothing unless each name identifies one group.
func (r *recovery) recoverNamed(ctx context.Context, names []string) error {
	survivors, err := r.settledSurvivors(ctx, func(found []localMember) ([]localMember, bool) {
		selected, _, err := r.selectSurvivors(found, names)
		return selected, err == nil
	})
	if err != nil {
		return err
	}
	members, unknown, err := r.selectSurvivors(survivors, names)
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
	offline := func(m localMember) bool { return lacksQuorum(&m.group) }
	selectAll := func(found []localMember) ([]localMember, bool) { return found, slices.ContainsFunc(found, offline) }
	survivors, err := r.settledSurvivors(ctx, selectAll)
	switch {
	case err != nil:
		return err
	case len(survivors) == 0:
		return r.explainNotFound(ctx, lacksQuorum, errNoGroups)
	case slices.ContainsFunc(survivors, offline):
	case len(r.silent) > 0:
		return errors.New("the groups of the nodes that responded have a quorum, but the other nodes could not be checked")
	default:
		fmt.Fprintln(r.out, "all groups on this host have a quorum; there is nothing to recover")
		return nil
	}
	var errs []error
	if i := slices.IndexFunc(survivors, isMetastore); i >= 0 {
		// A restarted node opens its run-time collections only after this map has a quorum again. Until all survivors have
		// done so, a collection that still has a quorum appears to lack one.
		meta := survivors[i]
		blocked := r.awaitsDefinitions(ctx, meta.node)
		err := r.recoverOffline(ctx, meta)
		switch {
		case !blocked || err != nil:
		case !r.apply:
			fmt.Fprintln(r.out, "some nodes have not opened their run-time collections yet; --yes waits for them after "+collectionadmin.MetastoreName)
		default:
			if err = r.awaitCollections(ctx, meta.node); err == nil {
				survivors, err = r.survivors(ctx, func(found []localMember) bool { return slices.ContainsFunc(found, offline) })
			}
		}
		errs = append(errs, err)
		survivors = slices.DeleteFunc(survivors, func(m localMember) bool {
			return m.group.ID == meta.group.ID || blocked && err != nil && m.node == meta.node
		})
	}
	for _, m := range survivors {
		errs = append(errs, r.recoverOffline(ctx, m))
	}
	return errors.Join(errs...)
}

func isMetastore(m localMember) bool { return m.group.Collection.Name == collectionadmin.MetastoreName }

// recoverOffline is like recoverGroup for a group that --all has selected.
func (r *recovery) recoverOffline(ctx context.Context, m localMember) error {
	switch {
	case !lacksQuorum(&m.group):
		return nil
	case m.group.History == "": // The request could start the group empty, which an operator must ask for by name.
		return fmt.Errorf("recover %s: this host has none of its data; %s shows what to do", m.group.Label(), diagnose.Command("status %s", r.network))
	default:
		return r.recoverGroup(ctx, m)
	}
}

// lacksQuorum reports whether a group may need a recovery. Only the plan of a member can confirm that.
func lacksQuorum(g *status.Group) bool { return !g.Online && !g.Replaced }

// survey returns the statuses of the nodes that this command can reach, on any host.
func (r *recovery) survey(ctx context.Context) []status.Node {
	_ = inspect.Settle(ctx, r.net, searchTimeout, false) // Without peers, there are no responses.
	ctx, cancel := roundtrip.WithTimeout(ctx, r.net, searchTimeout)
	defer cancel()
	_, responses := inspect.Ask(ctx, r.net, searchTimeout)
	return responses
}

// awaitsDefinitions reports whether the local node or any reachable node has stored run-time collections that it has not
// opened yet.
func (r *recovery) awaitsDefinitions(ctx context.Context, local mosaik.PeerID) bool {
	waits := func(n status.Node) bool { return slices.Contains(n.NoteCodes, status.CodeDefinitionsOffline) }
	st, err := r.net.StatusOf(ctx, local)
	return err == nil && waits(st) || slices.ContainsFunc(r.survey(ctx), waits)
}

// awaitCollections waits until the local node and all reachable nodes have opened their stored run-time collections.
func (r *recovery) awaitCollections(ctx context.Context, local mosaik.PeerID) error {
	ctx, cancel := context.WithTimeoutCause(ctx, openTimeout,
		fmt.Errorf("some nodes have not opened their run-time collections yet; check %s, and repeat the command or name the groups", diagnose.Command("status %s", r.network)))
	defer cancel()
	for opened := false; !opened; {
		opened = !r.awaitsDefinitions(ctx, local)
		// The last wait matters too: a plan omits the logs of survivors that are not connected yet.
		if !backoff.Sleep(ctx, connectTime) {
			return context.Cause(ctx)
		}
	}
	return nil
}

// recoverGroup prints the plan of a member, which also executes it if r.apply is set.
func (r *recovery) recoverGroup(ctx context.Context, m localMember) error {
	if slices.Contains(r.refused, m.node) { // The first error covers all groups of the node.
		return nil
	}
	name := fmt.Sprintf("%s (%s)", m.group.Name, m.group.ID.Short())
	plan, err := node.Of(r.net).RecoverOn(ctx, m.node, m.group.ID, r.apply)
	switch {
	case err != nil && strings.Contains(err.Error(), "only for processes of its user"): // The protocol has no error codes.
		r.refused = append(r.refused, m.node)
		return fmt.Errorf("%w; run the command on the host of %s", err, r.net.Discovery().Describe(m.node))
	case err != nil:
		return fmt.Errorf("recover %s: %w", name, err)
	case plan == "":
		fmt.Fprintf(r.out, "%s has a quorum; there is nothing to recover\n", name)
	case r.apply:
		fmt.Fprintf(r.out, "%s: %s\nrecovered %s\n", name, plan, name)
	default:
		fmt.Fprintf(r.out, "%s: %s\nnothing was changed; --yes recovers %s\n", name, plan, name)
	}
	return nil
}

// settledSurvivors is like survivors, but waits while a selected group has a quorum that its voters do not confirm. A node
// needs some seconds to notice that a host has failed. A quorum that outlasts lossTimeout counts as confirmed, because this
// command may be unable to reach other hosts.
func (r *recovery) settledSurvivors(ctx context.Context, choose func([]localMember) (selected []localMember, sufficient bool)) ([]localMember, error) {
	deadline := time.Now().Add(lossTimeout)
	responses := sync.OnceValue(func() []status.Node { return r.survey(ctx) })
	unconfirmed := func(m localMember) bool {
		g := &m.group
		claimed := g.Online || !g.Replaced && isQuorum(g, func(v status.Member) bool { return v.Reachable })
		return claimed && !isQuorum(g, func(v status.Member) bool { return v.ID == m.node || reportsHistory(responses(), v.ID, g) })
	}
	for {
		expired := time.Now().After(deadline)
		survivors, err := r.survivors(ctx, func(found []localMember) bool {
			_, sufficient := choose(found)
			return sufficient
		})
		if selected, _ := choose(survivors); err != nil || expired || !slices.ContainsFunc(selected, unconfirmed) {
			return survivors, err
		}
		if !backoff.Sleep(ctx, lossPoll) {
			return nil, context.Cause(ctx)
		}
	}
}

// isQuorum reports whether more than half of the voters of g satisfy a condition.
func isQuorum(g *status.Group, counts func(status.Member) bool) bool {
	n := 0
	for _, m := range g.Members {
		if m.Voter && counts(m) {
			n++
		}
	}
	return n > g.Voters/2
}

// reportsHistory reports whether a peer has responded as a member of the history of g.
func reportsHistory(responses []status.Node, peer mosaik.PeerID, g *status.Group) bool {
	return slices.ContainsFunc(responses, func(n status.Node) bool {
		return n.ID == peer && slices.ContainsFunc(n.Groups, func(x status.Group) bool { return x.ID == g.ID && x.History == g.History })
	})
}

// survivors returns the member that would recover each group on this host. It asks the nodes that --peer names only if the
// members in the registry are not sufficient.
func (r *recovery) survivors(ctx context.Context, sufficient func([]localMember) bool) ([]localMember, error) {
	choose := func(nodes []node.LocalNode, err error) (best []localMember, _ error) {
		for _, n := range nodes {
			if n.Err != nil && !slices.Contains(r.silent, n.ID) {
				r.silent = append(r.silent, n.ID)
				fmt.Fprintln(r.out, n.Err)
			}
		}
		for _, members := range membersByGroup(nodes, io.Discard) {
			best = append(best, bestSurvivor(members))
		}
		return best, err
	}
	registered, err := choose(node.Of(r.net).LocalNodes(ctx, r.net.StatusOf))
	if err != nil || !r.askSeeds || sufficient(registered) {
		return registered, err
	}
	seeds, err := choose(seedNodes(ctx, r.net))
	if len(registered) > 0 && !sufficient(seeds) { // The error must be about a group that the registry lacks.
		return registered, err
	}
	return seeds, err
}

// seedNodes returns the groups of the bootstrap peers of net. It omits the peers that they lead to, because a request
// reveals the proof of this user's authority to its receiver.
func seedNodes(ctx context.Context, net *mosaik.Network) ([]node.LocalNode, error) {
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
	return nodes, nil
}

// selectSurvivors returns the survivor of each named group. A name must identify one group. If a name matches none, it is
// returned as unknown, together with the error.
func (r *recovery) selectSurvivors(survivors []localMember, names []string) (selected []localMember, unknown string, err error) {
	var byGroup [][]localMember
	for _, m := range survivors {
		byGroup = append(byGroup, []localMember{m})
	}
	for i := 0; i < len(names); i++ {
		found, err := selectMembers(r.network, byGroup, names[i:i+1])
		if err != nil && i+1 < len(names) {
			// The status shows a collection as "map visits", which a shell splits unless it is quoted.
			if joined, joinErr := selectMembers(r.network, byGroup, []string{names[i] + " " + names[i+1]}); joinErr == nil {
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
