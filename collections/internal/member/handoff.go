package member

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/engine"
	"github.com/mosaik-go/mosaik/collections/internal/exchange"
	"github.com/mosaik-go/mosaik/collections/internal/remote"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/chans"
	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
	"github.com/mosaik-go/mosaik/internal/bridge"
)

// A handoff brings a push to an early claim on another member. The claim never leaves the member of its client, because only
// that member knows whether the client still waits.
//
// Example: a worker waits at b, and a producer pushes at a.
//
//	b -> a  AwaitPush  b has registered an early claim
//	a -> b  response   the push, which a does not propose
//	b                  proposes the push and the claim in one call
//	a                  finds the result of the push in its replica
//
// If the result is missing after handoffTimeout, a proposes the push too. The slot of the push makes the second command a repetition.
//
// docs/decisions/0056-handoff.md has the reasons for this design, and web/handoff_test.go has its tests.

const (
	// handoffTimeout is how long a failed member can delay one push. It equals the time for which an offer withholds a job.
	handoffTimeout = 100 * time.Millisecond
	// maxHandoffRTT excludes distant members, because the detour would delay the response to the producer.
	maxHandoffRTT = 20 * time.Millisecond
	// maxHandoffBytes excludes the pushes whose additional transfer could take longer than a commit.
	maxHandoffBytes = 64 << 10
	// handoffIdleTime limits an AwaitPush, and the time for which a session stays open without early claims.
	handoffIdleTime = replica.MinRecordTTL / 3
	// maxHandoffAge limits the time from an AwaitPush to its proposal. The other member may have proposed the push too, and
	// the record of that protects against a second job only for replica.MinRecordTTL.
	maxHandoffAge = handoffIdleTime + 5*time.Second
	// handoffBackoff is how long a member requests no pushes from a peer after a failure.
	handoffBackoff = 10 * time.Second
)

// handoffs holds the state of a proxy for both directions. It is safe for concurrent use.
type handoffs struct {
	// outgoing is unbuffered, and passes a push to the AwaitPush of another member.
	outgoing chan replica.Command

	mu sync.Mutex // guards receivers
	// receivers has a channel for each peer for which runReceiver is running. A value reports a new early claim.
	receivers map[id.PeerID]chan struct{}
}

func newHandoffs() *handoffs {
	return &handoffs{outgoing: make(chan replica.Command), receivers: make(map[id.PeerID]chan struct{})}
}

// mayHandOff reports whether two members may propose a command. A slot records every result, and its caller does not learn
// whether the command was deduplicated. The receiver applies the same rule, and v0.15 rejects a push with a check.
func mayHandOff(cmd *replica.Command) bool {
	o := cmd.Identity
	return o != nil && o.Mode == replica.BySlot && !o.Tentative && len(cmd.If) == 0 && mayIncludeClaim(cmd) && cmd.Do[0].Size() <= maxHandoffBytes
}

// serveAwaitPush responds with the next push that has no early claim on this member.
func serveAwaitPush(ctx context.Context, m *member, x *exchange.AwaitPush) error {
	if m.Kind != engine.KindQueue || m.handoffs == nil {
		return errNotAQueue
	}
	ctx, cancel := context.WithTimeout(ctx, handoffIdleTime)
	defer cancel()
	select {
	case push := <-m.handoffs.outgoing:
		x.Push = &push
	case <-ctx.Done():
	}
	return nil
}

// handOff passes a push to a member that has requested one, and reports whether it did.
func (c *member) handOff(push *replica.Command) bool {
	if c.handoffs == nil || !mayHandOff(push) {
		return false
	}
	if push.Do[0].Act == replica.Push && c.Schema().Capacity > 0 { // the recorded result would lack the evicted key
		return false
	}
	willFail := bridge.Groups.IsFull(c.group) || c.group.When().Online(noWait) != nil
	if willFail { // After a handoff, the failure would have an unknown outcome.
		return false
	}
	select {
	case c.handoffs.outgoing <- *push:
		return true
	default:
		return false
	}
}

// finishHandoff returns the result of a push that handOff has passed on.
func (c *member) finishHandoff(ctx context.Context, push *replica.Command) (groups.Result[*exchange.Reply], error) {
	reply := c.awaitRecorded(ctx, push.Identity)
	if reply == nil {
		res, err := c.executeWithClaim(ctx, *push, nil)
		if err != nil && !errors.Is(err, groups.ErrOutcomeUnknown) {
			err = fmt.Errorf("%w: another member may have proposed the push: %v", groups.ErrOutcomeUnknown, err)
		}
		if err != nil || !res.Value.Replayed {
			return res, err
		}
		reply = res.Value
	}
	reply.Replayed = false // the caller has sent only one command
	return groups.Result[*exchange.Reply]{Value: reply, Index: groups.Index(reply.FirstVersion)}, nil
}

