// Package mosaik builds distributed systems that organize themselves. It is a library: programs that open the same
// network name discover each other and share state without a coordinator, broker or database to operate. Nodes can run
// on one host, on a LAN or across the internet, and all connections are encrypted and authenticated.
//
// [New] starts a node:
//
//	net, err := mosaik.New(ctx, "shop")
//	if err != nil {
//		return err
//	}
//	defer net.Close()
//
// The other packages take the resulting [Network] as an argument. For example, every node that runs the following code
// shares one replicated map:
//
//	stock, err := collections.NewMap[string, int](net, "stock")
//	if err != nil {
//		return err
//	}
//	_, err = stock.Put(ctx, "apples", 12)
//
// # Packages
//
//   - [github.com/mosaik-go/mosaik/collections] provides replicated maps, sets, lists, cells, job queues, locks and logs.
//   - [github.com/mosaik-go/mosaik/jobs] runs background jobs with retries, schedules and results. It is the simplest
//     API for a job queue.
//   - [github.com/mosaik-go/mosaik/groups] replicates your own state machine with Raft. It handles bootstrap, leader
//     election and membership changes.
//   - [github.com/mosaik-go/mosaik/streams] provides typed publish and subscribe with backpressure.
//   - [github.com/mosaik-go/mosaik/functions] provides typed, load-balanced RPC.
//   - [github.com/mosaik-go/mosaik/discovery] maintains the catalog of peers and reports joins and departures.
//   - [github.com/mosaik-go/mosaik/tickets] restricts access by credentials, such as JWTs or hardware attestation.
//   - [github.com/mosaik-go/mosaik/web] serves a dashboard and an HTTP API for programs in other languages.
//   - [github.com/mosaik-go/mosaik/testnet] runs networks inside tests, with simulated faults and virtual time.
//
// The mosaik command, in cmd/mosaik, inspects and operates a running network.
//
// # Deployment
//
// By default, a node has a random identity, discovers only nodes on the same host and keeps all state in memory. Use
// [WithReach], [WithPeers] and [WithSecret] to connect hosts, and [WithKeyFile] with [WithStorage] to keep state across
// restarts. To bootstrap groups and collections, several hosts need either the complete list of peers or [WithMembers].
// [WithLogger], [WithMetrics], [WithTracing] and [Network.Status] make a node observable.
//
// # Security
//
// On one host, the network name is enough to join. A node that reaches other hosts needs a secret; see [WithSecret].
// Groups have separate keys, and tickets can restrict groups, collections, streams and functions further. Admitted
// nodes trust each other: mosaik tolerates crashes and partitions, but not Byzantine faults.
//
// # Errors
//
// The error of a failed write or call reports whether it had an effect. groups.ErrNotApplied and functions.ErrNotBegun
// mean that it had none and is safe to retry. ErrOutcomeUnknown means that it may have taken effect. errors.Is treats
// the corresponding errors of all packages as equivalent, and does the same for [ErrClosed].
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
	"github.com/mosaik-go/mosaik/internal/base/input"
	"github.com/mosaik-go/mosaik/internal/base/names"
	"github.com/mosaik-go/mosaik/internal/net/transport"
	"github.com/mosaik-go/mosaik/internal/net/transport/p2p"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/internal/policy/memory"
	"github.com/mosaik-go/mosaik/status"
)

// PeerID identifies a node; see [id.PeerID].
type PeerID = id.PeerID

// PeerAddr is a peer id with the addresses of the peer; see [id.PeerAddr].
type PeerAddr = id.PeerAddr

// ParsePeerAddr parses the string form of a [PeerAddr].
func ParsePeerAddr(text string) (PeerAddr, error) { return id.ParsePeerAddr(text) }

// ErrClosed reports that the network is closed. errors.Is also matches it with the ErrClosed of packages collections,
// discovery, functions, groups, logstore and streams.
var ErrClosed = node.ErrClosed

