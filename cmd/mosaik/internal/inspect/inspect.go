// Package inspect implements the commands status, peers, groups, streams and dht. They join a network as an unlisted
// node, request the status of all other nodes, and print it once or repeatedly.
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
	"github.com/mosaik-go/mosaik/internal/app/roundtrip"
	"github.com/mosaik-go/mosaik/internal/base/backoff"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/status"
)

// These constants control the status requests.
const (
	maxSettleTime  = time.Second           // the longest wait for other contacts once a node is known
	settleInterval = 50 * time.Millisecond // between checks of the contacts
	requestTimeout = 2 * time.Second       // for one request
	maxSyncPeers   = 4                     // peers whose catalog is fetched for one survey
	maxInFlight    = 128                   // concurrent requests
	watchInterval  = time.Second
)

// Config configures [Run].
type Config struct {
	Network string
	Options []mosaik.Option
	Wait    time.Duration // the timeout for finding the first node
	// ExtendWait lets a slow link extend Wait. It is set unless the user has chosen Wait.
	ExtendWait bool
	Watch      bool // repeat until the context is canceled
	JSON       bool
	Render     func(status.Network) string
	Out        io.Writer
}

// Run prints the status of a network. It returns an error if no node is found within cfg.Wait.
func Run(ctx context.Context, cfg Config) error {
	opts := append([]mosaik.Option{mosaik.WithLogger(slog.New(slog.DiscardHandler))}, cfg.Options...)
	net, err := mosaik.New(ctx, cfg.Network, append(opts, unlisted)...)
	if err != nil {
		return err
	}
	defer net.Close()
	if err := Settle(ctx, net, cfg.Wait, cfg.ExtendWait); err != nil {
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
		if !backoff.Sleep(ctx, watchInterval) {
			return nil
		}
		syncCatalog(ctx, net, respondingPeers(view.Nodes))
	}
}

// unlisted is an option for a node that sees the network but does not appear in other nodes' catalogs.
func unlisted(c *node.Config) error {
	c.Unlisted = true
	return nil
}

// Searching reports whether a default wait that began at start should continue. That is also the case while the node is
// connecting to its first peer, because the round-trip time is unknown until then.
func Searching(net *mosaik.Network, start time.Time, wait time.Duration) bool {
	return roundtrip.Remaining(net, start, wait) > 0
}

// Settle waits until a peer is known, and then up to a second for the remaining contacts to respond or fail. It returns
// a context error if no peer is known within wait. If extend is set, the wait lasts as long as [Searching] allows.
func Settle(ctx context.Context, net *mosaik.Network, wait time.Duration, extend bool) error {
	start := time.Now()
	if !extend {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, wait)
		defer cancel()
	}
	changed, stop := net.Discovery().Watch()
	defer stop()
	tick := time.NewTicker(settleInterval)
	defer tick.Stop()
	var since time.Time // when the first peer became known
	for {
		expired := extend && !Searching(net, start, wait)
		st := net.Discovery().Status()
		if st.Peers > 0 {
			if since.IsZero() {
				since = time.Now()
			}
			pending := slices.ContainsFunc(st.Contacts, func(c discovery.ContactStatus) bool { return !c.Known && !c.Own && c.Fails == 0 })
			if !pending || time.Since(since) > maxSettleTime {
				syncCatalog(ctx, net, knownPeers(st.Contacts))
				return nil
			}
		} else if expired {
			return context.DeadlineExceeded
		}
		select {
		case <-changed:
		case <-tick.C:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func knownPeers(contacts []discovery.ContactStatus) (out []mosaik.PeerID) {
	for _, c := range contacts {
		if c.Known {
			out = append(out, c.Addr.ID)
		}
	}
	return out
}

func respondingPeers(nodes []status.Peer) (out []mosaik.PeerID) {
	for _, n := range nodes {
		if n.Answered {
			out = append(out, n.ID)
		}
	}
	return out
}

// syncCatalog fetches the list of nodes from a few of the peers. One peer is enough unless the network is partitioned.
func syncCatalog(ctx context.Context, net *mosaik.Network, peers []mosaik.PeerID) {
	ctx, cancel := roundtrip.WithTimeout(ctx, net, requestTimeout)
	defer cancel()
	rand.Shuffle(len(peers), func(i, j int) { peers[i], peers[j] = peers[j], peers[i] })
	var wg sync.WaitGroup
	for _, p := range peers[:min(len(peers), maxSyncPeers)] {
		wg.Go(func() { net.Discovery().SyncWith(ctx, mosaik.PeerAddr{ID: p}) }) // A peer that fails is reported by the survey.
	}
	wg.Wait()
}

// survey requests the status of all known nodes and merges the responses.
func survey(ctx context.Context, net *mosaik.Network) status.Network {
	own, responses := Ask(ctx, net, requestTimeout)
	view := status.Merge(own.Peers, responses)
	view.ID, view.At, view.Notes, view.NoteCodes = own.Network, time.Now(), own.Notes, own.NoteCodes
	return view
}

// Ask requests the status of all known nodes, with a timeout for each request that it extends for distant nodes. It returns
// the status of this node and the responses. In the status of this node, each peer that has not responded has a Problem
// that names its failing addresses.
func Ask(ctx context.Context, net *mosaik.Network, timeout time.Duration) (own status.Node, responses []status.Node) {
	own = net.Status()
	timeout += roundtrip.Allowance(net)
	answers := make([]*status.Node, len(own.Peers))
	slots := make(chan struct{}, maxInFlight)
	var wg sync.WaitGroup
	for i := range own.Peers {
		p := &own.Peers[i]
		slots <- struct{}{}
		wg.Go(func() {
			defer func() { <-slots }()
			if !p.Lost.IsZero() {
				p.ProblemCode = status.CodeUnreachable
				p.Problem = probe(ctx, net, p, "unreachable since "+p.Lost.Format(time.TimeOnly))
				return
			}
			ask, cancel := context.WithTimeout(ctx, timeout)
			defer cancel()
			st, err := net.StatusOf(ask, p.ID)
			if err != nil {
				failure := node.StatusFailure(err, timeout)
				p.Problem, p.ProblemCode = failure.Text, failure.Code
				closed, ok := errors.AsType[*link.CloseError](err)
				causeIsKnown := ok && closed.Remote || failure.Code == status.CodeSecretMismatch
				if !causeIsKnown {
					p.Problem = probe(ctx, net, p, p.Problem)
				}
				return
			}
			answers[i] = &st
		})
	}
	wg.Wait()
	updatePaths(net, own.Peers)
	for _, a := range answers {
		if a != nil {
			responses = append(responses, *a)
		}
	}
	return own, responses
}

// updatePaths records how this node reaches each peer. The status requests may have opened new connections.
func updatePaths(net *mosaik.Network, peers []status.Peer) {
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
