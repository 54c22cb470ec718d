package inspect

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/table"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/humanize"
	"github.com/mosaik-go/mosaik/internal/base/names"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/net/rendezvous/dht"
	"github.com/mosaik-go/mosaik/internal/net/transport"
	"github.com/mosaik-go/mosaik/internal/node"
)

// checkTimeout is the timeout for identifying the node at an address from the DHT.
const checkTimeout = 10 * time.Second

// DHTConfig configures [DHT].
type DHTConfig struct {
	Network string
	Options []mosaik.Option
	JSON    bool
	Out     io.Writer
}

// dhtReport is the result of a DHT lookup for a network.
type dhtReport struct {
	ID       id.ID        `json:"id"`
	Name     string       `json:"name"`
	Asked    int          `json:"asked"`    // DHT nodes that were queried
	Answered int          `json:"answered"` // DHT nodes that responded
	SeenAs   []netip.Addr `json:"seen_as"`  // the addresses at which a second lookup finds this host's announcement
	Entries  []dhtEntry   `json:"entries"`
}

// dhtEntry is a node that is or was announced in the DHT.
type dhtEntry struct {
	Peer    id.PeerID  `json:"id,omitzero"`
	Name    string     `json:"name,omitempty"`
	Addrs   []string   `json:"addrs"`
	KnownTo int        `json:"known_to"`      // DHT nodes that store the entry
	Left    time.Time  `json:"left,omitzero"` // when a relayed node wrote the entry
	State   entryState `json:"state"`
	Problem string     `json:"problem,omitempty"` // why the node is not a member
}

// entryState is the result of dialing an entry. The values are part of the JSON output.
type entryState string

const (
	stateMember       entryState = "member"
	stateUnresponsive entryState = "no answer"
	stateOtherNetwork entryState = "other network"
	stateOtherSecret  entryState = "other secret"
	stateRejected     entryState = "refused"
)

// DHT prints the DHT entries of a network and the result of dialing each. It returns an error if no DHT node responds.
func DHT(ctx context.Context, cfg DHTConfig) error {
	opts := append([]mosaik.Option{mosaik.WithLogger(slog.New(slog.DiscardHandler))}, cfg.Options...)
	// The node holds no data and serves nothing, so it may check the entries of an open network too.
	net, err := mosaik.New(ctx, cfg.Network, append(opts, mosaik.WithReach(mosaik.Host), mosaik.WithoutRegistry(), mosaik.WithOpenNetwork(), unlisted)...)
	if err != nil {
		return err
	}
	defer net.Close()
	n := node.Of(net)
	if transport.IsShortSecret(n.Secret) { // The node would dial none of the entries.
		return &transport.SecretError{Short: true}
	}
	found, err := dht.Inspect(ctx, dht.Config{Network: n.Network, Secret: n.Secret, Former: n.FormerSecrets, Routers: n.DHTRouters})
	if err != nil {
		return err
	}
	view := dhtReport{
		ID: n.Network, Name: cfg.Network, Asked: found.Queried, Answered: found.Responded,
		SeenAs: append([]netip.Addr{}, found.Echo...), Entries: []dhtEntry{},
	}
	checked := make([]dhtEntry, len(found.Entries))
	var all sync.WaitGroup
	for i, e := range found.Entries {
		all.Go(func() { checked[i] = checkEntry(ctx, net, e) })
	}
	all.Wait()
	for _, e := range checked {
		view.add(e)
	}
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	if cfg.JSON {
		enc := json.NewEncoder(cfg.Out)
		enc.SetIndent("", "  ")
		return enc.Encode(view)
	}
	_, err = io.WriteString(cfg.Out, view.String())
	return err
}

// add adds an entry. Entries of one node with the same state, such as one per port, are merged.
func (r *dhtReport) add(e dhtEntry) {
	i := slices.IndexFunc(r.Entries, func(o dhtEntry) bool { return !e.Peer.IsZero() && o.Peer == e.Peer && o.State == e.State })
	if i < 0 {
		r.Entries = append(r.Entries, e)
		return
	}
	r.Entries[i].Addrs = append(r.Entries[i].Addrs, e.Addrs...)
}

// checkEntry dials an entry to find out whether it leads to a member of the network.
func checkEntry(ctx context.Context, net *mosaik.Network, found dht.Entry) (e dhtEntry) {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	e = dhtEntry{Peer: found.ID, Addrs: found.Addrs, KnownTo: found.StoredBy, Left: found.Published}
	host := node.Of(net).Host
	var err error
	if e.Peer.IsZero() {
		e.Peer, err = host.Identify(ctx, found.Addrs)
	}
	if err == nil {
		err = host.Connect(ctx, id.PeerAddr{ID: e.Peer, Addrs: found.Addrs})
	}
	if err == nil {
		e.State = stateMember
		if st, err := net.StatusOf(ctx, e.Peer); err == nil {
			e.Name = st.Name
		}
		return e
	}
	e.State, e.Problem = stateUnresponsive, err.Error()
	if closed, ok := errors.AsType[*link.CloseError](err); ok {
		switch closed.Code {
		case link.CodeDifferentNetwork:
			e.State = stateOtherNetwork
		case link.CodeBadProof:
			e.State = stateOtherSecret
		default:
			e.State = stateRejected
		}
	}
	return e
}

// String formats the report for a terminal.
func (r *dhtReport) String() string {
	members := 0
	t := table.Table{}
	t.Row("NODE", "ADDRESS", "KNOWN TO", "STATE")
	for _, e := range r.Entries {
		if e.State == stateMember {
			members++
		}
		nodeName := none
		if !e.Peer.IsZero() {
			nodeName = truncateLabel(names.Label(e.Name, e.Peer.Short()), maxLabel)
		}
		at := Address(e.Addrs)
		if !e.Left.IsZero() {
			at = "through " + at
		}
		t.Row(nodeName, at, humanize.Number(e.KnownTo), string(e.State))
	}
	out := fmt.Sprintf("%s in the DHT: %s, %s\n", r.Name, humanize.Count(len(r.Entries), "entry"), humanize.Count(members, "member"))
	if len(r.Entries) > 0 {
		out += "\n" + t.String()
	}
	notes := []string{fmt.Sprintf("%d of %s responded.", r.Answered, humanize.Count(r.Asked, "DHT node"))}
	if len(r.SeenAs) > 0 {
		at := make([]string, len(r.SeenAs))
		for i, a := range r.SeenAs {
			at[i] = a.String()
		}
		notes = append(notes, "Other nodes find this host's announcements at "+strings.Join(at, " and ")+".")
	} else {
		notes = append(notes, "Other nodes do not find this host's announcements: a NAT or firewall may alter or drop its packets.")
	}
	if members == 0 {
		notes = append(notes, "Only nodes with reach internet announce themselves in the DHT. Check the name of the network and its secret.")
	}
	if members < len(r.Entries) {
		notes = append(notes, "Entries of stopped nodes remain for about an hour.")
	}
	return out + paragraph(wrap("", notes))
}
