// Package inspect shows who is in a running network: it joins as a node that no other lists, asks all others for their
// status and prints what they say, once or again and again.
package inspect

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/discovery"
	"github.com/mosaik-go/mosaik/internal/link"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/status"
)

// Times and limits of asking.
const (
	settleMost  = time.Second           // that contacts may keep the first view waiting once a node is known
	settleTick  = 50 * time.Millisecond // between looks at what became of the contacts
	askTimeout  = 2 * time.Second       // for the answer of one node
	compareWith = 4                     // nodes, for one view
	askAtOnce   = 128                   // nodes
	watchEvery  = time.Second
)

// Config says what to look at and how to show it.
type Config struct {
	Network string
	Options []mosaik.Option
	Wait    time.Duration // for the first node
	Watch   bool          // repeat until the context ends
	JSON    bool
	Render  func(status.Network) string
	Out     io.Writer
}

// Run looks and prints. It fails if the network has no nodes that can be reached.
func Run(ctx context.Context, cfg Config) error {
	opts := append([]mosaik.Option{mosaik.WithLogger(slog.New(slog.DiscardHandler))}, cfg.Options...)
	net, err := mosaik.New(ctx, cfg.Network, append(opts, unlisted)...)
	if err != nil {
		return err
	}
	defer net.Close()
	if err := Settle(ctx, net, cfg.Wait); err != nil {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		return NotFound(net, cfg.Wait)
	}
	screen := newScreen(cfg.Out)
	for {
		view := survey(ctx, net)
		view.Name = cfg.Network
		if cfg.Watch && ctx.Err() != nil {
			return nil
		}
		if err := show(cfg, screen, view); err != nil || !cfg.Watch {
			return err
		}
		select {
		case <-time.After(watchEvery):
		case <-ctx.Done():
			return nil
		}
		compare(ctx, net, answered(view.Nodes))
	}
}

// unlisted has a node see the network without being part of it.
func unlisted(c *node.Config) error {
	c.Unlisted = true
	return nil
}

// Settle waits until a node is known, and until all contacts have answered or failed, but not long for those.
func Settle(ctx context.Context, net *mosaik.Network, wait time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	changed, stop := net.Discovery().Watch()
	defer stop()
	tick := time.NewTicker(settleTick)
	defer tick.Stop()
	var since time.Time // when the first node was known
	for {
		st := net.Discovery().Status()
		if st.Peers > 0 {
			if since.IsZero() {
				since = time.Now()
			}
			pending := slices.ContainsFunc(st.Contacts, func(c discovery.ContactStatus) bool { return !c.Known && !c.Own && c.Fails == 0 })
			if !pending || time.Since(since) > settleMost {
				compare(ctx, net, known(st.Contacts))
				return nil
			}
		}
		select {
		case <-changed:
		case <-tick.C:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func known(contacts []discovery.ContactStatus) (out []mosaik.PeerID) {
	for _, c := range contacts {
		if c.Known {
			out = append(out, c.Addr.ID)
		}
	}
	return out
}

func answered(nodes []status.Peer) (out []mosaik.PeerID) {
	for _, n := range nodes {
		if n.Answered {
			out = append(out, n.ID)
		}
	}
	return out
}

// compare learns from some of the peers which nodes there are. One would do in a network that is in one piece.
func compare(ctx context.Context, net *mosaik.Network, peers []mosaik.PeerID) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	rand.Shuffle(len(peers), func(i, j int) { peers[i], peers[j] = peers[j], peers[i] })
	var wg sync.WaitGroup
	for _, p := range peers[:min(len(peers), compareWith)] {
		wg.Go(func() { net.Discovery().SyncWith(ctx, mosaik.PeerAddr{ID: p}) }) // those that fail do not answer later either
	}
	wg.Wait()
}

// survey asks all nodes that are known, and puts together what they say.
func survey(ctx context.Context, net *mosaik.Network) status.Network {
	own, said := Ask(ctx, net, askTimeout)
	view := status.Merge(own.Peers, said)
	view.ID, view.At, view.Notes = own.Network, time.Now(), own.Notes
	return view
}

// Ask asks all nodes that are known for their status, and waits up to the timeout for each. It returns the status of this node,
// in which each peer that has not responded has the reason and the addresses that fail, and the responses.
func Ask(ctx context.Context, net *mosaik.Network, timeout time.Duration) (own status.Node, said []status.Node) {
	own = net.Status()
	answers := make([]*status.Node, len(own.Peers))
	slots := make(chan struct{}, askAtOnce)
	var wg sync.WaitGroup
	for i := range own.Peers {
		p := &own.Peers[i]
		slots <- struct{}{}
		wg.Go(func() {
			defer func() { <-slots }()
			if !p.Lost.IsZero() {
				p.Problem = probe(ctx, net, p, "not reached since "+p.Lost.Format(time.TimeOnly))
				return
			}
			ask, cancel := context.WithTimeout(ctx, timeout)
			defer cancel()
			st, err := net.StatusOf(ask, p.ID)
			if err != nil {
				p.Problem = node.StatusFailure(err, timeout).Text
				if closed, ok := errors.AsType[*link.CloseError](err); !ok || !closed.Remote { // The network may be the cause.
					p.Problem = probe(ctx, net, p, p.Problem)
				}
				return
			}
			answers[i] = &st
		})
	}
	wg.Wait()
	paths(net, own.Peers)
	for _, a := range answers {
		if a != nil {
			said = append(said, *a)
		}
	}
	return own, said
}

// paths notes how this node reached the peers that it has asked, which it may have connected to for that.
func paths(net *mosaik.Network, peers []status.Peer) {
	now := make(map[mosaik.PeerID]status.Peer)
	for _, p := range net.Status().Peers {
		now[p.ID] = p
	}
	for i := range peers {
		if p := now[peers[i].ID]; p.Transport != "" {
			peers[i].Transport, peers[i].RTT, peers[i].Relay = p.Transport, p.RTT, p.Relay
		}
	}
}

func show(cfg Config, screen *screen, view status.Network) error {
	if !cfg.JSON {
		return screen.draw(cfg.Render(view), cfg.Watch)
	}
	enc := json.NewEncoder(cfg.Out)
	if !cfg.Watch {
		enc.SetIndent("", "  ")
	}
	return enc.Encode(view)
}
