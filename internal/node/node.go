// Package node implements a running node: its transport, its discovery and the services attached to it. Package mosaik
// wraps it as the public Network type, and services such as streams and groups access it through [Of].
package node

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.opentelemetry.io/otel/trace"

	"github.com/mosaik-go/mosaik/discovery"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/logqueue"
	"github.com/mosaik-go/mosaik/internal/base/metric"
	"github.com/mosaik-go/mosaik/internal/base/names"
	"github.com/mosaik-go/mosaik/internal/base/sentinel"
	"github.com/mosaik-go/mosaik/internal/base/tracing"
	"github.com/mosaik-go/mosaik/internal/net/agent"
	"github.com/mosaik-go/mosaik/internal/net/transport"
	"github.com/mosaik-go/mosaik/internal/policy/flow"
	"github.com/mosaik-go/mosaik/internal/policy/memory"
	"github.com/mosaik-go/mosaik/status"
)

// ErrClosed reports that the node is closed.
var ErrClosed = sentinel.New(sentinel.Closed, "mosaik: network closed")

// ErrUnsent reports that a producer of a stream was closed before its consumers had received all items.
var ErrUnsent = errors.New("streams: closed with items that were not sent")

// ErrLastCopy reports that a service held the last copy of state that other nodes still needed. Package groups returns
// it. It is defined here so that package testnet, which closes all nodes at once, can ignore it.
var ErrLastCopy = errors.New("groups: the last member that had the state has left")

// Config configures a node. The options of package mosaik populate it.
type Config struct {
	Network     id.ID
	NetworkName string       // name from which Network is derived; empty if unknown
	Name        string       // display name of the node
	Zone        string       // failure domain of the node, in lower case; empty if it has none
	Names       *names.Table // names of peers; if nil, Open creates a table
	Key         ed25519.PrivateKey
	MaxDowntime time.Duration // see mosaik.WithMaxDowntime; zero selects the default
	Members     int           // see mosaik.WithMembers; zero if the node has no number
	Ephemeral   bool          // Key was generated for this node and is not stored
	Reach       transport.Reach
	Listen      []string
	Advertise   []string
	Bootstrap   []id.PeerAddr
	Peers       []string // peer addresses without ids; nil if none were configured
	Tags        []string
	Secret      string
	Storage     logstore.Store    // nil keeps the logs of groups in memory
	AddressBook agent.AddressBook // if nil, peer addresses are saved only in a durable store
	Logger      *slog.Logger      // must not be nil
	LogQueue    *logqueue.Queue   // the queue that Logger writes to; may be nil
	Metrics     prometheus.Registerer
	Tracing     trace.TracerProvider // nil disables tracing
	Discovery   discovery.Config

	// MemoryLimit is the limit of the process at its start, which sizes buffers; Node.Memory has the current limit.
	// HasMemoryLimit reports that an option has set it, possibly to zero.
	MemoryLimit    memory.Limit
	HasMemoryLimit bool
	// ReserveFiles limits the HTTP connections even without a memory limit. The commands set it.
	ReserveFiles bool

	// AggregateMetrics merges the series of groups and collections.
	AggregateMetrics bool

	TicketFiles []string // paths of files with tickets for the node's peer entry

	FormerSecrets []string // also accepted from peers during a secret rotation
	OpenNetwork   bool     // the node may reach other hosts without a secret
	LoopbackOnly  bool     // the node's secret is too short, or it has neither a secret nor that permission
	SpansHosts    bool     // the node may have peers on other hosts, which the same-host registry does not list

	WithoutRelaying    bool // do not relay connections for other peers
	WithoutPortMapping bool // do not request port mappings from a router

	Heartbeat, DeadAfter time.Duration // for connections; zero means the transport's defaults

	IncarnationStore transport.IncarnationStore // persists the node's incarnation; may be nil
	Clock            func() time.Time           // the wall clock; nil means time.Now

	// NewHost opens the transport. Package mosaik sets it to the libp2p host; test networks replace it.
	NewHost func(transport.Config) (transport.Host, error)
	// Registry enables the same-host registry.
	Registry bool
	// DHTRouters lists the bootstrap nodes of the DHT. If it is empty, well-known public routers are used.
	DHTRouters []string
	// WithoutDHT disables the DHT for a node with reach Internet.
	WithoutDHT bool
	// WithoutMDNS turns Multicast DNS off.
	WithoutMDNS bool
	// Sources discover peers in addition to the registry. They must not be shared with other nodes.
	Sources []agent.Source
	// Unlisted keeps the node out of the catalogs of its peers. The node sees its peers but offers no services.
	Unlisted bool
	// Transient marks a short-lived command that dials peers and does not need to be dialed. The node leaves port 4001
	// to long-running services and does not warn if it listens only on loopback. Unlisted implies Transient.
	Transient bool
	// ShutdownGrace limits how long Close waits for a graceful shutdown. Drain and the services share three quarters of it,
	// and discovery gets the rest. Each service gets at least a tenth, even if the shared part is used up.
	ShutdownGrace time.Duration
}

