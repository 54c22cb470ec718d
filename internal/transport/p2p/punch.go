package p2p

import (
	"context"
	"errors"
	"io"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/network"
	tpt "github.com/libp2p/go-libp2p/core/transport"
	ma "github.com/multiformats/go-multiaddr"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/link"
	"github.com/mosaik-go/mosaik/internal/transport"
	"github.com/mosaik-go/mosaik/internal/wirefmt"
)

// Two hosts behind NATs connect directly when both send at the same time: what each sends has its own router let in what
// comes from the other. They agree on the moment over the connection that they have through a relay:
//
//	dialler  -> offer{addresses}    where packets of its QUIC socket may come from
//	acceptor -> offer{addresses}
//	dialler  -> offer{role}         start, in this role; the dialler waits for half a round trip
//
// Both then dial. Over QUIC one of them is the client, and the other only sends packets that open its router. The roles
// change from one attempt to the next, and the client also dials the other in the ordinary way, over TCP, too.
const punchProtocol = "punch/1"

// The acceptor's roles. The last message carries one in place of an address, where v0.3 ignores it.
const (
	roleClient = "client"
	roleServer = "server"
)

const (
	offerMax     = 12 // addresses
	offerBytes   = offerMax*128 + 64
	punchTime    = 4 * time.Second // for an attempt to connect
	punchMessage = 5 * time.Second // for the messages
	punchSeldom  = 10 * time.Minute
)

// punchPauses are the pauses before the first attempts; then there is one each punchSeldom.
var punchPauses = []time.Duration{0, time.Second, 5 * time.Second, 30 * time.Second}

type offer struct{ addrs []string }

func (m *offer) Fields(c *wirefmt.Cursor) {
	wirefmt.List(c, &m.addrs, offerMax, 1, func(a *string, c *wirefmt.Cursor) { c.Text(a, 128) })
}

// punch tries to replace a connection that this host has dialled through a relay by a direct one, as long as it lasts.
func (h *host) punch(c *conn) {
	timer := time.NewTimer(punchPauses[0])
	defer timer.Stop()
	for attempt := 0; ; attempt++ {
		select {
		case <-timer.C:
		case <-c.gone:
			return
		case <-h.ctx.Done():
			return
		}
		if h.directly(c.peer) == nil {
			err := h.proposePunch(c)
			if err != nil {
				h.log.Debug("no direct connection yet", "peer", c.peer, "err", err)
			}
			if link.CodeOf(err) == link.CodeUnknownProtocol {
				return
			}
		}
		pause := punchSeldom
		if attempt+1 < len(punchPauses) {
			pause = punchPauses[attempt+1]
		}
		timer.Reset(pause)
	}
}

// proposePunch makes one attempt.
func (h *host) proposePunch(c *conn) error {
	ctx, cancel := context.WithTimeout(h.ctx, punchMessage)
	defer cancel()
	s, err := c.open(ctx, punchProtocol)
	if err != nil {
		return err
	}
	defer s.Close()
	s.SetReadDeadline(time.Now().Add(punchMessage))
	s.SetWriteDeadline(time.Now().Add(punchMessage))
	plan, err := c.punches.propose(s, h.offered())
	if err != nil {
		return err
	}
	select {
	case <-time.After(plan.delay):
	case <-ctx.Done():
	}
	return h.dialHalfway(c.peer, plan.addrs, plan.client)
}

// answerPunch does the acceptor's part of an attempt.
func (h *host) answerPunch(st transport.Stream) {
	s := st.(*stream)
	c := s.conn
	if c.circuit == nil || c.dialed || !c.punching.CompareAndSwap(false, true) {
		s.Abort(link.CodeProtocolViolation)
		return
	}
	defer c.punching.Store(false)
	s.SetReadDeadline(time.Now().Add(punchMessage))
	s.SetWriteDeadline(time.Now().Add(punchMessage))
	plan, err := c.punches.accept(s, h.offered())
	if err != nil {
		s.Abort(link.CodeOf(err))
		return
	}
	s.Close()
	if err := h.dialHalfway(c.peer, plan.addrs, plan.client); err != nil {
		h.log.Debug("no direct connection yet", "peer", c.peer, "err", err)
	}
}

