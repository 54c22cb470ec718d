package mosaik

import (
	"crypto/ed25519"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.opentelemetry.io/otel/trace"

	"github.com/mosaik-go/mosaik/discovery"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/input"
	"github.com/mosaik-go/mosaik/internal/names"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/internal/transport"
	"github.com/mosaik-go/mosaik/internal/transport/p2p"
)

// Option changes how [New] opens a node. New refuses nil.
type Option func(*config) error

// config is what a node is opened with.
type config = node.Config

// WithSeed derives the node's identity from a text: the same text gives the same [PeerID] on every machine. Any program
// that knows the text can pose as the node, so it is for well-known nodes on trusted networks; elsewhere use
// [WithPrivateKey]. Every byte counts, white space at the ends included. Two nodes must never run with one identity at the same time. On one host [New] fails with
// [ErrIdentityInUse] if this process or another has the node open. Elsewhere peers keep to the one that was opened
// last, and the other is told, by an event of kind discovery.DuplicateIdentity, in its log and in discovery.Status.
func WithSeed(seed string) Option {
	return func(c *node.Config) error {
		if seed == "" {
			return fmt.Errorf("WithSeed: the seed is empty")
		}
		digest := id.Of(seed)
		return setIdentity(c, "WithSeed", ed25519.NewKeyFromSeed(digest[:]))
	}
}

// WithPrivateKey sets the node's identity. The default is a fresh random key.
func WithPrivateKey(key ed25519.PrivateKey) Option {
	return func(c *node.Config) error {
		if len(key) != ed25519.PrivateKeySize {
			return fmt.Errorf("WithPrivateKey: the key has %d bytes, want %d", len(key), ed25519.PrivateKeySize)
		}
		if !key.Equal(ed25519.NewKeyFromSeed(key.Seed())) {
			return fmt.Errorf("WithPrivateKey: the public half of the key does not belong to the private one")
		}
		return setIdentity(c, "WithPrivateKey", slices.Clone(key))
	}
}

// setIdentity takes the node's key from one option only: which of two would count is a guess.
func setIdentity(c *node.Config, option string, key ed25519.PrivateKey) error {
	if c.Key != nil {
		return fmt.Errorf("%s: another option has set the identity already", option)
	}
	c.Key = key
	return nil
}

// WithReach says how far the node makes itself known: [Host], [LAN] or [Internet]. The default is Host, or what the
// environment variable MOSAIK_REACH says.
func WithReach(r Reach) Option {
	return func(c *node.Config) error {
		if r < Host || r > Internet {
			return fmt.Errorf("WithReach: unknown reach %d", uint8(r))
		}
		c.Reach = transport.Reach(r)
		return nil
	}
}

// WithListen replaces the addresses that the node listens on. Each is a multiaddr (/ip4/0.0.0.0/tcp/4001,
// /ip4/0.0.0.0/udp/4001/quic-v1) or host:port, which stands for both TCP and QUIC on that port. The default is what the
// reach allows: with [Host] free ports on loopback, otherwise port 4001 on all interfaces, or free ports if that is
// taken. Each text may hold several addresses, separated by commas, spaces or line ends. Repeated use adds up; an address
// that is given twice counts once.
func WithListen(addrs ...string) Option {
	return func(c *node.Config) error {
		all := splitAddrs(addrs)
		c.Listen = append(c.Listen, all...)
		return checkAddrs("WithListen", all, p2p.CheckListen)
	}
}

// WithAdvertise tells others where they can reach this node besides the addresses that it listens on: the host's
// address and the published port of a container, or the outside of a router that forwards a port. Each is host:port,
// which stands for both TCP and QUIC on that port, or a multiaddr; the host may be a name. They come first in
// [Network.Addr], before the node's own addresses; of all together the best 16 are told. Each text may hold several
// addresses, as with [WithListen]. Repeated use adds up.
func WithAdvertise(addrs ...string) Option {
	return func(c *node.Config) error {
		all := splitAddrs(addrs)
		c.Advertise = append(c.Advertise, all...)
		return checkAddrs("WithAdvertise", all, p2p.CheckAdvertised)
	}
}

