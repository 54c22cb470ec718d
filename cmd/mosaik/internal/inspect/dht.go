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
	"github.com/mosaik-go/mosaik/internal/humanize"
	"github.com/mosaik-go/mosaik/internal/link"
	"github.com/mosaik-go/mosaik/internal/names"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/internal/rendezvous/dht"
)

// checkTimeout bounds finding out who is at an address from the DHT.
const checkTimeout = 10 * time.Second

// DHTConfig says for which network to look in the DHT.
type DHTConfig struct {
	Network string
	Options []mosaik.Option
	JSON    bool
	Out     io.Writer
}

// inDHT is what the DHT holds for a network, with its JSON form.
type inDHT struct {
	ID       id.ID        `json:"id"`
	Name     string       `json:"name"`
	Asked    int          `json:"asked"`    // nodes of the DHT
	Answered int          `json:"answered"` // of them
	SeenAs   []netip.Addr `json:"seen_as"`  // addresses under which an announcement of this machine is found by another search
	Entries  []dhtEntry   `json:"entries"`
}

// dhtEntry is a node that is announced, or was.
type dhtEntry struct {
	Peer    id.PeerID  `json:"id,omitzero"`
	Name    string     `json:"name,omitempty"`
	Addrs   []string   `json:"addrs"`
	KnownTo int        `json:"known_to"`      // nodes of the DHT
	Left    time.Time  `json:"left,omitzero"` // when a node that is reached through others wrote this
	State   entryState `json:"state"`
	Problem string     `json:"problem,omitempty"` // why it is no member
}

// entryState is what became of an attempt to reach an entry.
type entryState string

const (
	isMember     entryState = "member"
	isSilent     entryState = "no answer"
	otherNetwork entryState = "other network"
	otherSecret  entryState = "other secret"
	isRefused    entryState = "refused"
)

// DHT shows what the DHT holds for a network, and checks each entry. It fails if no node of the DHT answers.
func DHT(ctx context.Context, cfg DHTConfig) error {
	opts := append([]mosaik.Option{mosaik.WithLogger(slog.New(slog.DiscardHandler))}, cfg.Options...)
	net, err := mosaik.New(ctx, cfg.Network, append(opts, mosaik.WithReach(mosaik.Host), mosaik.WithoutRegistry(), unlisted)...)
	if err != nil {
		return err
	}
	defer net.Close()
	n := node.Of(net)
	found, err := dht.Look(ctx, dht.Config{Network: n.Network, Secret: n.Secret, Former: n.FormerSecrets, Routers: n.DHTRouters})
	if err != nil {
		return err
	}
	view := inDHT{
		ID: n.Network, Name: cfg.Network, Asked: found.Asked, Answered: found.Answered,
		SeenAs: append([]netip.Addr{}, found.Echo...), Entries: []dhtEntry{},
	}
	checked := make([]dhtEntry, len(found.Entries))
	var all sync.WaitGroup
	for i, e := range found.Entries {
		all.Go(func() { checked[i] = check(ctx, net, e) })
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

// add adds an entry. A node that has several, such as one for each of its ports, is shown once.
func (v *inDHT) add(e dhtEntry) {
	i := slices.IndexFunc(v.Entries, func(o dhtEntry) bool { return !e.Peer.IsZero() && o.Peer == e.Peer && o.State == e.State })
	if i < 0 {
		v.Entries = append(v.Entries, e)
		return
	}
	v.Entries[i].Addrs = append(v.Entries[i].Addrs, e.Addrs...)
}

// check finds out whether an entry leads to a member of the network.
func check(ctx context.Context, net *mosaik.Network, found dht.Entry) (e dhtEntry) {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	e = dhtEntry{Peer: found.ID, Addrs: found.Addrs, KnownTo: found.Keepers, Left: found.Left}
	host := node.Of(net).Host
	var err error
	if e.Peer.IsZero() {
		e.Peer, err = host.Identify(ctx, found.Addrs)
	}
	if err == nil {
		err = host.Connect(ctx, id.PeerAddr{ID: e.Peer, Addrs: found.Addrs})
	}
	if err == nil {
		e.State = isMember
		if st, err := net.StatusOf(ctx, e.Peer); err == nil {
			e.Name = st.Name
		}
		return e
	}
	e.State, e.Problem = isSilent, err.Error()
	if closed, ok := errors.AsType[*link.CloseError](err); ok {
		switch closed.Code {
		case link.CodeDifferentNetwork:
			e.State = otherNetwork
		case link.CodeBadProof:
			e.State = otherSecret
		default:
			e.State = isRefused
		}
	}
	return e
}

// String returns the view for a terminal.
func (v *inDHT) String() string {
	members := 0
	t := table.Table{}
	t.Row("NODE", "ADDRESS", "KNOWN TO", "STATE")
	for _, e := range v.Entries {
		if e.State == isMember {
			members++
		}
		who := none
		if !e.Peer.IsZero() {
			who = fit(names.Label(e.Name, e.Peer.Short()), maxLabel)
		}
		at := Address(e.Addrs)
		if !e.Left.IsZero() {
			at = "through " + at
		}
		t.Row(who, at, humanize.Number(e.KnownTo), string(e.State))
	}
	out := fmt.Sprintf("%s in the DHT: %s, %s\n", v.Name, humanize.Count(len(v.Entries), "entry"), humanize.Count(members, "member"))
	if len(v.Entries) > 0 {
		out += "\n" + t.String()
	}
	notes := []string{fmt.Sprintf("%d of %s of the DHT answered.", v.Answered, humanize.Count(v.Asked, "node"))}
	if len(v.SeenAs) > 0 {
		at := make([]string, len(v.SeenAs))
		for i, a := range v.SeenAs {
			at[i] = a.String()
		}
		notes = append(notes, "What this machine announces is found by others, at "+strings.Join(at, " and ")+".")
	} else {
		notes = append(notes, "What this machine announces is not found by others: something on the way may change or drop its packets.")
	}
	if members == 0 {
		notes = append(notes, "Nodes announce themselves there with reach internet. Check the name of the network and its secret.")
	}
	if members < len(v.Entries) {
		notes = append(notes, "Entries of nodes that have ended stay for an hour or so.")
	}
	return out + after(sentences("", notes))
}