// punchPlan is what the exchange of messages has determined for one side.
type punchPlan struct {
	addrs  []string      // of the peer
	client bool          // this host is the QUIC client
	delay  time.Duration // before dialling
}

// punchCount counts the exchanges on a connection that reached their last message. The acceptor is the client of the odd
// ones. Acceptors of v0.3 ignore the role in that message and follow their own count, so the dialler must count as they
// do: it does not count attempts that failed earlier or that it skipped.
type punchCount int

// propose runs the dialler's side of the exchange.
func (n *punchCount) propose(s io.ReadWriter, own []string) (punchPlan, error) {
	began := time.Now()
	if err := link.Send(s, &offer{own}); err != nil {
		return punchPlan{}, err
	}
	var theirs offer
	if err := link.Receive(s, offerBytes, &theirs); err != nil {
		return punchPlan{}, err
	}
	plan := punchPlan{addrs: theirs.addrs, client: *n%2 == 1, delay: time.Since(began) / 2}
	role := roleClient
	if plan.client {
		role = roleServer
	}
	if err := link.Send(s, &offer{[]string{role}}); err != nil {
		return punchPlan{}, err
	}
	*n++
	return plan, nil
}

// accept runs the acceptor's side of the exchange.
func (n *punchCount) accept(s io.ReadWriter, own []string) (punchPlan, error) {
	var theirs, start offer
	if err := link.Receive(s, offerBytes, &theirs); err != nil {
		return punchPlan{}, err
	}
	if err := link.Send(s, &offer{own}); err != nil {
		return punchPlan{}, err
	}
	if err := link.Receive(s, offerBytes, &start); err != nil {
		return punchPlan{}, err
	}
	*n++
	plan := punchPlan{addrs: theirs.addrs, client: *n%2 == 1} // diallers of v0.3 send no role
	if len(start.addrs) > 0 {
		plan.client = start.addrs[0] == roleClient
	}
	return plan, nil
}

// offered returns the addresses at which a peer may get through to this host while this host sends to it.
func (h *host) offered() (out []string) {
	add := func(a ma.Multiaddr, err error) {
		if err == nil && !slices.Contains(out, a.String()) && len(out) < offerMax {
			out = append(out, a.String())
		}
	}
	for _, at := range h.outside.mappings() {
		add(addrOf(at.Addr(), port{true, at.Port()}))
	}
	for _, text := range h.Addr().Addrs {
		if a, err := parseDialled(text); err == nil && !isCircuit(a) {
			add(a, nil)
		}
	}
	return out
}

// dialHalfway dials a peer that dials this host at the same time.
func (h *host) dialHalfway(p id.PeerID, texts []string, client bool) error {
	who, err := peerOf(p)
	if err != nil {
		return err
	}
	var addrs []ma.Multiaddr
	for _, text := range texts {
		if a, err := parseDialled(text); err == nil && !isCircuit(a) {
			addrs = append(addrs, a)
		}
	}
	ctx, cancel := context.WithTimeout(h.ctx, punchTime)
	defer cancel()
	ctx = network.WithForceDirectDial(ctx, "punch")
	ctx = network.WithSimultaneousConnect(ctx, client, "punch")
	h.stack.swarm.Peerstore().AddAddrs(who, addrs, punchTime)
	raw, err := h.stack.swarm.DialPeer(ctx, who)
	if err != nil {
		return dialFailure(err)
	}
	c := h.connOf(raw)
	select {
	case <-c.ready:
	case <-ctx.Done():
		return ctx.Err()
	}
	if why := c.why(); why != nil {
		return why
	}
	return nil
}

// errNotHalfway reports a TCP connection that the other side, too, would open.
var errNotHalfway = errors.New("over TCP one side alone dials")

// passive is a connection that the library has dialled, and in which this host is the one that accepts.
type passive struct{ tpt.CapableConn }

// As gives out the connection.
func (p *passive) As(target any) bool {
	if t, ok := target.(**passive); ok {
		*t = p
		return true
	}
	return p.CapableConn.As(target)
}
