package mosaik

import (
	"crypto/ed25519"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.opentelemetry.io/otel/trace"

	"github.com/mosaik-go/mosaik/discovery"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/input"
	"github.com/mosaik-go/mosaik/internal/base/names"
	"github.com/mosaik-go/mosaik/internal/net/transport"
	"github.com/mosaik-go/mosaik/internal/net/transport/p2p"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/internal/node/restoring"
)

// Option configures a node in [New]. New returns an error for a nil Option.
type Option func(*config) error

// config holds the settings of a node.
type config = node.Config

// WithSeed derives the node's identity from a string, so the same seed produces the same [PeerID] on every host. The
// seed is not normalized, so surrounding white space is significant. Any program that knows the seed can impersonate
// the node. Use it only for well-known nodes on trusted networks, and use [WithKeyFile] or [WithPrivateKey] elsewhere.
//
// Two nodes must never run with the same identity at the same time. If both are on one host, [New] fails with
// [ErrIdentityInUse]. Otherwise peers use the node that started last. The other node reports the conflict as a
// discovery.DuplicateIdentity event, in its log and in discovery.Status.
func WithSeed(seed string) Option {
	return func(c *node.Config) error {
		if seed == "" {
			return fmt.Errorf("WithSeed: the seed is empty")
		}
		digest := id.Of(seed)
		return setIdentity(c, "WithSeed", ed25519.NewKeyFromSeed(digest[:]))
	}
}

// WithPrivateKey sets the node's identity. The default is a new random key.
func WithPrivateKey(key ed25519.PrivateKey) Option {
	return func(c *node.Config) error {
		if len(key) != ed25519.PrivateKeySize {
			return fmt.Errorf("WithPrivateKey: the key has %d bytes, want %d", len(key), ed25519.PrivateKeySize)
		}
		if !key.Equal(ed25519.NewKeyFromSeed(key.Seed())) {
			return fmt.Errorf("WithPrivateKey: the public key does not match the private key")
		}
		return setIdentity(c, "WithPrivateKey", slices.Clone(key))
	}
}

// setIdentity sets the node's key. It fails if another option has set it, because the intent would be ambiguous.
func setIdentity(c *node.Config, option string, key ed25519.PrivateKey) error {
	if c.Key != nil {
		return fmt.Errorf("%s: another option has already set the identity", option)
	}
	c.Key = key
	return nil
}

// WithReach sets where the node listens and looks for peers: [Host], [LAN] or [Internet]. The default is the value of
// the environment variable MOSAIK_REACH, or else Host.
func WithReach(r Reach) Option {
	return func(c *node.Config) error {
		if r < Host || r > Internet {
			return fmt.Errorf("WithReach: unknown reach %d", uint8(r))
		}
		c.Reach = transport.Reach(r)
		return nil
	}
}

// WithListen replaces the default listen addresses. An address is a multiaddr, such as /ip4/0.0.0.0/tcp/4001 or
// /ip4/0.0.0.0/udp/4001/quic-v1, or host:port for both TCP and QUIC. With reach [Host], the default is free ports on
// loopback. Otherwise it is port 4001 on all interfaces, or free ports if 4001 is in use.
//
// Each string may contain several addresses, separated by commas, spaces or newlines. The option can be repeated, and
// duplicates are ignored.
func WithListen(addrs ...string) Option {
	return func(c *node.Config) error {
		all := splitAddrs(addrs)
		c.Listen = append(c.Listen, all...)
		return checkAddrs("WithListen", all, p2p.CheckListen)
	}
}

// WithAdvertise announces addresses at which peers can reach the node in addition to its listen addresses, such as the
// published port of a container or a port that a router forwards. An address is a multiaddr, or host:port for both TCP
// and QUIC; the host may be a DNS name. Advertised addresses come first in [Network.Addr]. The node announces at most
// 16 addresses in total.
//
// Each string may contain several addresses, as with [WithListen]. The option can be repeated.
func WithAdvertise(addrs ...string) Option {
	return func(c *node.Config) error {
		all := splitAddrs(addrs)
		c.Advertise = append(c.Advertise, all...)
		return checkAddrs("WithAdvertise", all, p2p.CheckAdvertised)
	}
}

