package p2p

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/libp2p/go-libp2p/core/network"
	ma "github.com/multiformats/go-multiaddr"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/backoff"
	"github.com/mosaik-go/mosaik/internal/base/chans"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/net/transport"
)

const (
	openTimeout      = 10 * time.Second // bounds Open if the context has no deadline
	maxAddrs         = 16               // addresses that are kept per peer
	addrTTL          = time.Minute      // how long the peerstore keeps the addresses of a dial
	staleRetryDelay  = 5 * time.Millisecond
	staleConnTimeout = time.Second // bounds the wait for the swarm to drop a closed connection
)

func (h *host) Learn(addr id.PeerAddr) {
	if addr.ID == h.self || len(addr.Addrs) == 0 {
		return
	}
	h.mu.Lock()
	st := h.peerLocked(addr.ID)
	known := st.addrs
	st.addrs = mergeAddrs(known, addr.Addrs, st.workingAddr)
	moved := slices.ContainsFunc(st.addrs, func(a string) bool {
		return !strings.HasSuffix(a, transport.RelaySuffix) && !slices.Contains(known, a)
	})
	if moved {
		st.signalPathChange()
	}
	h.mu.Unlock()
	if moved {
		h.nat.PeerReachable(addr.ID)
	}
}

// mergeAddrs appends more to known. If the result exceeds maxAddrs, it keeps the latest addresses and the working
// address. It does not modify its arguments.
func mergeAddrs(known, more []string, working string) []string {
	known = slices.DeleteFunc(slices.Clone(known), func(a string) bool { return slices.Contains(more, a) })
	for _, a := range more {
		if !slices.Contains(known, a) {
			known = append(known, a)
		}
	}
	extra := len(known) - maxAddrs
	if extra <= 0 {
		return known
	}
	if at := slices.Index(known, working); at >= 0 && at < extra {
		known[extra] = working
	}
	return known[extra:]
}

func (h *host) Connect(ctx context.Context, addr id.PeerAddr) error {
	_, err := h.connect(ctx, addr)
	return err
}

// connect returns a usable connection to the peer, and dials the peer if there is none.
func (h *host) connect(ctx context.Context, addr id.PeerAddr) (*conn, error) {
	if addr.ID == h.self {
		return nil, transport.ErrSelf
	}
	c, err := h.dial(ctx, addr)
	switch {
	case err == nil || err == transport.ErrClosed:
		return c, err
	case ctx.Err() != nil:
		err = h.withRelayRejection(addr.ID, context.Cause(ctx))
	}
	return nil, fmt.Errorf("p2p: connect to %s: %w", h.cfg.Names.Describe(addr.ID), sanitizeError(err))
}

// connectDirect is like connect, but it accepts only a direct connection.
func (h *host) connectDirect(ctx context.Context, addr id.PeerAddr) (*conn, error) {
	if c := h.directConn(addr.ID); c != nil {
		return c, nil
	}
	c, err := h.connect(network.WithForceDirectDial(ctx, "relay"), addr)
	if err == nil && c.circuit != nil {
		return nil, errNestedRelay
	}
	return c, err
}

// directConn returns a usable direct connection to the peer, or nil.
func (h *host) directConn(p id.PeerID) *conn {
	h.mu.Lock()
	defer h.mu.Unlock()
	if st := h.peers[p]; st != nil {
		if c := st.best(); c != nil && c.circuit == nil {
			return c
		}
	}
	return nil
}

func (h *host) dial(ctx context.Context, addr id.PeerAddr) (*conn, error) {
	h.Learn(addr)
	p, err := toLibp2pID(addr.ID)
	if err != nil {
		return nil, err
	}
	direct, _ := network.GetForceDirectDial(ctx)
	ready := func() (*conn, error) {
		c, err := h.usableConn(addr.ID)
		if direct && c != nil && c.circuit != nil {
			c = nil
		}
		return c, err
	}
	for start := time.Now(); ; {
		c, err := ready()
		if c != nil || err != nil {
			return c, err
		}
		if err := h.setDialAddrs(addr.ID); err != nil && len(h.stack.swarm.ConnsToPeer(p)) == 0 {
			return nil, err
		}
		h.stack.swarm.Backoff().Clear(p) // The callers apply their own backoff.
		// Stop dialing if the peer connects first, possibly from an address that this host does not know.
		dialCtx, cancel := h.untilUsable(ctx, addr.ID, direct)
		raw, err := h.stack.swarm.DialPeer(dialCtx, p)
		interrupted := dialCtx.Err() != nil && ctx.Err() == nil
		cancel()
		if err != nil {
			best, closeErr := ready()
			switch {
			case best != nil || closeErr != nil:
				return best, closeErr
			case interrupted: // A connection became usable and has already closed.
				continue
			}
			return nil, fmt.Errorf("%w: %w", transport.ErrUnreachable, dialFailure(err))
		}
		c = h.connOf(raw)
		closeErr := c.closeReason()
		if !chans.Wait(ctx, c.ready) {
			return nil, ctx.Err()
		}
		// Use this connection, or another connection that has become usable meanwhile.
		if best, err := ready(); best != nil || err != nil {
			return best, err
		}
		if closeErr == nil && c.rejectedForOldIncarnation() {
			start, closeErr = time.Now(), c.closeReason()
		}
		if closeErr == nil || time.Since(start) > staleConnTimeout+c.roundTrip() {
			return nil, c.closedError()
		}
		// The swarm returned a connection that is marked closed but not yet removed, or the peer rejected an
		// incarnation that has since been raised. Dial again.
		if !backoff.Sleep(ctx, staleRetryDelay) {
			return nil, ctx.Err()
		}
	}
}

