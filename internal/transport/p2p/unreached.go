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

	"github.com/mosaik-go/mosaik/internal/names"
	"github.com/mosaik-go/mosaik/internal/transport"
)

// dialErrors holds the distinct errors from dialing a peer's addresses. Its message is a single line.
type unreached []error

func (u unreached) Error() string {
	texts := make([]string, len(u))
	for i, err := range u {
		texts[i] = err.Error()
	}
	return strings.Join(texts, "; ")
}

func (u unreached) Unwrap() []error { return u }

func (u unreached) add(err error) unreached {
	if slices.ContainsFunc(u, func(o error) bool { return o.Error() == err.Error() }) {
		return u
	}
	return append(u, err)
}

// dialFailure converts the swarm's dial error, which has many lines and uses libp2p's peer IDs. If another peer
// responded at an address, it returns only that error.
func dialFailure(err error) error {
	all, ok := errors.AsType[*swarm.DialError](err)
	if !ok {
		return err
	}
	var out unreached
	for _, e := range all.DialErrors {
		why := addrFailure(e.Address, e.Cause)
		if _, other := why.(*transport.OtherPeerError); other {
			return why
		}
		out = out.add(why)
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
		if who, err := idOf(m.Actual); err == nil {
			return &transport.OtherPeerError{Peer: who, Addr: hostPort(addr)}
		}
	}
	why := names.Line(err.Error(), maxReason)
	if errno, ok := errors.AsType[syscall.Errno](err); ok {
		why = errno.Error()
	} else if errors.Is(err, context.DeadlineExceeded) || isTimeout(err) {
		why = "no response"
	}
	return &addrError{hostPort(addr) + ": " + why, err}
}

type addrError struct {
	text  string
	cause error
}

func (e *addrError) Error() string { return e.text }
func (e *addrError) Unwrap() error { return e.cause }

func hostPort(addr ma.Multiaddr) string {
	addr = undisguise(addr)
	if _, text, err := manet.DialArgs(addr); err == nil {
		return text
	}
	return addr.String()
}

// libp2pIDPattern matches libp2p's string form of an Ed25519 peer ID.
var libraryID = regexp.MustCompile(`12D3KooW[1-9A-HJ-NP-Za-km-z]{44}`)

// maxErrorLen bounds a libp2p error message in bytes, because it may quote data from the peer.
const maxReason = 200

// sanitizeError makes a libp2p error safe to display. It reduces the message to one bounded line, and replaces libp2p's
// peer IDs with mosaik's short IDs.
func foreign(err error) error {
	text := err.Error()
	ours := libraryID.ReplaceAllStringFunc(names.Line(text, 10*maxReason), func(s string) string {
		if p, err := peer.Decode(s); err == nil {
			if who, err := idOf(p); err == nil {
				return who.Short()
			}
		}
		return "a peer"
	})
	if ours == text {
		return err
	}
	return &addrError{ours, err}
}
