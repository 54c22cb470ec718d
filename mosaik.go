// Package mosaik is a runtime for self-organizing, leaderless distributed systems. Programs that open the same network
// name find each other, on one host with nothing else running, on a LAN, or across the internet, as far as the [Reach]
// they were opened with allows. On a [Network] stand the other packages: discovery (who is there), streams (typed publish
// and subscribe) and groups (Raft groups around your own state machines).
//
//	net, err := mosaik.New(ctx, "my-network")
//	if err != nil {
//		return err
//	}
//	defer net.Close()
//
// Members of a network trust each other once admitted; strangers are kept out by [WithSecret], and groups have keys of
// their own. Byzantine members are out of scope.
package mosaik

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"fmt"
	"os"
	"time"

	"github.com/mosaik-go/mosaik/discovery"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/input"
	"github.com/mosaik-go/mosaik/internal/names"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/internal/transport"
	"github.com/mosaik-go/mosaik/internal/transport/p2p"
	"github.com/mosaik-go/mosaik/status"
)

// PeerID is the identity of a node, see [id.PeerID].
type PeerID = id.PeerID

// PeerAddr is a peer and where it can be reached, see [id.PeerAddr].
type PeerAddr = id.PeerAddr

// ParsePeerAddr reads the text form of a [PeerAddr].
func ParsePeerAddr(text string) (PeerAddr, error) { return id.ParsePeerAddr(text) }

// ErrClosed reports that the network was closed.
var ErrClosed = node.ErrClosed

// ErrIdentityInUse reports that this process or another on this host runs a node with the same identity on the same
// network. It is known from the same-host registry, of other processes on Linux and macOS only.
var ErrIdentityInUse = discovery.ErrIdentityInUse

// Reach says how far a node makes itself known.
type Reach uint8

const (
	// Host keeps a node to this machine: it listens on loopback addresses and finds others through a registry in the
	// user's runtime directory. It is the default.
	Host Reach = iota + 1
	// LAN makes a node listen on all interfaces. It finds others on the same links, such as those on one switch or Wi-Fi,
	// by the network's name, with Multicast DNS; see [WithoutMDNS].
	LAN
	// Internet is for nodes that must be reached from anywhere. It listens like [LAN], and finds others through the mainline
	// DHT, see [WithDHTRouters].
	Internet
)

// String returns host, lan or internet, as [ReachEnv] takes it.
func (r Reach) String() string { return transport.Reach(r).String() }

// ReachEnv is the environment variable that overrides the default reach with host, lan or internet, so that one binary
// runs on a laptop and in production. [WithReach] takes precedence.
const ReachEnv = "MOSAIK_REACH"

// PeersEnv is the environment variable with the addresses of peers, as [WithPeers] takes them, of nodes that are opened
// without any.
const PeersEnv = "MOSAIK_PEERS"

// DHTRoutersEnv is the environment variable with the routers of the DHT, as [WithDHTRouters] takes them, of nodes that are
// opened without any.
const DHTRoutersEnv = "MOSAIK_DHT_ROUTERS"

// defaultShutdownGrace bounds how long Close waits for groups and streams to depart in order.
const defaultShutdownGrace = 10 * time.Second

// Network is one node on one network: an identity, its connections and what it knows of the others. All methods are safe
// for concurrent use.
type Network struct {
	node *node.Node
}

func init() { node.Of = func(network any) *node.Node { return network.(*Network).node } }

