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
)

const (
	soon      = time.Second // after which the catalog of a node lists what there is
	namesMost = 10          // that are listed
)

// offer is what the other nodes of a network have.
type offer struct {
	nodes int
	here  bool     // the collection that is looked for
	same  bool     // a node has it with the same secret and validators
	other string   // the kind of another one with its name
	names []string // of all collections of its kind, quoted
}

func (k *Kind) offered(net *mosaik.Network, name string, group id.ID) (o offer) {
	for p := range net.Discovery().Catalog().Peers() {
		o.nodes++
		for _, g := range p.Groups() {
			o.same = o.same || g == group
			kind, called, _ := strings.Cut(p.NameOf(g), " ")
			switch {
			case kind == k.Name:
				o.here = o.here || called == name
				o.names = append(o.names, fmt.Sprintf("%q", called))
			case called == name && slices.ContainsFunc(Kinds, func(other *Kind) bool { return other.Name == kind }):
				o.other = kind
			}
		}
	}
	slices.Sort(o.names)
	o.names = slices.Compact(o.names)
	return o
}

// instead says which collections there are when the one that is looked for is not among them.
func (o offer) instead(kind string) string {
	switch more := len(o.names) - namesMost; {
	case len(o.names) == 0:
		return "it has no " + kind
	case more > 0:
		return "it has " + strings.Join(o.names[:namesMost], ", ") + " and " + humanize.Number(more) + " more"
	default:
		return "it has " + strings.Join(o.names, ", ")
	}
}

// await waits until the collection is online. If no node has it, perhaps because its name is mistyped, await soon prints
// which collections there are, and continues to wait, since programs may be about to start.
func (k *Kind) await(ctx context.Context, net *mosaik.Network, c Config, h handle) error {
	end, told := time.Now().Add(c.Wait), false
	for {
		err := online(ctx, h, min(time.Until(end), soon))
		if err == nil || ctx.Err() != nil {
			return err
		}
		o, over := k.offered(net, c.Name, h.Status().Group.Group), !time.Now().Before(end)
		switch {
		case o.other != "" && !o.here:
			return fmt.Errorf("%q is a %s: use \"mosaik %s\"", c.Name, o.other, o.other)
		case over && o.here && !o.same:
			return fmt.Errorf("the %s %q is offline: its programs open it with another secret or other ticket validators than this command; "+
				"give their secret in $MOSAIK_COLLECTION_SECRET (after a change also the original one, in $MOSAIK_COLLECTION_FIRST_SECRET), "+
				"their validators with --require-ticket, and a ticket with --identity and --ticket", k.Name, c.Name)
		case over && o.here:
			return fmt.Errorf("the %s %q is offline: %s", k.Name, c.Name, h.Status().Reason)
		case over && o.nodes == 0:
			return fmt.Errorf("no program in network %q serves a %s %q, and %w", c.Network, k.Name, c.Name, inspect.NotFound(net, c.Wait))
		case over:
			return fmt.Errorf("no program in network %q serves a %s %q: %s", c.Network, k.Name, c.Name, o.instead(k.Name))
		case !o.here && o.nodes > 0 && !told:
			told = true
			fmt.Fprintf(c.Log, "mosaik: waiting %s for the %s %q: network %q does not have it; %s\n", humanize.Span(c.Wait), k.Name, c.Name, c.Network, o.instead(k.Name))
		}
	}
}