// WithPeers names addresses at which other nodes of the network can be reached: 10.0.0.5:4001 or node-1.example, where
// a missing port is 4001. Who is there is learned from the answer, and the network's secret says whether it belongs
// here, so that a machine that was reinstalled is found at its old address. One that answers is enough to learn of all
// others. The node's own address may be among them: all nodes can have one list.
//
// Names are looked up again and again, and may stand for several machines. The name of a service, such as
// _mosaik._tcp.example.com, has hosts and ports in its SRV records. Addresses that do not answer are logged and tried on
// and on, also when there are other peers, so that a network that was split finds together. An address can also be a
// multiaddr, or the text form of a [PeerAddr], which is as if given to [WithBootstrap].
//
// Each text may hold several addresses, separated by commas, spaces or line ends, or none. Repeated use adds
// up. Without any address the environment variable MOSAIK_PEERS counts, see [PeersEnv].
func WithPeers(addrs ...string) Option {
	return func(c *node.Config) error {
		if err := addPeers(c, addrs...); err != nil {
			return fmt.Errorf("WithPeers: %w", err)
		}
		return nil
	}
}

// WithBootstrap names peers to contact first by identity and address, see [Network.Addr]. Unlike with [WithPeers]
// another peer that answers there is not used, and the log has a warning. Repeated use adds up.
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

// WithDHTRouters names nodes of a distributed hash table (DHT) in which a node with reach [Internet] begins to look for
// others, and announces itself: 203.0.113.5:6881 or router.example, where a missing port is 6881. Without this option
// the environment variable MOSAIK_DHT_ROUTERS counts, see [DHTRoutersEnv], and without both they are well-known routers
// of the public mainline DHT, which BitTorrent clients use too. All who use it can see the addresses of the nodes, but
// not the name of the network.
//
// The kind of the routers' addresses decides what the DHT is for. With routers on private addresses it connects nodes on
// private addresses, and no public one is ever contacted; with routers on loopback it stays on this machine.
//
// Each text may hold several addresses, as with [WithPeers]. Repeated use adds up. With another reach it has no effect.
func WithDHTRouters(addrs ...string) Option {
	return func(c *node.Config) error {
		if err := addRouters(c, addrs...); err != nil {
			return fmt.Errorf("WithDHTRouters: %w", err)
		}
		return nil
	}
}

// WithoutDHT keeps a node with reach [Internet] out of the DHT: it neither announces itself there nor looks there for others,
// and needs [WithPeers].
func WithoutDHT() Option {
	return func(c *node.Config) error {
		c.WithoutDHT = true
		return nil
	}
}

// WithName sets the node's readable name: in logs, errors and Status of all nodes of the network. The default is the
// names of the host and the program, such as db1/prices. A name need not be unique, since the beginning of the [PeerID]
// is always shown beside it. It has at most 64 bytes, on one line.
func WithName(name string) Option {
	return func(c *node.Config) error {
		name := input.Setting(name)
		if name == "" || !names.Valid(name) {
			return fmt.Errorf("WithName: %q is empty, has characters that cannot be shown or more than %d bytes", name, names.Max)
		}
		c.Name = name
		return nil
	}
}

// WithTags puts tags on the node's entry, by which others can choose it. Repeated use adds up. The empty tag is refused.
func WithTags(tags ...string) Option {
	return func(c *node.Config) error {
		if slices.ContainsFunc(tags, func(tag string) bool { return input.Setting(tag) == "" }) {
			return fmt.Errorf("WithTags: a tag is empty")
		}
		c.Tags = append(c.Tags, tags...)
		return nil
	}
}

// WithSecret makes the network private: connections are refused unless both sides prove, without showing it, that they
// know the same secret. Since a peer that is let in to try could guess offline, use a long one. Without this option the
// environment variable MOSAIK_SECRET counts, see [SecretEnv]. White space and quotes around a secret do not count.
func WithSecret(secret string) Option {
	return func(c *node.Config) error {
		clean := input.Setting(secret)
		if clean == "" {
			return fmt.Errorf("WithSecret: the secret is empty; leave the option out for an open network")
		}
		c.Secret, c.GivenSecret = clean, secret
		return nil
	}
}

// WithFormerSecret lets peers in that know another secret than that of [WithSecret], so that a network can change its secret
// while it runs: restart the nodes one after the other with the new secret and the former one, and when all have both,
// once more without the former one. Any two nodes with a secret in common connect. It can be given three times; without
// it the environment variable MOSAIK_FORMER_SECRET counts, see [FormerSecretEnv]. It fails without a secret of the network.
// To give an open network its first secret, see [WithSecretOptional].
func WithFormerSecret(secret string) Option {
	return func(c *node.Config) error {
		clean := input.Setting(secret)
		if clean == "" {
			return fmt.Errorf("WithFormerSecret: the secret is empty")
		}
		if len(c.FormerSecrets) >= transport.FormerSecretsMost {
			return fmt.Errorf("WithFormerSecret: more than %d former secrets", transport.FormerSecretsMost)
		}
		c.FormerSecrets = append(c.FormerSecrets, clean)
		return nil
	}
}