// New opens a node on the network of the given name: all nodes that use the same name are on one network. Text of
// exactly 64 hexadecimal digits is taken as the network id itself; see [id.Of]. White space around a name does not
// count, nor does what else editors and shells add to text: docs/network.md has the rules for all names and secrets.
//
// New returns once the node listens. It never waits for peers, relays or the internet; ctx bounds only the call. Without
// options the node has a fresh random identity, reach [Host], and lives until [Network.Close].
func New(ctx context.Context, network string, opts ...Option) (*Network, error) {
	given := network
	if network = input.Setting(given); network == "" {
		return nil, fmt.Errorf("mosaik: open: the network name is empty")
	}
	cfg := node.Config{
		Network:       id.Of(network),
		Called:        network,
		Name:          defaultName(),
		Reach:         transport.ReachHost,
		Registry:      true,
		NewHost:       p2p.New,
		ShutdownGrace: defaultShutdownGrace,
	}
	if text := input.Setting(os.Getenv(ReachEnv)); text != "" {
		reach, err := transport.ParseReach(text)
		if err != nil {
			return nil, fmt.Errorf("mosaik: open: environment variable %s: %w", ReachEnv, err)
		}
		cfg.Reach = reach
	}
	for i, o := range opts {
		if o == nil {
			return nil, fmt.Errorf("mosaik: open: option %d is nil", i)
		}
		if err := o(&cfg); err != nil {
			return nil, fmt.Errorf("mosaik: open: %w", err)
		}
	}
	if cfg.Peers == nil {
		if err := addPeers(&cfg, os.Getenv(PeersEnv)); err != nil {
			return nil, fmt.Errorf("mosaik: open: environment variable %s: %w", PeersEnv, err)
		}
	}
	if len(cfg.DHTRouters) == 0 {
		if err := addRouters(&cfg, os.Getenv(DHTRoutersEnv)); err != nil {
			return nil, fmt.Errorf("mosaik: open: environment variable %s: %w", DHTRoutersEnv, err)
		}
	}
	if err := applyMDNSEnv(&cfg, os.Getenv(MDNSEnv)); err != nil {
		return nil, fmt.Errorf("mosaik: open: environment variable %s: %w", MDNSEnv, err)
	}
	if err := applySecretEnv(&cfg); err != nil {
		return nil, fmt.Errorf("mosaik: open: %w", err)
	}
	if cfg.Key == nil {
		_, key, err := ed25519.GenerateKey(rand.Reader)
		if err != nil {
			return nil, fmt.Errorf("mosaik: open: make an identity: %w", err)
		}
		cfg.Key, cfg.Ephemeral = key, true
	}
	self := id.PeerIDOf(cfg.Key)
	cfg.Names = names.NewTable()
	cfg.Names.Set(self, cfg.Name)
	if err := setLog(&cfg, network, self); err != nil {
		return nil, fmt.Errorf("mosaik: open: %w", err)
	}
	input.Tell(cfg.Logger, "network", given, network)
	for _, tag := range cfg.Tags {
		input.Tell(cfg.Logger, "tag", tag, input.Setting(tag))
	}
	warnIfOpen(&cfg)
	cfg.Sources = append(cfg.Sources, sources(&cfg)...)
	n, err := node.Open(ctx, cfg)
	if err != nil {
		return nil, err
	}
	if len(cfg.TicketFiles) > 0 {
		if _, err := node.Attach(n, "ticket files", startTicketFiles); err != nil {
			return nil, err
		}
	}
	return &Network{node: n}, nil
}

// ID returns the node's identity.
func (n *Network) ID() PeerID { return n.node.ID() }

// EphemeralKey reports whether the node made its private key when it opened: it is in the memory of this process only, and
// ends with it. It is false with [WithKeyFile], [WithSeed] and [WithPrivateKey]. Package tickets/attest needs to know.
func (n *Network) EphemeralKey() bool { return n.node.Ephemeral }

// Addr returns the node's identity and the addresses at which others can reach it now. Hand it to another node's
// [WithBootstrap] or to its Discovery().Dial, or any of the addresses, without the identity, to [WithPeers].
func (n *Network) Addr() PeerAddr { return n.node.Host.Addr() }

// NetworkID returns the id that the network name stands for.
func (n *Network) NetworkID() id.ID { return n.node.Network }

// Discovery returns the node's view of the network.
func (n *Network) Discovery() *discovery.Discovery { return n.node.Disc }

// Status describes the node, the peers that it sees, and the groups and streams on it. It has a stable JSON form. It
// works on a closed network too, which has no groups and streams any more.
func (n *Network) Status() status.Node { return n.node.Status() }

// StatusOf asks another node for its status. Every node of the network may ask, and none shows keys, tickets or data.
// In the answer Peers has only those that the node cannot reach. It takes ten seconds at most.
func (n *Network) StatusOf(ctx context.Context, peer PeerID) (status.Node, error) {
	return n.node.StatusOf(ctx, peer)
}

// Close leaves the network in order: groups hand over leadership and leave, streams end, a signed departure is spread,
// connections are closed with a goodbye, and all goroutines of the node are waited for. It takes at most about ten
// seconds, some more if functions do not end by themselves, and longer only while the last copy of a group's state is
// handed over. It is idempotent, and every call returns after the node is gone. Later use of anything that belongs to the
// node fails.
func (n *Network) Close() error { return n.node.Close() }