// WithPeers sets the addresses of other nodes, such as 10.0.0.5:4001 or node-1.example. The default port is 4001. One
// reachable address is enough to discover all nodes. The list may include the node's own address, so all nodes can
// share one list. The node accepts any peer at an address that passes the check of the network secret, so a reinstalled
// host is found at its old address.
//
// DNS names are resolved repeatedly and may resolve to several hosts. A service name, such as _mosaik._tcp.example.com,
// is resolved through its SRV records. Unreachable addresses are logged and retried indefinitely, even while the node
// has other peers, so that a partitioned network reconnects. An address can also be a multiaddr, or the string form of
// a [PeerAddr], which is treated as in [WithBootstrap].
//
// A list of at least two hosts that includes this node also lets it bootstrap a group without a number of members, once all of
// those hosts have responded. Each entry must then stand for one host. Otherwise, see [WithMembers].
//
// Each string may contain any number of addresses, separated by commas, spaces or newlines. The option can be repeated.
// If no address is passed, the environment variable MOSAIK_PEERS applies; see [PeersEnv].
func WithPeers(addrs ...string) Option {
	return func(c *node.Config) error {
		if err := addPeers(c, addrs...); err != nil {
			return fmt.Errorf("WithPeers: %w", err)
		}
		return nil
	}
}

// WithBootstrap sets bootstrap peers by id and address; see [Network.Addr]. Unlike with [WithPeers], the node does not
// use a peer with a different id at such an address, and logs a warning. The option can be repeated.
func WithBootstrap(peers ...PeerAddr) Option {
	return func(c *node.Config) error {
		for i, p := range peers {
			if p.ID.IsZero() {
				return fmt.Errorf("WithBootstrap: peer %d has no id", i)
			}
		}
		c.Bootstrap = append(c.Bootstrap, peers...)
		return nil
	}
}

// WithDHTRouters sets the bootstrap nodes of the distributed hash table (DHT) in which a node with reach [Internet]
// announces itself and looks for peers. An address has the form 203.0.113.5:6881 or router.example; the default port is
// 6881. Without this option, the environment variable MOSAIK_DHT_ROUTERS applies; see [DHTRoutersEnv]. Without either,
// the node uses well-known routers of the public Mainline DHT, which BitTorrent clients also use. Participants of the
// DHT can see the addresses of the nodes, but not the network name.
//
// The routers' addresses determine the scope of the DHT. With routers on private addresses, it connects nodes on
// private addresses and never contacts a public address. With routers on loopback, it stays on this host.
//
// Each string may contain several addresses, as with [WithPeers]. The option can be repeated. It has no effect with
// another reach.
func WithDHTRouters(addrs ...string) Option {
	return func(c *node.Config) error {
		if err := addRouters(c, addrs...); err != nil {
			return fmt.Errorf("WithDHTRouters: %w", err)
		}
		return nil
	}
}

// WithoutDHT disables the DHT for a node with reach [Internet]. The node neither announces itself nor looks for peers
// there, so it needs [WithPeers] to find peers outside its LAN.
func WithoutDHT() Option {
	return func(c *node.Config) error {
		c.WithoutDHT = true
		return nil
	}
}

// WithName sets the node's display name, which appears in the logs, errors and status of all nodes. The default
// consists of the host name and the program name, such as db1/prices. A name is a single line of at most 64 bytes. It
// need not be unique, because it is always shown with a prefix of the [PeerID].
func WithName(name string) Option {
	return func(c *node.Config) error {
		name := input.Setting(name)
		if name == "" || !names.Valid(name) {
			return fmt.Errorf("WithName: %q is empty, contains unprintable characters or is longer than %d bytes", name, names.Max)
		}
		c.Name = name
		return nil
	}
}