// SetMemoryLimit sets the limit, which then takes precedence over the environment.
func (c *Config) SetMemoryLimit(l memory.Limit) { c.MemoryLimit, c.HasMemoryLimit = l, true }

// Node is a running node.
type Node struct {
	Config
	Host   transport.Host
	Disc   *discovery.Discovery // the public side of discovery
	Agent  agent.Agent          // the side of discovery that the node and its services use
	Tracer *tracing.Tracer      // nil if tracing is disabled

	// Memory is nil without a memory limit.
	Memory *memory.Budget

	// Windows limits the growth of the receive windows of all services.
	Windows flow.Budget

	// OpeningStored is set on a storage node until it has opened the run-time collections in its store, which needs a quorum.
	OpeningStored atomic.Bool

	// ListUnused is set on a storage node; see [Node.UnusedCollections]. The function returns the groups of the run-time
	// collections that are deleted or not yet created, and the storage nodes.
	ListUnused atomic.Pointer[func() (groups map[id.ID]bool, storageNodes []id.PeerID)]

	// RetainingBackups counts the running backups that keep replaced or deleted values in memory while the memory is short.
	RetainingBackups atomic.Int64

	httpURL atomic.Pointer[string] // see SetHTTP

	metrics       *metrics
	statusLimiter *statusLimiter // limits incoming status requests

	// mu guards services, closing and steps.
	mu       sync.Mutex
	services []attached // in order of attachment
	closing  bool
	steps    []*closeStep // in the order in which Close has started them

	drain drainState

	stopping atomic.Bool   // set by the first call of Close or Kill
	done     chan struct{} // closed when Close or Kill has finished
	closeErr error         // returned by later calls of Close; written before done is closed
}

// Of returns the node of a *mosaik.Network. Package mosaik sets this variable, so that other packages of the module can
// access the node without a public method.
var Of func(network any) *Node

// Service is a subsystem that is attached to a node. The node calls Close or Kill at most once.
type Service interface {
	// Describe adds the service's state to the node's status. It may be called at any time, even after Close.
	Describe(*status.Node)
	// Close shuts the service down gracefully within ctx and waits for its goroutines. If it has not returned a
	// quarter of ShutdownGrace after ctx is done, the node closes the remaining services; see [SelfTimed].
	Close(ctx context.Context) error
	// Kill stops the service without notifying peers, as if the process had crashed, and waits for its goroutines.
	Kill()
}

type attached struct {
	name    string
	service Service
}

