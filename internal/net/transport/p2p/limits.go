package p2p

import (
	"net/netip"

	"github.com/libp2p/go-libp2p/core/network"
	rcmgr "github.com/libp2p/go-libp2p/p2p/host/resource-manager"
	"github.com/libp2p/go-libp2p/x/rate"
)

// Resource limits of one node. libp2p's defaults scale with memory and suit open networks: they allow only eight
// connections per IP address, and let a single peer use all transient streams. In a mosaik network, a whole rack or
// cluster can share one address, and no peer may starve the others.
const (
	maxConns        = 2048
	maxConnsInbound = 1024
	maxConnsPerPeer = 8 // allows for restarts and simultaneous dials
	maxConnsPerIP   = 256
	maxConnsLocal   = 768 // from loopback addresses

	// The resource manager counts a dial in progress as an outbound connection.
	maxConnsAndDialsPerPeer = maxConnsPerPeer + maxDialsPerPeer

	// maxStreamsIn equals QUIC's fixed limit, so that both transports have the same limit.
	maxStreamsIn        = 256 // opened by one peer
	maxStreamsOut       = 1024
	maxStreamsTotal     = 1 << 16
	maxStreamsTransient = 8192 // streams that are waiting for their header or the hello

	// These limit the bytes by which yamux may grow the windows of busy streams. The initial 256 KiB of each stream do
	// not count; see [initialWindowScope].
	maxMemory        = 2 << 30
	maxMemoryPerPeer = 384 << 20
)

func newLimits() (network.ResourceManager, error) {
	limits := rcmgr.PartialLimitConfig{
		System: rcmgr.ResourceLimits{
			Conns: maxConns, ConnsInbound: maxConnsInbound, ConnsOutbound: maxConns,
			Streams: maxStreamsTotal, StreamsInbound: maxStreamsTotal, StreamsOutbound: maxStreamsTotal,
			FD: maxConns, Memory: maxMemory,
		},
		Transient: rcmgr.ResourceLimits{
			Conns: maxConns, ConnsInbound: maxConnsInbound, ConnsOutbound: maxConns,
			Streams: maxStreamsTransient, StreamsInbound: maxStreamsTransient, StreamsOutbound: maxStreamsTransient,
			FD: maxConns, Memory: maxMemory,
		},
		PeerDefault: rcmgr.ResourceLimits{
			Conns: maxConnsAndDialsPerPeer, ConnsInbound: maxConnsPerPeer, ConnsOutbound: maxConnsAndDialsPerPeer,
			Streams: maxStreamsIn + maxStreamsOut, StreamsInbound: maxStreamsIn, StreamsOutbound: maxStreamsOut,
			FD: maxConnsAndDialsPerPeer, Memory: maxMemoryPerPeer,
		},
	}
	limits.Apply(rcmgr.InfiniteLimits.ToPartialLimitConfig())
	loopback := func(prefix string) []rcmgr.NetworkPrefixLimit {
		return []rcmgr.NetworkPrefixLimit{{Network: netip.MustParsePrefix(prefix), ConnCount: maxConnsLocal}}
	}
	return rcmgr.NewResourceManager(
		rcmgr.NewFixedLimiter(limits.Build(rcmgr.InfiniteLimits)),
		rcmgr.WithMetricsDisabled(),
		rcmgr.WithLimitPerSubnet(
			[]rcmgr.ConnLimitPerSubnet{{PrefixLength: 32, ConnCount: maxConnsPerIP}},
			[]rcmgr.ConnLimitPerSubnet{{PrefixLength: 64, ConnCount: maxConnsPerIP}},
		),
		rcmgr.WithNetworkPrefixLimit(loopback("127.0.0.0/8"), loopback("::1/128")),
		// The zero value has no limit, so nodes behind one address can start together.
		rcmgr.WithConnRateLimiters(new(rate.Limiter)),
	)
}

// within returns a muxer whose windows together grow by at most an eighth of a memory limit in bytes. Zero means no limit.
//
// The resource manager grants a reservation of priority p up to (p+1)/256 of its limits. Lowering those limits would also affect
// QUIC, where the window of a stream could then outgrow the window of its connection, and one slow reader would block all streams.
func (m muxer) within(memoryLimit int64) muxer {
	if memoryLimit != 0 {
		m.maxPriority = uint8(min(max(memoryLimit/8/(maxMemory/256), 1), 256) - 1)
	}
	return m
}
