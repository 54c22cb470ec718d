// Package node is what a running node is made of: its transport, its discovery and the services attached to it. The
// public package mosaik wraps it; streams and groups reach the node through it. Programs outside this module cannot
// name it.
package node

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.opentelemetry.io/otel/trace"

	"github.com/mosaik-go/mosaik/discovery"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/agent"
	"github.com/mosaik-go/mosaik/internal/logqueue"
	"github.com/mosaik-go/mosaik/internal/metric"
	"github.com/mosaik-go/mosaik/internal/names"
	"github.com/mosaik-go/mosaik/internal/sentinel"
	"github.com/mosaik-go/mosaik/internal/tracing"
	"github.com/mosaik-go/mosaik/internal/transport"
	"github.com/mosaik-go/mosaik/status"
)

// ErrClosed reports that the node is closed.
var ErrClosed = sentinel.New(sentinel.Closed, "mosaik: network closed")

// ErrLastCopy reports that a service held the last copy of something that others still wanted. Package groups returns it;
// it is here for test networks, which end all nodes at once.
var ErrLastCopy = errors.New("groups: the last member that had the state has left")

// Config is everything a node is opened with. The functional options of package mosaik fill it in.
type Config struct {
	Network   id.ID
	Called    string       // the text that the network's id comes from; empty if unknown
	Name      string       // of the node, readable
	Names     *names.Table // what peers call themselves; nil: made by Open
	Key       ed25519.PrivateKey
	Ephemeral bool // Key was made for this node and is nowhere else
	Reach     transport.Reach
	Listen    []string
	Advertise []string
	Bootstrap []id.PeerAddr
	Peers     []string // addresses to contact; nil: none were given
	Tags      []string
	Secret    string
	Storage   logstore.Store    // nil: groups live in memory
	Book      agent.AddressBook // nil: the addresses of peers are kept in durable stores alone
	Logger    *slog.Logger      // never nil after defaults
	LogQueue  *logqueue.Queue   // behind Logger; nil: none
	Metrics   prometheus.Registerer
	Tracing   trace.TracerProvider // nil: the node does not trace
	Discovery discovery.Config

	// GivenSecret is the secret before it was cleaned. Nodes of earlier versions prove to know that.
	GivenSecret string

	TicketFiles []string // with tickets for the node's entry

	FormerSecrets []string // that also let peers in, while the network changes its secret

	WithoutRelaying    bool // lead no connections of others
	WithoutPortMapping bool // ask no router to pass ports on

	Heartbeat, DeadAfter time.Duration // of connections; zero: the transport's defaults

	Memory transport.Memory // of the node's last incarnation; nil: none
	Clock  func() time.Time // the wall clock; nil: time.Now

	// NewHost opens the transport. Package mosaik sets it to the libp2p host; test networks replace it.
	NewHost func(transport.Config) (transport.Host, error)
	// Registry says whether the same-host registry is used.
	Registry bool
	// DHTRouters are nodes of the DHT to begin with; empty: well-known public ones.
	DHTRouters []string
	// WithoutDHT keeps a node that the internet may know of out of the DHT.
	WithoutDHT bool
	// WithoutMDNS turns Multicast DNS off.
	WithoutMDNS bool
	// Sources are other ways to find peers than the registry. Each belongs to this node alone.
	Sources []agent.Source
	// Unlisted keeps the node out of the catalogs of others: it sees them, and offers nothing.
	Unlisted bool
	// Passing is for commands, which dial others and need not be dialled: the node leaves port 4001 to services, and does
	// not warn that it listens on loopback only. Unlisted nodes are like that, too.
	Passing bool
	// ShutdownGrace bounds how long Close waits for services and discovery to depart in order; three quarters of it are
	// for the services. A service that comes after one that used them up still has a tenth.
	ShutdownGrace time.Duration
}

// Node is a running node.
type Node struct {
	Config
	Host   transport.Host
	Disc   *discovery.Discovery // what programs see of discovery
	Agent  agent.Agent          // what the node and its services see of it
	Tracer *tracing.Tracer      // nil: the node does not trace

	count   *metrics
	answers *answers   // to questions for the node's status
	saving  sync.Mutex // held while a backup is given

	mu       sync.Mutex
	services []attached // in order of attachment
	closing  bool

	ended    chan struct{} // closed when Close or Kill is done
	closeErr error         // of later calls; written before ended is closed
}

// Of returns the node of a *mosaik.Network. Package mosaik sets it: the packages of this module reach the node this
// way, and programs see no method for it.
var Of func(network any) *Node

// Service is a subsystem that lives on a node. Close departs in order, within ctx, and waits; Kill stops at once
// without a word to anyone, as if the process had died, and waits too. Each is called at most once. Describe adds what
// the service does to the node's status, at any time, also after its end.
type Service interface {
	Describe(*status.Node)
	Close(ctx context.Context) error
	Kill()
}

type attached struct {
	name    string
	service Service
}