// Open starts the transport and discovery. It does not wait for peers.
func Open(ctx context.Context, cfg Config) (*Node, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	if cfg.Names == nil {
		cfg.Names = names.NewTable()
	}
	cfg.Transient = cfg.Transient || cfg.Unlisted
	if cfg.Transient && len(cfg.Listen) == 0 && cfg.Reach != transport.ReachHost {
		cfg.Listen = []string{":0"}
	}
	m, err := newMetrics(&cfg)
	if err != nil {
		cfg.LogQueue.Flush()
		return nil, fmt.Errorf("mosaik: open: %w", err)
	}
	n := &Node{Config: cfg, metrics: m, statusLimiter: newStatusLimiter(), done: make(chan struct{})}
	n.drain = drainState{work: make(map[*work]struct{}), done: make(chan struct{})}
	n.Windows.Limit = 2 * cfg.MemoryLimit.Buffer(flow.NodeLimit/2)
	host, err := cfg.NewHost(transport.Config{
		Network:     cfg.Network,
		NetworkName: cfg.NetworkName,
		Key:         cfg.Key,
		Reach:       cfg.Reach,
		Listen:      cfg.Listen,
		Secret:      cfg.Secret,
		Names:       cfg.Names,
		Logger:      cfg.Logger,
		Metrics:     cfg.Metrics,

		FormerSecrets: cfg.FormerSecrets,
		LoopbackOnly:  cfg.LoopbackOnly,
		MemoryLimit:   cfg.MemoryLimit.Bytes,

		Transient:          cfg.Transient,
		WithoutRelaying:    cfg.WithoutRelaying,
		WithoutPortMapping: cfg.WithoutPortMapping,

		Heartbeat:        cfg.Heartbeat,
		DeadAfter:        cfg.DeadAfter,
		Advertise:        cfg.Advertise,
		IncarnationStore: cfg.IncarnationStore,
		Clock:            cfg.Clock,
	})
	if err != nil {
		cfg.LogQueue.Flush()
		return nil, fmt.Errorf("mosaik: open transport: %w", err)
	}
	n.Host = host
	n.Tracer = tracing.New(cfg.Tracing, metric.Label(cfg.NetworkName, cfg.Network), cfg.Names.Describe(host.ID()), cfg.Logger)
	n.Disc, n.Agent, err = agent.Start[*discovery.Discovery](agent.Env{
		Host:        host,
		Key:         cfg.Key,
		Network:     cfg.Network,
		NetworkName: cfg.NetworkName,
		Name:        cfg.Name,
		Names:       cfg.Names,
		Bootstrap:   cfg.Bootstrap,
		Peers:       cfg.Peers,
		Tags:        cfg.allTags(),
		Registry:    cfg.Registry,
		Sources:     cfg.Sources,
		Unlisted:    cfg.Unlisted,
		Transient:   cfg.Transient,
		Book:        cfg.AddressBook,
		Logger:      cfg.Logger,
		Metrics:     cfg.Metrics,
		Clock:       cfg.Clock,
	}, cfg.Discovery)
	if err != nil {
		err = errors.Join(fmt.Errorf("mosaik: start discovery: %w", err), host.Close())
		cfg.LogQueue.Flush()
		return nil, err
	}
	n.metrics.opened(n.Disc.Catalog().Local().StartedAt())
	if cfg.MemoryLimit.Bytes != 0 {
		if _, err := Attach(n, "memory", startMemoryService); err != nil {
			return nil, errors.Join(fmt.Errorf("mosaik: open: %w", err), n.Close())
		}
	}
	if !cfg.Unlisted {
		host.Handle(protocolStatus, n.serveStatus)
		host.Handle(protocolHeldGroups, n.ServeIDs(0, n.heldGroups))
		host.Handle(protocolBackupSession, n.serveBackupSession)
		host.Handle(protocolMerge, n.serveMerge)
		host.Handle(protocolRecover, n.serveRecover)
		host.Handle(protocolTime, n.serveTime)
		host.Handle(protocolVerify, n.serveVerify)
	}
	if n.missedDefaultPort() {
		_, _ = Attach(n, "port check", startPortCheck) // fails only on a closed node
	}
	return n, nil
}

// ID returns the node's identity.
func (n *Node) ID() id.PeerID { return n.Host.ID() }

// Attach returns the service with the given name, and calls start to create it on first use. start runs under the
// node's lock, so it must not block or call Attach. Once Close has drained the node, Attach fails with [ErrClosed].
func Attach[S Service](n *Node, name string, start func(*Node) (S, error)) (S, error) {
	var none S
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.closing {
		return none, ErrClosed
	}
	for _, a := range n.services {
		if a.name == name {
			return a.service.(S), nil
		}
	}
	s, err := start(n)
	if err != nil {
		return none, err
	}
	n.services = append(n.services, attached{name, s})
	return s, nil
}
