package p2p

import (
	"context"
	"errors"
	"regexp"
	"slices"
	"strings"
	"syscall"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/sec"
	"github.com/libp2p/go-libp2p/p2p/net/swarm"
	ma "github.com/multiformats/go-multiaddr"
	manet "github.com/multiformats/go-multiaddr/net"

	"github.com/mosaik-go/mosaik/internal/base/names"
	"github.com/mosaik-go/mosaik/internal/net/transport"
)

// dialErrors holds the distinct errors from dialing a peer's addresses. Its message is a single line.
type dialErrors []error

func (e dialErrors) Error() string {
	msgs := make([]string, len(e))
	for i, err := range e {
		msgs[i] = err.Error()
	}
	return strings.Join(msgs, "; ")
}

func (e dialErrors) Unwrap() []error { return e }

func (e dialErrors) add(err error) dialErrors {
	if slices.ContainsFunc(e, func(o error) bool { return o.Error() == err.Error() }) {
		return e
	}
	return append(e, err)
}

// dialFailure converts the swarm's dial error, which has many lines and uses libp2p's peer IDs. If another peer
// responded at an address, it returns only that error.
func dialFailure(err error) error {
	all, ok := errors.AsType[*swarm.DialError](err)
	if !ok {
		return err
	}
	var out dialErrors
	for _, e := range all.DialErrors {
		reason := addrFailure(e.Address, e.Cause)
		if _, other := reason.(*transport.OtherPeerError); other {
			return reason
		}
		out = out.add(reason)
	}
	switch {
	case len(out) > 0:
		return out
	case all.Cause != nil:
		return all.Cause
	default:
		return err
	}
}

// addrFailure converts the error from dialing one address.
func addrFailure(addr ma.Multiaddr, err error) error {
	if m, ok := errors.AsType[sec.ErrPeerIDMismatch](err); ok {
		if peerID, err := fromLibp2pID(m.Actual); err == nil {
			return &transport.OtherPeerError{Peer: peerID, Addr: hostPort(addr)}
		}
	}
	reason := names.Line(err.Error(), maxErrorLen)
	if errno, ok := errors.AsType[syscall.Errno](err); ok {
		reason = errno.Error()
	} else if errors.Is(err, context.DeadlineExceeded) || isTimeout(err) {
		reason = "no response"
	}
	return &addrError{hostPort(addr) + ": " + reason, err}
}

type addrError struct {
	msg   string
	cause error
}

func (e *addrError) Error() string { return e.msg }
func (e *addrError) Unwrap() error { return e.cause }

func hostPort(addr ma.Multiaddr) string {
	addr = unmaskLinkLocal(addr)
	if _, endpoint, err := manet.DialArgs(addr); err == nil {
		return endpoint
	}
	return addr.String()
}

// libp2pIDPattern matches libp2p's string form of an Ed25519 peer ID.
var libp2pIDPattern = regexp.MustCompile(`12D3KooW[1-9A-HJ-NP-Za-km-z]{44}`)

// maxErrorLen bounds a libp2p error message in bytes, because it may quote data from the peer.
const maxErrorLen = 200

// sanitizeError makes a libp2p error safe to display. It reduces the message to one bounded line, and replaces libp2p's
// peer IDs with mosaik's short IDs.
func sanitizeError(err error) error {
	msg := err.Error()
	sanitized := libp2pIDPattern.ReplaceAllStringFunc(names.Line(msg, 10*maxErrorLen), func(s string) string {
		if p, err := peer.Decode(s); err == nil {
			if peerID, err := fromLibp2pID(p); err == nil {
				return peerID.Short()
			}
		}
		return "a peer"
	})
	if sanitized == msg {
		return err
	}
	return &addrError{sanitized, err}
}
