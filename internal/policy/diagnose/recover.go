package diagnose

import (
	"path/filepath"
	"slices"
	"strings"

	"github.com/mosaik-go/mosaik/internal/base/input"
	"github.com/mosaik-go/mosaik/status"
)

// maxNamedGroups is the largest number of groups that a command lists by name.
const maxNamedGroups = 5

// metastoreName is the name of the group that defines the run-time collections.
const metastoreName = "map mosaik.meta"

// recoverCommands returns a "mosaik recover" command for each host that must recover groups with the given code. Each command
// is on a line of its own, below a line that names the host. The commands lack --yes, so they only print their plans.
func recoverCommands(code status.Code, network string, all []status.Group) (text string) {
	var hosts []string
	byHost := make(map[string][]*status.Group)
	for i := range all {
		g := &all[i]
		affected := g.Code == code || slices.Contains(g.NoteCodes, code)
		if !affected || g.Online || g.Replaced {
			continue
		}
		host := recoveryHost(g, code)
		if byHost[host] == nil {
			hosts = append(hosts, host)
		}
		byHost[host] = append(byHost[host], g)
	}
	for _, host := range hosts {
		text += "\n  On the host of " + host + ":\n    " + recoverCommand(network, byHost[host], all)
	}
	return text
}

// recoveryHost describes the member on whose host a group can be recovered.
func recoveryHost(g *status.Group, code status.Code) string {
	var best *status.Member
	for i := range g.Members {
		m := &g.Members[i]
		if code == status.CodeBootstrapBlocked && m.Code == code {
			return m.Label()
		}
		hasLog := m.Answered && m.Role != "joining" && m.Role != "failed"
		// A member that has just been added may still lack the state. Any other member will do, because the recovery
		// chooses the most complete log itself, and the first one is the same for most groups.
		if hasLog && (best == nil || best.Applied == 0 && m.Applied > 0) {
			best = m
		}
	}
	if best == nil {
		return "a member that has the data"
	}
	return best.Label() + ", which has the data"
}

// recoverCommand returns the command line that recovers the selected groups of a network.
func recoverCommand(network string, selected []*status.Group, all []status.Group) string {
	many := len(selected) > maxNamedGroups
	// A restarted node opens its run-time collections only after this group is recovered, so their names may be unknown.
	incomplete := slices.ContainsFunc(selected, func(g *status.Group) bool { return g.Name == metastoreName })
	// The flag does not start groups that have no data.
	useAll := (many || incomplete) && !slices.ContainsFunc(selected, func(g *status.Group) bool { return g.History == "" })
	words := []string{"mosaik", "recover"}
	if useAll {
		words = append(words, "--all")
	}
	if strings.HasPrefix(network, "-") {
		words = append(words, "--")
	}
	words = append(words, ShellQuote(network))
	for _, g := range selected {
		switch {
		case useAll:
		case !many && selectableByName(g, all):
			words = append(words, ShellQuote(g.Name))
		default:
			words = append(words, g.ID.Short())
		}
	}
	return strings.Join(words, " ")
}

// selectableByName reports whether the name of g, as an argument of "mosaik recover", selects g and no other group.
func selectableByName(g *status.Group, all []status.Group) bool {
	// The command parses a leading dash as a flag, and normalizes its arguments.
	survivesParsing := g.Name != "" && g.Name[0] != '-' && input.Text(g.Name) == g.Name
	return survivesParsing && !slices.ContainsFunc(all, func(other status.Group) bool {
		return other.ID != g.ID && (other.Name == g.Name || other.Collection.Name == g.Name)
	})
}

// RestoreMergeCopy returns the procedure with which a group continues from a copy that a member has saved before a
// merge, if the winner of that merge is lost. path is the file of the copy on that member's host.
func RestoreMergeCopy(t Target, path string) string {
	restore := Command("store restore %s %s", t.Store, path)
	if filepath.Base(t.Store) == "store" { // This command also revokes the leases, but writes only to a store of that name.
		restore = Command("restore %s --data %s", path, filepath.Dir(t.Store))
	}
	return "the state from before a merge is in " + path + "; only if every host of the winning history is lost, " +
		"stop the group's nodes, run " + t.Command("store delete DIR GROUP --yes") + " on each, " +
		"and then, with this file on a majority of them, " + restore + "; " +
		"remove the lost hosts from the peers before you start the nodes"
}
