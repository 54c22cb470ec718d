package discovery

import (
	"context"
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/agent"
	"github.com/mosaik-go/mosaik/internal/net/transport"
)

// funcSource is a source that runs a function.
type funcSource func(agent.Node)

func (funcSource) Name() string { return "script" }

func (s funcSource) Run(ctx context.Context, node agent.Node) {
	s(node)
	<-ctx.Done()
}

// slowHost is a host whose lookups and dials take four seconds.
type slowHost struct{ transport.Host }

func (h slowHost) Resolve(ctx context.Context, address string) ([]transport.Site, error) {
	time.Sleep(4 * time.Second)
	return h.Host.Resolve(ctx, address)
}

func (h slowHost) Connect(ctx context.Context, a PeerAddr) error {
	time.Sleep(4 * time.Second)
	return h.Host.Connect(ctx, a)
}

// fixedBook is an address book with constant content.
type fixedBook struct{ data []byte }

func (b *fixedBook) LoadPeers(id.ID) ([]byte, error) { return b.data, nil }
func (b *fixedBook) SavePeers(id.ID, []byte) error   { return nil }

// However a node learns of a peer, the first round lasts until the first attempt to reach that peer has finished.
func TestFirstRoundWaitsForFirstDial(t *testing.T) {
	for name, configure := range map[string]func(*nodeOptions, PeerAddr){
		"seed address":   func(o *nodeOptions, a PeerAddr) { o.peers = a.Addrs[:1] },
		"bootstrap peer": func(o *nodeOptions, a PeerAddr) { o.pinned = []PeerAddr{a} },
		"address book": func(o *nodeOptions, a PeerAddr) {
			data, _ := json.Marshal(bookFile{bookVersion, []bookEntry{{Peer: a, Seen: time.Now()}}})
			o.book = &fixedBook{data}
		},
		"source": func(o *nodeOptions, a PeerAddr) {
			o.sources = []agent.Source{funcSource(func(node agent.Node) {
				node.Found(a)
				node.FirstRoundDone()
			})}
		},
	} {
		for state, up := range map[string]bool{"up": true, "down": false} {
			t.Run(name+" is "+state, func(t *testing.T) {
				runSim(t, func(t *testing.T, w *simNetwork) {
					other := w.node()
					if pending := other.FirstRoundPending(); pending != "" {
						t.Errorf("a node without sources waits for %s", pending)
					}
					o := nodeOptions{wrap: func(h transport.Host) transport.Host { return slowHost{h} }}
					configure(&o, other.host.Addr())
					if !up {
						other.stop()
					}
					n := w.start(o)
					time.Sleep(3 * time.Second)
					if pending := n.FirstRoundPending(); !strings.Contains(pending, "the first attempt to reach") {
						t.Errorf("during the first attempt the node waits for %q", pending)
					}
					for startedAt := time.Now(); n.FirstRoundPending() != ""; time.Sleep(time.Millisecond) {
						if time.Since(startedAt) > 15*time.Second {
							t.Fatal("the node still waits for", n.FirstRoundPending())
						}
					}
					if got := n.Catalog().Len() == 1; got != up {
						t.Errorf("after the first round the catalog has %d peers", n.Catalog().Len())
					}
				})
			})
		}
	}
}

// If a source finds a peer again at the same address, the peer is dialed immediately, regardless of its backoff.
func TestSourceEndsBackoff(t *testing.T) {
	runSim(t, func(t *testing.T, w *simNetwork) {
		nodeCh := make(chan agent.Node, 1)
		key := w.newKey()
		other := w.start(nodeOptions{key: key, listen: "/memory/77"})
		at := other.host.Addr()
		other.stop()
		data, _ := json.Marshal(bookFile{bookVersion, []bookEntry{{Peer: at, Seen: time.Now()}}})
		n := w.start(nodeOptions{book: &fixedBook{data}, sources: []agent.Source{funcSource(func(s agent.Node) { nodeCh <- s })}})
		for time.Until(n.Status().Contacts[0].Next) < time.Minute {
			time.Sleep(5 * time.Second)
		}
		other = w.start(nodeOptions{key: key, listen: "/memory/77"})
		(<-nodeCh).Found(at)
		waitConverged(t, 2*time.Second, n, other)
	})
}
