package p2p

import (
	"context"
	"crypto/hkdf"
	"crypto/sha256"
	"errors"
	"fmt"
	"time"

	"github.com/libp2p/go-libp2p/core/connmgr"
	"github.com/libp2p/go-libp2p/core/crypto"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/sec"
	tpt "github.com/libp2p/go-libp2p/core/transport"
	"github.com/libp2p/go-libp2p/p2p/host/eventbus"
	"github.com/libp2p/go-libp2p/p2p/host/peerstore/pstoremem"
	"github.com/libp2p/go-libp2p/p2p/muxer/yamux"
	"github.com/libp2p/go-libp2p/p2p/net/swarm"
	tptu "github.com/libp2p/go-libp2p/p2p/net/upgrader"
	libp2ptls "github.com/libp2p/go-libp2p/p2p/security/tls"
	libp2pquic "github.com/libp2p/go-libp2p/p2p/transport/quic"
	"github.com/libp2p/go-libp2p/p2p/transport/quicreuse"
	"github.com/libp2p/go-libp2p/p2p/transport/tcp"
	ma "github.com/multiformats/go-multiaddr"
	manet "github.com/multiformats/go-multiaddr/net"
	"github.com/quic-go/quic-go"

	"github.com/mosaik-go/mosaik/internal/net/transport"
)

const (
	dialTimeout      = 10 * time.Second
	dialTimeoutLocal = 3 * time.Second // for loopback and private addresses
	acceptTimeout    = 5 * time.Second // for TLS and multiplexer negotiation on an inbound TCP connection
)

// stack is the part of libp2p that the host uses: a swarm with TCP and QUIC transports. It omits libp2p's identify,
// protocol negotiation, relays and address discovery. The hello, the stream header and package nat replace them.
type stack struct {
	swarm    *swarm.Swarm
	limits   network.ResourceManager
	upgrader tpt.Upgrader // secures and multiplexes TCP and relayed connections
	identity *libp2ptls.Identity
	closers  []func() error // called in order by close
}

// newStack opens the transports and listens.
func newStack(cfg transport.Config, gater connmgr.ConnectionGater) (*stack, error) {
	key, err := crypto.UnmarshalEd25519PrivateKey(cfg.Key)
	if err != nil {
		return nil, fmt.Errorf("identity: %w", err)
	}
	self, err := peer.IDFromPrivateKey(key)
	if err != nil {
		return nil, fmt.Errorf("identity: %w", err)
	}
	listen, err := listenAddrs(cfg)
	if err != nil {
		return nil, err
	}

	s := new(stack)
	ok := false
	defer func() {
		if !ok {
			s.close()
		}
	}()
	peers, err := pstoremem.NewPeerstore()
	if err != nil {
		return nil, err
	}
	s.closers = append(s.closers, peers.Close)
	if err := peers.AddPrivKey(self, key); err != nil {
		return nil, err
	}
	limits, err := newLimits()
	if err != nil {
		return nil, err
	}
	s.limits = limits
	s.closers = append(s.closers, limits.Close)

	s.swarm, err = swarm.NewSwarm(self, peers, eventbus.NewBus(),
		swarm.WithResourceManager(limits),
		swarm.WithConnectionGater(gater),
		swarm.WithDialRanker(rankDials),
		swarm.WithDialTimeout(dialTimeout),
		swarm.WithDialTimeoutLocal(dialTimeout), // The transports apply dialTimeoutLocal.
		swarm.WithUDPBlackHoleSuccessCounter(nil),
		swarm.WithIPv6BlackHoleSuccessCounter(nil),
	)
	if err != nil {
		return nil, err
	}
	raiseDialLimit(s.swarm)
	s.closers = append([]func() error{s.swarm.Close}, s.closers...)
	handshakes := newHandshakeTracker()
	if err := s.addTCP(cfg, key, limits, gater, handshakes); err != nil {
		return nil, fmt.Errorf("TCP: %w", err)
	}
	if err := s.addQUIC(cfg, key, limits, gater, handshakes); err != nil {
		return nil, fmt.Errorf("QUIC: %w", err)
	}
	if err := s.listen(listen); err != nil {
		return nil, err
	}
	ok = true
	return s, nil
}