// Open starts the transport and discovery. It does not wait for the outside world.
func Open(ctx context.Context, cfg Config) (*Node, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	if cfg.Names == nil {
		cfg.Names = names.NewTable()
	}
	cfg.Passing = cfg.Passing || cfg.Unlisted
	if cfg.Passing && len(cfg.Listen) == 0 && cfg.Reach != transport.ReachHost {
		cfg.Listen = []string{":0"}
	}
	count, err := newMetrics(&cfg)
	if err != nil {
		cfg.LogQueue.Flush()
		return nil, fmt.Errorf("mosaik: open: %w", err)
	}
	n := &Node{Config: cfg, count: count, answers: newAnswers(), ended: make(chan struct{})}
	host, err := cfg.NewHost(transport.Config{
		Network:     cfg.Network,
		Called:      cfg.Called,
		Key:         cfg.Key,
		Reach:       cfg.Reach,
		Listen:      cfg.Listen,
		Secret:      cfg.Secret,
		GivenSecret: cfg.GivenSecret,
		Names:       cfg.Names,
		Logger:      cfg.Logger,
		Metrics:     cfg.Metrics,

		FormerSecrets: cfg.FormerSecrets,

		Passing:            cfg.Passing,
		WithoutRelaying:    cfg.WithoutRelaying,
		WithoutPortMapping: cfg.WithoutPortMapping,

		Heartbeat: cfg.Heartbeat,
		DeadAfter: cfg.DeadAfter,
		Advertise: cfg.Advertise,
		Memory:    cfg.Memory,
		Clock:     cfg.Clock,
	})
	if err != nil {
		cfg.LogQueue.Flush()
		return nil, fmt.Errorf("mosaik: open transport: %w", err)
	}
	n.Host = host
	n.Tracer = tracing.New(cfg.Tracing, metric.Label(cfg.Called, cfg.Network), cfg.Names.Describe(host.ID()), cfg.Logger)
	n.Disc, n.Agent, err = agent.Start[*discovery.Discovery](agent.Env{
		Host:        host,
		Key:         cfg.Key,
		Network:     cfg.Network,
		NetworkName: cfg.Called,
		Name:        cfg.Name,
		Names:       cfg.Names,
		Bootstrap:   cfg.Bootstrap,
		Peers:       cfg.Peers,
		Tags:        cfg.Tags,
		Registry:    cfg.Registry,
		Sources:     cfg.Sources,
		Unlisted:    cfg.Unlisted,
		Transient:   cfg.Passing,
		Book:        cfg.Book,
		Logger:      cfg.Logger,
		Metrics:     cfg.Metrics,
		Clock:       cfg.Clock,
	}, cfg.Discovery)
	if err != nil {
		err = errors.Join(fmt.Errorf("mosaik: start discovery: %w", err), host.Close())
		cfg.LogQueue.Flush()
		return nil, err
	}
	n.count.opened(n.Disc.Catalog().Local().StartedAt())
	if !cfg.Unlisted {
		host.Handle(protocolStatus, n.answer)
		host.Handle(protocolBackup, n.giveBackup)
		host.Handle(protocolMerge, n.serveMerge)
	}
	if n.lostPort() {
		_, _ = Attach(n, "port check", startPortCheck) // fails on a closed node only
	}
	return n, nil
}

// ID returns the node's identity.
func (n *Node) ID() id.PeerID { return n.Host.ID() }

// Attach returns the service of the given name, starting it with start if it is not there yet. start runs under a lock:
// it must not block and must not attach. After Close it fails with [ErrClosed].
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

// Close departs in order: services in reverse order of attachment, then discovery, then the transport. It waits for all
// goroutines of the node and is idempotent; every caller waits for the one close.
func (n *Node) Close() error {
	services, first := n.stopAttaching()
	if !first {
		<-n.ended
		return n.closeErr
	}
	defer close(n.ended)
	end := time.Now().Add(n.ShutdownGrace * 3 / 4) // of the services
	var errs []error
	for _, a := range services {
		// A function may run until the end, and the locks that it needed are to be free soon after it.
		ctx, cancel := context.WithTimeout(context.Background(), max(time.Until(end), n.ShutdownGrace/10))
		if err := a.service.Close(ctx); err != nil {
			errs = append(errs, fmt.Errorf("close %s: %w", a.name, err))
		}
		cancel()
	}
	ctx, cancel := context.WithTimeout(context.Background(), n.ShutdownGrace/4) // whatever the services needed
	defer cancel()
	if err := n.Agent.Close(ctx); err != nil {
		errs = append(errs, fmt.Errorf("close discovery: %w", err))
	}
	if err := n.Host.Close(); err != nil {
		errs = append(errs, fmt.Errorf("close transport: %w", err))
	}
	n.count.closed()
	n.Tracer.Flush()
	n.LogQueue.Flush()
	n.closeErr = errors.Join(errs...)
	return n.closeErr
}

// Kill ends the node without a goodbye, as if its process had died: connections break, nothing departs. It waits for all
// goroutines of the node.
func (n *Node) Kill() {
	services, first := n.stopAttaching()
	if !first {
		<-n.ended
		return
	}
	defer close(n.ended)
	n.Host.Kill()
	for _, a := range services {
		a.service.Kill()
	}
	n.Agent.Kill()
	n.count.closed()
	n.Tracer.Flush()
	n.LogQueue.Flush()
	n.closeErr = ErrClosed
}

// stopAttaching refuses further services and returns those there are, last attached first. Only the first call ends the
// node; the others wait for it, on a channel, so that they do not hold up virtual time in tests.
func (n *Node) stopAttaching() (services []attached, first bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.closing {
		return nil, false
	}
	n.closing = true
	services = slices.Clone(n.services)
	slices.Reverse(services)
	return services, true
}
