package remote

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/discovery"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/chans"
	"github.com/mosaik-go/mosaik/internal/bridge/groupaccess"
	"github.com/mosaik-go/mosaik/internal/net/handshake"
	"github.com/mosaik-go/mosaik/internal/node/admission"
	"github.com/mosaik-go/mosaik/internal/node/service"
)

// proofPurpose is the domain separator of the proofs. Its version changes with the handshake.
const proofPurpose = "mosaik collection client v1"

// proofs holds one proof per secret. The second is zero if there is only one secret.
type proofs [2]handshake.Proof

func proofKey(a *groupaccess.Access, secret id.ID) handshake.Key {
	return handshake.Key(secret.Derive([]byte(proofPurpose), a.Group[:]))
}

// prove returns the proofs of one side of a link. The client is the initiator.
func prove(c *handshake.Context, a *groupaccess.Access, role handshake.Role) (p proofs) {
	for i, secret := range a.Secrets {
		if !secret.IsZero() {
			p[i] = c.Prove(proofKey(a, secret), role)
		}
	}
	return p
}

// verify reports whether any of the peer's proofs matches any of this side's secrets.
func verify(c *handshake.Context, a *groupaccess.Access, role handshake.Role, p proofs) bool {
	return slices.ContainsFunc(a.Secrets[:], func(secret id.ID) bool {
		key := proofKey(a, secret)
		return !secret.IsZero() && (c.Verify(key, role, p[0]) || c.Verify(key, role, p[1]))
	})
}

// catalogTimeout is how long a [Guard] waits for the entry of a peer, which carries its tickets.
const catalogTimeout = 5 * time.Second

// Guard applies the access rules of a collection to peers. It checks their tickets again when they expire, change or are
// revoked. It is safe for concurrent use.
type Guard struct {
	access    groupaccess.Access
	discovery *discovery.Discovery
	// admission is nil if the collection has no validators.
	admission *admission.Controller
	ctx       context.Context
	cancel    context.CancelFunc
	tasks     service.TaskGroup
	wake      chan struct{} // capacity 1

	mu    sync.Mutex // guards peers
	peers map[*guarded]struct{}
}

// guarded is a peer whose tickets a Guard checks.
type guarded struct {
	peer  id.PeerID
	since time.Time
	allow func()
	deny  func(reason string)
	// allowed is set once allow was called. Only the Guard's goroutine uses it.
	allowed bool
}

// NewGuard returns a guard. The caller must close it.
func NewGuard(d *discovery.Discovery, access groupaccess.Access, log *slog.Logger) *Guard {
	g := &Guard{access: access, discovery: d, wake: make(chan struct{}, 1), peers: make(map[*guarded]struct{})}
	g.ctx, g.cancel = context.WithCancel(context.Background())
	if len(access.Validators) > 0 {
		g.admission = admission.New(admission.Policy{Validators: access.Validators, Log: log}, func(check func(context.Context) bool) {
			g.tasks.TryGo(func() {
				if check(g.ctx) {
					chans.Signal(g.wake)
				}
			})
		})
		g.tasks.Go(g.run)
	}
	return g
}

// Close stops the guard and waits for its goroutines.
func (g *Guard) Close() {
	g.tasks.Close()
	g.cancel()
	g.tasks.Wait()
}

// watch calls allow once the peer's tickets are accepted, and deny once they are not accepted or no longer accepted. Each
// function is called at most once, possibly before watch returns or shortly after stop has returned.
func (g *Guard) watch(peer id.PeerID, allow func(), deny func(reason string)) (stop func()) {
	if g.admission == nil {
		allow()
		return func() {}
	}
	p := &guarded{peer: peer, since: time.Now(), allow: allow, deny: deny}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.peers[p] = struct{}{}
	chans.Signal(g.wake)
	return func() { g.remove(p) }
}

func (g *Guard) remove(p *guarded) {
	g.mu.Lock()
	defer g.mu.Unlock()
	delete(g.peers, p)
}

func (g *Guard) run() {
	changed, stop := g.discovery.Watch()
	defer stop()
	timer := time.NewTimer(catalogTimeout)
	defer timer.Stop()
	for {
		select {
		case <-g.wake:
		case <-changed:
		case <-timer.C:
		case <-g.ctx.Done():
			return
		}
		if next := g.checkAll(time.Now()); !next.IsZero() {
			timer.Reset(time.Until(next))
		}
	}
}

// checkAll applies the current verdicts. It returns when it must be called again, or zero if only an event requires that.
func (g *Guard) checkAll(now time.Time) (next time.Time) {
	g.mu.Lock()
	peers := slices.Collect(maps.Keys(g.peers))
	g.mu.Unlock()
	catalog := g.discovery.Catalog()
	for _, p := range peers {
		v := admission.Verdict{Reason: "its peer entry, which carries the tickets, is not in the catalog"}
		if entry, ok := catalog.Get(p.peer); ok {
			v = g.admission.Check(entry, now)
		} else if deadline := p.since.Add(catalogTimeout); now.Before(deadline) {
			v.Decision, next = admission.Pending, earlier(next, deadline)
		}
		switch {
		case v.Decision == admission.Allowed && !p.allowed:
			p.allowed = true
			p.allow()
		case v.Decision == admission.Denied, v.Decision == admission.Pending && p.allowed:
			g.remove(p)
			p.deny(v.Reason)
		}
	}
	return earlier(next, g.admission.Tick(now))
}

// earlier returns the earlier of two times, where zero means never.
func earlier(a, b time.Time) time.Time {
	if a.IsZero() || !b.IsZero() && b.Before(a) {
		return b
	}
	return a
}