// ErrIdentityInUse reports that a node with the same identity is already running on this host in the same network. The
// check uses the same-host registry. It detects nodes in other processes only on Linux and macOS.
var ErrIdentityInUse = discovery.ErrIdentityInUse

// Reach determines where a node listens and looks for peers.
type Reach uint8

const (
	// Host restricts a node to this host. The node listens on loopback addresses and discovers peers through a registry
	// in the user's runtime directory. Host is the default.
	Host Reach = iota + 1
	// LAN makes a node listen on all interfaces. It discovers peers with the same network name on the local links, such
	// as a switch or a Wi-Fi network, by Multicast DNS; see [WithoutMDNS].
	LAN
	// Internet is for nodes that must be reachable from anywhere. It works like [LAN] and also discovers peers through
	// the Mainline DHT; see [WithDHTRouters].
	Internet
)

// String returns "host", "lan" or "internet", which are the values of [ReachEnv].
func (r Reach) String() string { return transport.Reach(r).String() }

// ReachEnv is the environment variable that sets the default reach to host, lan or internet, so that the same binary
// can run on a laptop and in production. [WithReach] takes precedence.
const ReachEnv = "MOSAIK_REACH"

// PeersEnv is the environment variable that lists peer addresses in the format of [WithPeers]. It applies if no address
// was passed to that option.
const PeersEnv = "MOSAIK_PEERS"

// DHTRoutersEnv is the environment variable that lists DHT routers in the format of [WithDHTRouters]. It applies if no
// address was passed to that option.
const DHTRoutersEnv = "MOSAIK_DHT_ROUTERS"

// defaultShutdownGrace limits how long Close waits for a graceful shutdown.
const defaultShutdownGrace = 10 * time.Second

// Network is one node of a network, with its identity, its connections and its view of its peers. All methods are safe
// for concurrent use.
type Network struct {
	node *node.Node
}

func init() { node.Of = func(network any) *node.Node { return network.(*Network).node } }