// WithTags adds tags to the node's peer entry, so that other nodes can select it. The option can be repeated. An empty
// tag is an error.
func WithTags(tags ...string) Option {
	return func(c *node.Config) error {
		if slices.ContainsFunc(tags, func(tag string) bool { return input.Setting(tag) == "" }) {
			return fmt.Errorf("WithTags: a tag is empty")
		}
		c.Tags = append(c.Tags, tags...)
		return nil
	}
}

// WithSecret makes the network private. Connections are rejected unless both sides prove that they know the same
// secret, which they do without revealing it. Use a long, random secret, because an attacker who obtains a proof can
// guess the secret offline. Surrounding white space and quotes are removed. Without this option, the environment
// variable MOSAIK_SECRET applies; see [SecretEnv]. A node that reaches beyond loopback needs a secret of at least
// 16 characters; see [New].
func WithSecret(secret string) Option {
	return func(c *node.Config) error {
		clean := input.Setting(secret)
		if clean == "" {
			return fmt.Errorf("WithSecret: the secret is empty: check the file or variable that it comes from")
		}
		c.Secret = clean
		return nil
	}
}

// WithFormerSecret also accepts peers with another secret than the secret of [WithSecret], so that a running network
// can rotate its secret. Any two nodes with a secret in common can connect. Restart the nodes one at a time with the
// new and the former secret, and then once more without the former secret. A former secret may have fewer than
// 16 characters.
//
// The option can be passed up to three times. Without it, the environment variable MOSAIK_FORMER_SECRET applies; see
// [FormerSecretEnv]. [New] fails if the node has no current secret. To add a secret to an open network, use
// [WithSecretOptional].
func WithFormerSecret(secret string) Option {
	return func(c *node.Config) error {
		clean := input.Setting(secret)
		if clean == "" {
			return fmt.Errorf("WithFormerSecret: the secret is empty")
		}
		if len(c.FormerSecrets) >= transport.MaxFormerSecrets {
			return fmt.Errorf("WithFormerSecret: more than %d former secrets", transport.MaxFormerSecrets)
		}
		c.FormerSecrets = append(c.FormerSecrets, clean)
		return nil
	}
}

// WithStorage sets the store for the logs of the node's groups. By default, logs are kept in memory, and a restarted
// node rejoins as a new member. The store must not be nil. The node uses it until the network is closed, and does not
// close it.
func WithStorage(store logstore.Store) Option {
	return func(c *node.Config) error {
		if store == nil {
			return fmt.Errorf("WithStorage: the store is nil")
		}
		if err := restoring.Check(store); errors.Is(err, restoring.ErrUnfinished) { // the groups report a store that has failed
			return err
		}
		c.Storage = store
		return nil
	}
}

// WithLogger sets the node's logger, which receives all levels that it enables. By default, or if l is nil, the node
// logs only warnings and errors to [slog.Default]. slog.New(slog.DiscardHandler) silences the node.
//
// The handler receives one record at a time and may use the network. A handler that blocks, for example on a full pipe,
// does not stall the node: up to 1,024 records are queued, and further records are dropped and counted.
//
// The libp2p library has one logger for the whole process, which mosaik does not change. By default it writes errors to
// standard error; a program can replace it with gologshim.SetDefaultHandler.
func WithLogger(l *slog.Logger) Option {
	return func(c *node.Config) error {
		c.Logger = l
		return nil
	}
}

// WithMetrics registers the node's Prometheus metrics with r. Several networks in one process may share a registerer,
// because every series has a "network" label.
func WithMetrics(r prometheus.Registerer) Option {
	return func(c *node.Config) error {
		c.Metrics = r
		return nil
	}
}

