package transport

import (
	"cmp"
	"crypto/ed25519"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/names"
)

// Config configures a [Host].
type Config struct {
	Network     id.ID
	NetworkName string // used in metrics; empty if unknown
	Key         ed25519.PrivateKey
	Reach       Reach
	Listen      []string // multiaddrs or host:port pairs; empty means the default for Reach
	Secret      string   // if not empty, peers must prove that they know it

	// LoopbackOnly stops the host from dialing other hosts, whose addresses it may learn from peers or remember. Such a
	// dial fails with a [SecretError].
	LoopbackOnly bool

	// FormerSecrets lists up to MaxFormerSecrets secrets that are also accepted during a secret rotation. If it
	// contains [NoSecret], peers without a secret are accepted.
	FormerSecrets []string

	// Advertise lists multiaddrs or host:port pairs at which the host is reachable in addition to its listen addresses.
	// They come first in Addr.
	Advertise []string

	// Transient means that no peer needs to dial the host, so it makes no relay reservations. With any reach, it can
	// dial peers through their relays.
	Transient bool

	// WithoutRelaying stops the host from relaying connections for other peers. By default, a host with [ReachInternet]
	// relays if it is publicly reachable.
	WithoutRelaying bool
	// WithoutPortMapping stops the host from requesting port mappings from a router.
	WithoutPortMapping bool

	// MemoryLimit is the memory limit of the process in bytes, or zero. It limits the growth of receive windows.
	MemoryLimit int64

	Versions Versions // for tests; zero means [SupportedVersions]

	IncarnationStore IncarnationStore // persists the incarnation; if nil, the host relies on its peers to remember it
	Clock            func() time.Time // the wall clock; nil means time.Now

	Names   *names.Table // names of peers, for errors; if nil, errors show ids
	Logger  *slog.Logger
	Metrics prometheus.Registerer // if nil, metrics are not exported

	// Heartbeat is the interval between pings; the default is 2 s. A connection is closed if nothing arrives on it for
	// DeadAfter; the default is 6 s or three heartbeats, whichever is longer. The two sides of a connection may use
	// different values, because each side responds to the other's pings.
	Heartbeat, DeadAfter time.Duration
}

// MaxFormerSecrets is the maximum number of secrets that a host accepts in addition to its current secret.
const MaxFormerSecrets = 3

// NoSecret is the secret of an open network. As a former secret it makes the host's secret optional.
const NoSecret = ""

// SecretOptional reports whether a host with these former secrets accepts peers without a secret.
func SecretOptional(former []string) bool { return slices.Contains(former, NoSecret) }

// Defaults of Config.Heartbeat and Config.DeadAfter.
const (
	DefaultHeartbeat = 2 * time.Second
	DefaultDeadAfter = 6 * time.Second
)

// HeartbeatTimings returns Heartbeat and DeadAfter with defaults applied. It fails if they leave too little time for a
// ping and its response.
func (c *Config) HeartbeatTimings() (every, dead time.Duration, err error) {
	every, dead = c.Heartbeat, c.DeadAfter
	every = cmp.Or(every, DefaultHeartbeat)
	if dead == 0 {
		dead = max(DefaultDeadAfter, 3*every)
	}
	if every < 10*time.Millisecond || dead < 2*every {
		return 0, 0, fmt.Errorf("heartbeat interval %v with timeout %v: want an interval of at least 10ms and a timeout of at least twice the interval", every, dead)
	}
	return every, dead, nil
}

// Reach determines where a node listens and looks for peers.
type Reach uint8

const (
	// ReachHost uses only loopback addresses.
	ReachHost Reach = iota + 1
	// ReachLAN listens on all interfaces.
	ReachLAN
	// ReachInternet is for nodes that must be reachable from anywhere. It listens like ReachLAN.
	ReachInternet
)

// String returns "host", "lan" or "internet".
func (r Reach) String() string {
	switch r {
	case ReachHost:
		return "host"
	case ReachLAN:
		return "lan"
	case ReachInternet:
		return "internet"
	default:
		return fmt.Sprintf("reach %d", uint8(r))
	}
}

// ParseReach parses the result of [Reach.String], ignoring case.
func ParseReach(text string) (Reach, error) {
	for _, r := range []Reach{ReachHost, ReachLAN, ReachInternet} {
		if strings.EqualFold(r.String(), text) {
			return r, nil
		}
	}
	return 0, fmt.Errorf("unknown reach %q: want host, lan or internet", text)
}