// New starts a node in the network with the given name. All nodes that use the same name form one network. A name of
// exactly 64 hexadecimal digits is used as the network id itself; see [id.Of]. Names and secrets are normalized, which
// removes surrounding white space, quotes and other artifacts of editors and shells; docs/reference/network.md lists
// the rules.
//
// New returns once the node is listening. It never waits for peers, relays or the internet, and ctx applies only to the
// call. The node runs until [Network.Close]. Without options it has a new random identity and reach [Host].
//
// New fails if the node would reach beyond loopback, unless it has a secret of at least 16 characters, or has
// [WithOpenNetwork] and no secret. A node reaches beyond loopback with reach [Internet], or if it listens on, advertises
// or is given a peer at an address other than a loopback address or localhost. With reach [LAN], it listens on all
// interfaces by default. A node that starts without either never dials another host, even if it remembers or learns its
// address.
func New(ctx context.Context, network string, opts ...Option) (*Network, error) {
	network = input.Setting(network)
	if network == "" {
		return nil, fmt.Errorf("mosaik: open: the network name is empty")
	}
	cfg := node.Config{
		Network:       id.Of(network),
		NetworkName:   network,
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
	if zone := input.Setting(os.Getenv(ZoneEnv)); zone != "" && cfg.Zone == "" {
		if err := setZone(&cfg, zone); err != nil {
			return nil, fmt.Errorf("mosaik: open: environment variable %s: %w", ZoneEnv, err)
		}
	}
	if err := applyMembersEnv(&cfg, os.Getenv(MembersEnv)); err != nil {
		return nil, fmt.Errorf("mosaik: open: environment variable %s: %w", MembersEnv, err)
	}
	if !cfg.HasMemoryLimit {
		limit, err := memory.LimitFromEnv(memory.Limit{})
		if err != nil {
			return nil, fmt.Errorf("mosaik: open: %w", err)
		}
		cfg.MemoryLimit = limit
	}
	if err := applyMDNSEnv(&cfg, os.Getenv(MDNSEnv)); err != nil {
		return nil, fmt.Errorf("mosaik: open: environment variable %s: %w", MDNSEnv, err)
	}
	if err := applySecretEnv(&cfg); err != nil {
		return nil, fmt.Errorf("mosaik: open: %w", err)
	}
	if err := requireSecret(&cfg); err != nil {
		return nil, fmt.Errorf("mosaik: open: %w", err)
	}
	cfg.SpansHosts = cfg.Reach != transport.ReachHost || beyondLoopback(&cfg) != ""
	if cfg.Key == nil {
		_, key, err := ed25519.GenerateKey(rand.Reader)
		if err != nil {
			return nil, fmt.Errorf("mosaik: open: generate a key: %w", err)
		}
		cfg.Key, cfg.Ephemeral = key, true
	}
	self := id.PeerIDOf(cfg.Key)
	cfg.Names = names.NewTable()
	cfg.Names.Set(self, cfg.Name)
	if err := configureLogger(&cfg, network, self); err != nil {
		return nil, fmt.Errorf("mosaik: open: %w", err)
	}
	warnIfSecretOptional(&cfg)
	cfg.Sources = append(cfg.Sources, sources(&cfg)...)
	n, err := node.Open(ctx, cfg)
	if err != nil {
		return nil, err
	}
	if len(cfg.TicketFiles) > 0 {
		files, err := node.Attach(n, "ticket files", startTicketFiles)
		if err != nil {
			return nil, err
		}
		n.ReportCredentials(files.credentials)
	}
	return &Network{node: n}, nil
}

// ID returns the node's identity.
func (n *Network) ID() PeerID { return n.node.ID() }

// EphemeralKey reports whether the node generated its private key at startup, so that the key exists only in the memory
// of this process. It returns false with [WithKeyFile], [WithSeed] and [WithPrivateKey]. Package tickets/attest relies
// on it.
func (n *Network) EphemeralKey() bool { return n.node.Ephemeral }

// Addr returns the node's id and the addresses at which peers can currently reach it. Pass the result to another node's
// [WithBootstrap] or Discovery().Dial, or pass any single address to [WithPeers].
func (n *Network) Addr() PeerAddr { return n.node.Host.Addr() }

// NetworkID returns the id that is derived from the network name.
func (n *Network) NetworkID() id.ID { return n.node.Network }

// Discovery returns the node's view of the network.
func (n *Network) Discovery() *discovery.Discovery { return n.node.Disc }

// Status describes the node, its peers, and its groups, streams and functions. The result has a stable JSON form.
// Status also works after Close, but then lists no groups or streams.
func (n *Network) Status() status.Node { return n.node.Status() }

// StatusOf requests the status of another node, with a timeout of ten seconds. Every node of the network may request
// it, and it contains no keys, tickets or data. In the response, Peers lists only the peers that the node cannot reach.
func (n *Network) StatusOf(ctx context.Context, peer PeerID) (status.Node, error) {
	return n.node.StatusOf(ctx, peer)
}

// Close leaves the network gracefully. First, functions, worker pools, Cursor.Run and the HTTP API stop accepting work.
// Their running handlers can still use the network, and are canceled at the shutdown limit of 7.5 s. If a function, job or
// batch is still running two seconds later, Close releases none of the node's locks, which then expire as after a crash.
//
// Then groups transfer leadership, leave, and wait for a function of Lead for up to the same limit. Streams are closed, a signed
// departure is announced, and the connections are closed. Afterwards, operations on the node's handles fail.
//
// Close can therefore take about 15 s. It takes a few seconds longer for each other component that the program's code
// blocks, and can take much longer while it transfers the last copy of a group's state or items that were published over HTTP.
// It is idempotent, and every call waits until the node has stopped. Close also waits for handlers, so a handler must call
// it in a new goroutine.
//
// When Close returns, the node's goroutines have exited, except those that are blocked in the program's code or in a store.
// The error then names the blocked function or component, and wraps groups.ErrMachineBusy if a group cannot release its log.
// It does not report log handlers, or the handlers of calls such as RunPool and Lead, which wait for their handlers themselves.
func (n *Network) Close() error { return n.node.Close() }
