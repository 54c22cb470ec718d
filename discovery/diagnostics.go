package discovery

import (
	"errors"
	"net"
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/internal/base/platform"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/net/reason"
	"github.com/mosaik-go/mosaik/internal/net/transport"
	"github.com/mosaik-go/mosaik/status"
)

// ExpiresAt returns the time at which the peer is purged from the catalog unless another heartbeat arrives.
func (d *Discovery) ExpiresAt(p PeerInfo) time.Time { return p.SeenAt().Add(d.cfg.PurgeAfter) }

// ExitedLocally implements [agent.Agent].
func (na nodeAgent) ExitedLocally(p PeerAddr) bool {
	if na.registry == nil || len(na.registry.regs) == 0 || !allOnLoopback(p.Addrs) || na.host.Connected(p.ID) {
		return false
	}
	for _, reg := range na.registry.regs {
		if f, ok := reg.Find(p.ID); ok && !f.Exited() {
			return false
		}
	}
	return true
}

// allOnLoopback reports whether addrs is non-empty and contains only loopback addresses.
func allOnLoopback(addrs []string) bool {
	return len(addrs) > 0 && !slices.ContainsFunc(addrs, func(a string) bool { return !onLoopback(a) })
}

// Refusal returns the reason why the contact rejected this node, or this node rejected the contact. It is empty if the
// last attempt succeeded or got no response.
func (c ContactStatus) Refusal() string {
	if closed, ok := errors.AsType[*link.CloseError](c.Err); ok && isRejection(closed.Code) {
		return closed.Reason()
	}
	return ""
}

// IsDNSError implements [agent.Agent].
func (nodeAgent) IsDNSError(err error) bool { return isDNSError(err) }

func isDNSError(err error) bool {
	_, ok := errors.AsType[*net.DNSError](err)
	return ok
}

// Problem explains in one sentence why the contact was not reached and, if possible, what to check. It is empty if the
// last attempt succeeded or no attempt has been made.
func (c ContactStatus) Problem() string { return c.problem().Text }

// ProblemCode returns the status code of [ContactStatus.Problem], or an empty code if there is no problem.
func (c ContactStatus) ProblemCode() status.Code { return c.problem().Code }

func (c ContactStatus) problem() reason.Reason {
	if c.Err == nil {
		return reason.Reason{}
	}
	name := c.Name()
	if isDNSError(c.Err) {
		return reason.Newf(status.CodeContactUnresolved, "cannot resolve the host name of %s: check its spelling and the DNS of this host", name)
	}
	if other, ok := errors.AsType[*transport.OtherPeerError](c.Err); ok {
		return reason.Newf(status.CodeContactWrongNode, "a different node listens at the address of %s: %s", name, other.Peer.Short())
	}
	if cause, ok := errors.AsType[*transport.SecretError](c.Err); ok {
		return reason.Newf(status.CodeSecretMismatch, "cannot connect to %s: %v", name, cause)
	}
	closed, _ := errors.AsType[*link.CloseError](c.Err)
	switch cause := c.Refusal(); {
	case cause == "" && platform.IsConnRefused(c.Err):
		return reason.New(status.CodeContactNotListening, "no node listens at "+name)
	case cause == "":
		return reason.New(status.CodeContactUnresponsive, name+" does not respond")
	case closed.Code == link.CodeDifferentNetwork:
		return reason.New(status.CodeNetworkMismatch, name+" "+otherNetworkNote)
	case closed.Code == link.CodeBadProof:
		return reason.New(status.CodeSecretMismatch, name+" has another network secret: all nodes need the same MOSAIK_SECRET, or none")
	case closed.Code == link.CodeSupplanted:
		return reason.New(status.CodeDuplicateKey, name+" rejects this node: another node runs with this node's key")
	case closed.Remote:
		return reason.New(reason.FromLink(closed.Code), name+" rejects this node: "+cause)
	default:
		return reason.New(reason.FromLink(closed.Code), name+" is rejected: "+cause)
	}
}
