package collection

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/inspect"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/humanize"
	"github.com/mosaik-go/mosaik/internal/jsoncollection"
)

// checkInterval is how often await inspects the catalog. It is long enough for a new node to discover its peers.
const checkInterval = time.Second

// survey summarizes which collections the other nodes of a network advertise.
type survey struct {
	nodes     int
	found     bool     // a node has a collection with the requested kind and name
	sameGroup bool     // a node has it with the same secret and validators
	otherKind string   // kind of a different collection with the requested name; empty if none
	names     []string // all collections of the requested kind, sorted
}

func (k *Kind) survey(net *mosaik.Network, name string, group id.ID) (o survey) {
	for p := range net.Discovery().Catalog().Peers() {
		o.nodes++
		for _, g := range p.Groups() {
			o.sameGroup = o.sameGroup || g == group
			kind, peerName, _ := strings.Cut(p.NameOf(g), " ")
			switch {
			case kind == k.Name:
				o.found = o.found || peerName == name
				o.names = append(o.names, peerName)
			case peerName == name && slices.ContainsFunc(Kinds, func(other *Kind) bool { return other.Name == kind }):
				o.otherKind = kind
			}
		}
	}
	slices.Sort(o.names)
	o.names = slices.Compact(o.names)
	return o
}

// alternatives describes the existing collections, for a message that the requested collection was not found.
func (s survey) alternatives(kind string) string {
	if len(s.names) == 0 {
		return "it has no " + kind
	}
	return "it has " + jsoncollection.ListNames(s.names)
}

// await waits up to c.Wait for the collection to come online. If no node has the collection, the name may be mistyped,
// so await logs the existing names once. It keeps waiting, because the programs may still be starting.
func (k *Kind) await(ctx context.Context, net *mosaik.Network, c Config, h handle) error {
	deadline, logged := time.Now().Add(c.Wait), false
	for {
		err := awaitOnline(ctx, h, min(time.Until(deadline), checkInterval))
		if err == nil || ctx.Err() != nil {
			return err
		}
		o, timedOut := k.survey(net, c.Name, h.Status().Group.Group), !time.Now().Before(deadline)
		switch {
		case o.otherKind != "" && !o.found:
			return fmt.Errorf("%q is a %s: use \"mosaik %s\"", c.Name, o.otherKind, o.otherKind)
		case timedOut && o.found && !o.sameGroup:
			return fmt.Errorf("the %s %q is offline: its programs open it with a different secret or different ticket validators than this command; "+
				"give their secret in $MOSAIK_COLLECTION_SECRET (after a change also the original one, in $MOSAIK_COLLECTION_FIRST_SECRET), "+
				"their validators with --require-ticket, and a ticket with --identity and --ticket", k.Name, c.Name)
		case timedOut && o.found:
			return fmt.Errorf("the %s %q is offline: %s", k.Name, c.Name, h.Status().Reason)
		case timedOut && o.nodes == 0:
			return fmt.Errorf("no program in network %q serves a %s %q, and %w", c.Network, k.Name, c.Name, inspect.NotFound(net, c.Wait))
		case timedOut:
			return fmt.Errorf("no program in network %q serves a %s %q: %s", c.Network, k.Name, c.Name, o.alternatives(k.Name))
		case !o.found && o.nodes > 0 && !logged:
			logged = true
			fmt.Fprintf(c.Log, "mosaik: waiting %s for the %s %q: network %q does not have it; %s\n", humanize.Duration(c.Wait), k.Name, c.Name, c.Network, o.alternatives(k.Name))
		}
	}
}