// WithStorage sets where groups on this node keep their logs. The default is memory: a node that restarts comes back as
// a new member. The store is used until the network is closed and not closed by it. It must not be nil.
func WithStorage(store logstore.Store) Option {
	return func(c *node.Config) error {
		if store == nil {
			return fmt.Errorf("WithStorage: the store is nil")
		}
		c.Storage = store
		return nil
	}
}

// WithLogger sets where the node logs, at all levels that the logger takes. The default, also for nil, is
// [slog.Default] for warnings and errors alone. slog.New(slog.DiscardHandler) silences the node. The handler gets one
// line at a time, and may use the network. The node does not wait for a handler that blocks, such as one that writes
// into a full pipe: up to 1,024 lines wait, and further ones are dropped and counted.
//
// The libp2p library has one logger for the whole process, which mosaik does not change. By default it writes errors to
// standard error; a program can replace it with gologshim.SetDefaultHandler.
func WithLogger(l *slog.Logger) Option {
	return func(c *node.Config) error {
		c.Logger = l
		return nil
	}
}

// WithMetrics registers the node's metrics. Several networks in one process may share a registerer: every series
// carries the label network.
func WithMetrics(r prometheus.Registerer) Option {
	return func(c *node.Config) error {
		c.Metrics = r
		return nil
	}
}

// WithTracing has the node trace calls with OpenTelemetry: of groups, collections and functions, and items of streams. It
// makes the spans with the given provider, which is that of the program's own spans; docs/tracing.md has what they show.
// The default, also for nil, is not to trace.
//
// A call is traced if its context has a span that is sampled. So the program decides once, with the sampler of the span
// that it begins for a request, and other nodes follow that decision. A call without a span is not traced. Function calls
// and stream items also carry the context's baggage, and the ids of a span that is not sampled. Nodes without this option
// add no spans and do not propagate the trace context.
//
// The global provider is not used by itself, so that a program can have networks that it does not trace, and so that
// those that trace nothing do not pay for it. Pass otel.GetTracerProvider() for that one.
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

// WithHeartbeat says how often a connection pings, every 2 s by default, and after how long without a sign of life it
// is closed, 6 s by default. Peers that crash over TCP are noticed at once in any case; this is for those that hang,
// lose power or are cut off. Shorter times notice sooner and cost more; below a second a busy machine may take peers
// for dead. The nodes of a network need not agree. Zero keeps a default, which for deadAfter is never less than three
// pings; every must be at least 10 ms, and deadAfter at least twice every.
func WithHeartbeat(every, deadAfter time.Duration) Option {
	return func(c *node.Config) error {
		check := transport.Config{Heartbeat: every, DeadAfter: deadAfter}
		if _, _, err := check.Beats(); err != nil {
			return fmt.Errorf("WithHeartbeat: %w", err)
		}
		c.Heartbeat, c.DeadAfter = every, deadAfter
		return nil
	}
}

// WithoutRelaying keeps the node from leading connections of others. By default a node with the reach [Internet] does that
// when all peers can dial it: it copies what peers behind routers send each other until these have found a direct way,
// which it cannot read. It leads 512 connections at most, each with 2 MiB a second in each direction at most, and all
// together with 32 MiB a second. With another reach a node leads none.
func WithoutRelaying() Option {
	return func(c *node.Config) error {
		c.WithoutRelaying = true
		return nil
	}
}

// WithoutPortMapping keeps the node from asking its router to forward ports. By default a node with reach [Internet] asks
// at startup if all its IPv4 addresses are private and [WithAdvertise] is not used, and otherwise when peers see it behind
// a NAT and cannot dial it. It asks by NAT-PMP, at UDP port 5351 of the default gateway, and by UPnP, at UDP port 1900 of
// 239.255.255.250 and over HTTP at the routers that respond. Without a mapping, peers reach the node through relays or by
// hole punching. A node with another reach never asks.
func WithoutPortMapping() Option {
	return func(c *node.Config) error {
		c.WithoutPortMapping = true
		return nil
	}
}

// WithoutRegistry keeps the node out of the same-host registry: it neither announces itself there nor looks there for
// other processes of this machine. Where the registry is kept, discovery.Config.RegistryDir and the environment variable
// MOSAIK_REGISTRY can change.
func WithoutRegistry() Option {
	return func(c *node.Config) error {
		c.Registry = false
		return nil
	}
}