// rejectedForOldIncarnation reports whether the peer rejected an incarnation that this host has raised since the hello.
func (c *conn) rejectedForOldIncarnation() bool {
	reason := c.closeReason()
	return reason != nil && reason.Remote && reason.Code == link.CodeSupplanted && c.sentIncarnation.Load() < int64(c.host.Incarnation())
}

// usableConn returns the best connection to the peer, or nil. It fails if the host is closing or the peer is banned.
func (h *host) usableConn(p id.PeerID) (*conn, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	switch {
	case h.closing:
		return nil, transport.ErrClosed
	case h.bannedLocked(p):
		return nil, &link.CloseError{Code: link.CodeBanned}
	}
	if st := h.peers[p]; st != nil {
		return st.best(), nil
	}
	return nil, nil
}

func (h *host) isClosing() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.closing
}

// addrsOf returns the known addresses of a peer. The caller must not modify the slice.
func (h *host) addrsOf(p id.PeerID) []string {
	h.mu.Lock()
	defer h.mu.Unlock()
	if st := h.peers[p]; st != nil {
		return st.addrs
	}
	return nil
}

// setDialAddrs replaces the peer's addresses in the swarm's peerstore. It fails if no address is dialable.
func (h *host) setDialAddrs(peerID id.PeerID) error {
	known := h.addrsOf(peerID)
	var addrs []ma.Multiaddr
	unusable := transport.ErrNoAddress
	for _, addr := range known {
		a, err := parseDialAddr(addr)
		if err == nil && h.cfg.LoopbackOnly && !transport.IsLoopback(addr) {
			err = &transport.SecretError{Short: transport.IsShortSecret(h.cfg.Secret)}
		}
		if err == nil {
			addrs = append(addrs, maskLinkLocal(a))
		} else {
			unusable = fmt.Errorf("%w: %q: %w", transport.ErrNoAddress, addr, err)
		}
	}
	if len(addrs) == 0 {
		return unusable
	}
	p, err := toLibp2pID(peerID)
	if err != nil {
		return err
	}
	peerstore := h.stack.swarm.Peerstore()
	obsolete := slices.DeleteFunc(peerstore.Addrs(p), func(a ma.Multiaddr) bool { return ma.Contains(addrs, a) })
	peerstore.AddAddrs(p, addrs, addrTTL) // The new addresses come first, so that a concurrent dial always finds some.
	peerstore.SetAddrs(p, obsolete, 0)
	return nil
}

func (h *host) Open(ctx context.Context, p id.PeerID, protocol string) (transport.Stream, error) {
	if protocol == "" || len(protocol) > maxProtocolLen || protocol == controlProtocol {
		return nil, fmt.Errorf("p2p: open: invalid protocol name %q", protocol)
	}
	if _, has := ctx.Deadline(); !has {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, openTimeout)
		defer cancel()
	}
	h.closeIdleCircuits(p)
	for try := 1; ; try++ {
		c, err := h.connect(ctx, id.PeerAddr{ID: p})
		if err != nil {
			return nil, err
		}
		s, err := c.openRenewed(ctx, protocol)
		if err == nil {
			return s, nil
		}
		switch {
		case ctx.Err() != nil:
			err = context.Cause(ctx)
		case errors.Is(err, network.ErrResourceLimitExceeded):
			err = fmt.Errorf("%w: %w", &link.CloseError{Code: link.CodeOverloaded}, err)
		case try == 1:
			c.close(link.CodeUnexpectedClose)
			continue
		default:
			err = closeError(err)
		}
		return nil, fmt.Errorf("p2p: open %s to %s: %w", protocol, h.cfg.Names.Describe(p), sanitizeError(err))
	}
}