// WithAggregatedMetrics merges the series of all groups into one set of series with the group_id "all", and does the same
// for each kind of collection except queues and logs. Use it on a node with thousands of groups, which otherwise exports
// about 70 series for each. Counters, histograms and sizes are summed, and the other gauges show the worst value of any
// group. The option has no effect without [WithMetrics].
func WithAggregatedMetrics() Option {
	return func(c *node.Config) error {
		c.AggregateMetrics = true
		return nil
	}
}

// WithTracing enables OpenTelemetry tracing of calls to groups, collections and functions, and of stream items. Pass
// the provider that creates the program's own spans; docs/reference/monitoring.md describes the spans of mosaik. By
// default, or if p is nil, tracing is disabled.
//
// A call is traced if its context has a sampled span. The program's sampler therefore decides once per request, and
// other nodes follow that decision. Function calls and stream items also carry the context's baggage and the ids of an
// unsampled span. A job without a trace starts its own. Nodes without this option add no spans, and propagate only the
// trace context of HTTP requests and of their collections' clients.
//
// mosaik never uses the global provider implicitly, so untraced networks pay nothing for tracing. To use the global
// provider, pass otel.GetTracerProvider().
func WithTracing(p trace.TracerProvider) Option {
	return func(c *node.Config) error {
		c.Tracing = p
		return nil
	}
}

// WithDiscovery changes intervals and limits of discovery; zero fields keep their defaults.
func WithDiscovery(cfg discovery.Config) Option {
	return func(c *node.Config) error {
		c.Discovery = cfg
		return nil
	}
}

// WithHeartbeat sets the interval between pings on a connection, and the time without any traffic after which the
// connection is closed. The defaults are 2 s and 6 s. Heartbeats detect peers that hang, lose power or are partitioned;
// over TCP, a crashed process is detected immediately without them. Shorter times detect failures sooner but cause more
// traffic, and below one second a busy host may mistake live peers for dead. Nodes may use different settings.
//
// Zero selects the default, which for deadAfter is at least three intervals. every must be at least 10 ms, and
// deadAfter must be at least twice every.
func WithHeartbeat(every, deadAfter time.Duration) Option {
	return func(c *node.Config) error {
		check := transport.Config{Heartbeat: every, DeadAfter: deadAfter}
		if _, _, err := check.HeartbeatTimings(); err != nil {
			return fmt.Errorf("WithHeartbeat: %w", err)
		}
		c.Heartbeat, c.DeadAfter = every, deadAfter
		return nil
	}
}

// WithoutRelaying stops the node from relaying connections for other peers. By default, a node with reach [Internet]
// acts as a relay if it is publicly reachable. It forwards encrypted traffic, which it cannot read, between peers
// behind NATs until they have a direct connection. It relays at most 4,096 connections, at up to 2 MiB/s per connection
// and direction, and 32 MiB/s in total. A node with another reach never relays.
func WithoutRelaying() Option {
	return func(c *node.Config) error {
		c.WithoutRelaying = true
		return nil
	}
}

// WithoutPortMapping stops the node from requesting port forwarding from its router. By default, a node with reach
// [Internet] requests it at startup if all its IPv4 addresses are private and [WithAdvertise] is not used, and
// otherwise when peers observe it behind a NAT and cannot dial it. It uses NAT-PMP, at UDP port 5351 of the default
// gateway, and UPnP, at UDP port 1900 of 239.255.255.250 and over HTTP at the routers that respond. Without a mapping,
// peers reach the node through relays or by hole punching. A node with another reach never requests a mapping.
func WithoutPortMapping() Option {
	return func(c *node.Config) error {
		c.WithoutPortMapping = true
		return nil
	}
}

// WithoutRegistry disables the same-host registry. The node neither announces itself there nor looks there for other
// processes on this host. On one host, its locks and maps in memory then cannot wait for the leases that they granted
// before a restart. To move the registry instead, set discovery.Config.RegistryDir or the environment variable
// MOSAIK_REGISTRY.
func WithoutRegistry() Option {
	return func(c *node.Config) error {
		c.Registry = false
		return nil
	}
}