// listen opens the listen addresses. Once a default port turns out to be taken, the remaining addresses also use free
// ports. Otherwise two nodes that start together could share the default port, one for TCP and the other for QUIC.
func (s *stack) listen(on []listenAddr) error {
	taken := false
	for _, l := range on {
		var err error
		if !taken {
			err = s.swarm.Listen(l.addr)
			taken = err != nil && l.fallback != nil
		}
		if taken {
			err = s.swarm.Listen(l.fallback)
		}
		if err != nil && !l.optional {
			return fmt.Errorf("listen on %s: %w", l.addr, err)
		}
	}
	return nil
}

// addTCP adds TCP with TLS 1.3. It disables port reuse for two reasons. A second node on the same port must fail to
// listen. And simultaneous dials must not merge into one connection on which both sides are TLS clients.
func (s *stack) addTCP(cfg transport.Config, key crypto.PrivKey, limits network.ResourceManager, gater connmgr.ConnectionGater, hs *handshakeTracker) error {
	muxers := []tptu.StreamMuxer{{ID: yamux.ID, Muxer: newMuxer().within(cfg.MemoryLimit)}}
	security, err := newTLSTransport(key)
	if err != nil {
		return err
	}
	s.identity = security.identity
	upgrader, err := tptu.New([]sec.SecureTransport{coalescingTransport{security}}, muxers, nil, limits, gater, tptu.WithAcceptTimeout(acceptTimeout))
	if err != nil {
		return err
	}
	s.upgrader = upgrader
	t, err := tcp.NewTCPTransport(tcpUpgrader{upgrader, limits}, limits, nil, tcp.DisableReuseport())
	if err != nil {
		return err
	}
	return s.swarm.AddTransport(&tcpTransport{TcpTransport: t, handshakes: hs})
}

// addQUIC adds QUIC. Its reset and token keys depend only on the identity. A node that restarts on its old port after a
// crash can therefore close its peers' old connections with a stateless reset (RFC 9000, section 10.3).
func (s *stack) addQUIC(
	cfg transport.Config, key crypto.PrivKey, limits network.ResourceManager, gater connmgr.ConnectionGater, hs *handshakeTracker,
) error {
	var reset quic.StatelessResetKey
	var token quic.TokenGeneratorKey
	for info, dst := range map[string][]byte{"mosaik quic reset v1": reset[:], "mosaik quic token v1": token[:]} {
		derived, err := hkdf.Key(sha256.New, cfg.Key.Seed(), nil, info, len(dst))
		if err != nil {
			return err
		}
		copy(dst, derived)
	}
	// libp2p consults the gater only after the QUIC handshake, so add a check before it.
	early := func(ctx context.Context, from *quic.ClientInfo) (context.Context, error) {
		if a, err := manet.FromNetAddr(from.RemoteAddr); err == nil && !gater.InterceptAccept(remoteOnly{a}) {
			return nil, errors.New("too many peers at this address were rejected")
		}
		return ctx, nil
	}
	reuse, err := quicreuse.NewConnManager(reset, token, quicreuse.VerifySourceAddress(limits.VerifySourceAddress), quicreuse.ConnContext(early),
		quicreuse.OverrideListenUDP(listenUDP))
	if err != nil {
		return err
	}
	s.closers = append(s.closers, reuse.Close)
	template, err := certificateOption()
	if err != nil {
		return err
	}
	t, err := libp2pquic.NewTransport(key, reuse, nil, gater, limits, libp2pquic.WithTLSIdentityOption(template))
	if err != nil {
		return err
	}
	return s.swarm.AddTransport(&quicTransport{t, hs})
}

// remoteOnly implements [network.ConnMultiaddrs] for a connection whose local address is unknown.
type remoteOnly struct{ addr ma.Multiaddr }

func (remoteOnly) LocalMultiaddr() ma.Multiaddr    { return nil }
func (r remoteOnly) RemoteMultiaddr() ma.Multiaddr { return r.addr }

func (s *stack) close() error {
	var first error
	for _, c := range s.closers {
		if err := c(); err != nil && first == nil {
			first = err
		}
	}
	return first
}