// awaitRecorded waits until the local replica has the result of a command. It returns nil after handoffTimeout.
func (c *member) awaitRecorded(ctx context.Context, o *replica.Identity) *exchange.Reply {
	ctx, cancel := context.WithTimeout(ctx, handoffTimeout)
	defer cancel()
	x := &exchange.ReadRecorded{Identity: *o, Stale: true}
	for {
		committed := c.group.When().Committed()
		if err := serveRecorded(ctx, c, x); err != nil || x.Result != nil {
			return x.Result
		}
		if _, err := committed.Changed(ctx); err != nil {
			return nil
		}
	}
}

// requestPushes asks the nearby voters for their next push. The caller has registered an early claim.
func (c *member) requestPushes() {
	// A command can wait for disks three times as long as the estimate; see grouphealth.Delay. If the commit takes longer than
	// handoffTimeout, the other member stops waiting, and commits the push again.
	if d := c.Delay(); d.RoundTrip+3*d.Sync >= handoffTimeout {
		return
	}
	n, h := c.instance.Node, c.handoffs
	members := c.group.Members()
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, m := range members {
		if !m.Voter || !m.Reachable || m.Peer == n.ID() {
			continue
		}
		if rtt, ok := n.Host.RTT(m.Peer); !ok || rtt > maxHandoffRTT {
			continue
		}
		registered := h.receivers[m.Peer]
		if registered == nil {
			registered = make(chan struct{}, 1)
			h.receivers[m.Peer] = registered
			c.Lifetime.TryGo(func() { c.runReceiver(m.Peer, registered) })
		}
		chans.Signal(registered)
	}
}

// runReceiver receives the pushes of a peer until that fails or no client waits. The next early claim starts it again.
func (c *member) runReceiver(peer id.PeerID, registered <-chan struct{}) {
	if err := c.receivePushes(peer, registered); err != nil {
		c.Sleep(c.Lifetime.Context, handoffBackoff)
	}
	c.handoffs.mu.Lock()
	defer c.handoffs.mu.Unlock()
	delete(c.handoffs.receivers, peer)
}

var (
	errNoHandoffs  = errors.New("the member does not hand off pushes")
	errSlowHandoff = errors.New("the member of the push has stopped waiting")
)

// receivePushes keeps one AwaitPush in flight at a peer while early claims are registered. It never cancels the request, because
// a push in a discarded response would wait for handoffTimeout.
func (c *member) receivePushes(peer id.PeerID, registered <-chan struct{}) error {
	n := c.instance.Node
	guard := remote.NewGuard(n.Disc, c.instance.Access, n.Logger)
	defer guard.Close()
	changed := make(chan struct{}, 1)
	session, err := c.service.clients.Dialer().Open(c.Lifetime.Context, peer, remote.Config{Guard: guard, Changed: func() { chans.Signal(changed) }})
	if err != nil {
		return err
	}
	defer session.Close()
	idle := time.NewTimer(handoffIdleTime)
	defer idle.Stop()
	for session.Health().Err == nil {
		select {
		case <-registered:
		case <-changed:
			continue
		case <-idle.C:
			return nil
		case <-c.Lifetime.Context.Done():
			return nil
		}
		for c.earlyClaims.isRegistered() {
			if err := c.receivePush(session); err != nil {
				return err
			}
		}
		idle.Reset(handoffIdleTime)
	}
	return session.Health().Err
}

// receivePush performs one AwaitPush. It proposes the push even if the client of the early claim has left meanwhile.
func (c *member) receivePush(session *remote.Session) error {
	x, requested := new(exchange.AwaitPush), time.Now()
	response := exchange.ResponseMessage{X: x}
	body, err := session.Call(c.Lifetime.Context, nil, remote.Waiting, &exchange.RequestMessage{X: x, Digest: c.Types.Digest()}, nil)
	if err == nil {
		err = wirefmt.Decode(body, &response)
	}
	switch {
	case err != nil:
		return err
	case response.Err != nil:
		return response.Err
	case x.Push == nil:
		return nil
	case !mayHandOff(x.Push):
		return errNoHandoffs
	}
	start := time.Now()
	age := max(start.Sub(requested), start.Round(0).Sub(requested)) // The monotonic clock stops while the host is suspended.
	if age >= maxHandoffAge {
		return errSlowHandoff
	}
	ctx, cancel := context.WithTimeout(c.Lifetime.Context, maxHandoffAge-age)
	defer cancel()
	res, err := c.propose(ctx, &proposal{kind: receivedPush, command: *x.Push})
	if err != nil {
		return err
	}
	c.reportDiscarded(res.Value) // the record that the other member reads does not have these counts
	if time.Since(start) > handoffTimeout {
		return errSlowHandoff
	}
	return nil
}
