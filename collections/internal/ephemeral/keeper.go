package ephemeral

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/engine"
	"github.com/mosaik-go/mosaik/collections/internal/fault"
	"github.com/mosaik-go/mosaik/collections/internal/leasing"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/backoff"
	"github.com/mosaik-go/mosaik/internal/base/chans"
	"github.com/mosaik-go/mosaik/internal/base/monotime"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/internal/node/service"
	"github.com/mosaik-go/mosaik/status"
)

// maxLeases limits the leases of a keeper, and thereby the size of a renewal.
const maxLeases = 10_000

// keepers is the node.Service that holds the keepers of a node.
type keepers struct {
	ctx    context.Context
	cancel context.CancelFunc
	tasks  service.TaskGroup

	mu  sync.Mutex // guards all and keeper.reserved
	all map[keeperKey]*keeper

	owned ownedEntries
}

func keepersOf(n *node.Node) (*keepers, error) {
	return node.Attach(n, "ephemeral entries", func(*node.Node) (*keepers, error) {
		ctx, cancel := context.WithCancel(context.Background())
		return &keepers{ctx: ctx, cancel: cancel, all: make(map[keeperKey]*keeper)}, nil
	})
}

type keeperKey struct {
	group id.ID
	ttl   time.Duration
}

func (*keepers) Describe(*status.Node) {}

func (s *keepers) Close(context.Context) error {
	s.Kill()
	return nil
}

func (s *keepers) Kill() {
	s.tasks.Close()
	s.cancel()
	s.tasks.Wait()
}

// keeper renews the leases of one duration that the handles of a node hold in a map. It is safe for concurrent use.
type keeper struct {
	keeperKey
	service *keepers
	owner   uint64
	clock   *monotime.Clock
	stop    context.CancelFunc
	// urgent is signaled when a new lease cannot wait for the next regular renewal, and added for each new lease.
	urgent, added chan struct{}
	// reserved counts the leases and the calls that may add one. The keeper stops when it reaches zero.
	reserved int

	mu     sync.Mutex // guards the following fields
	leases map[*lease]struct{}
	// expired holds the leases that have missed their deadline, until releaseExpired takes them.
	expired []*lease
}

// reserve returns the keeper for a handle, with room for one more lease. The caller must call add or unreserve.
func reserve(e *entries) (*keeper, error) {
	s := e.keepers
	if s == nil {
		return nil, groups.ErrClosed
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	key := keeperKey{e.coll.Local.Access.Group, e.ttl}
	k := s.all[key]
	if k == nil {
		ctx, stop := context.WithCancel(s.ctx)
		k = &keeper{
			keeperKey: key, service: s, owner: rand.Uint64() | 1, clock: monotime.New(0), stop: stop,
			urgent: make(chan struct{}, 1), added: make(chan struct{}, 1), leases: make(map[*lease]struct{}),
		}
		started := s.tasks.TryGo(func() { k.keepAlive(ctx) }) && s.tasks.TryGo(func() { k.watchRevocations(ctx) })
		if !started {
			return nil, groups.ErrClosed
		}
		s.all[key] = k
	}
	if k.reserved == maxLeases {
		return nil, fmt.Errorf("this node has reached the limit of %d ephemeral entries in map %q", maxLeases, e.coll.Name)
	}
	k.reserved++
	return k, nil
}

func (k *keeper) unreserve() {
	k.service.mu.Lock()
	defer k.service.mu.Unlock()
	k.reserved--
	if k.reserved == 0 {
		k.stop()
		delete(k.service.all, k.keeperKey)
	}
}

// add starts renewing a lease. sentAt is the clock reading before its request was sent.
func (k *keeper) add(e *entries, key any, credential *leasing.Credential, sentAt time.Duration) *lease {
	k.mu.Lock()
	defer k.mu.Unlock()
	l := &lease{handle: e, keeper: k, key: key, credential: credential, done: make(chan struct{}), deadline: leasing.Deadline(sentAt, k.ttl)}
	now, _ := k.clock.Read()
	l.timer = time.AfterFunc(l.deadline-now, func() { l.end() })
	k.leases[l] = struct{}{}
	k.service.owned.add(l)
	chans.Signal(k.added)
	if now-sentAt > k.ttl/4 {
		chans.Signal(k.urgent)
	}
	return l
}

// leasesOf returns the valid leases of a handle or, if e is nil, of all handles, in random order.
func (k *keeper) leasesOf(e *entries) (leases []*lease) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for l := range k.leases {
		left := l.remainingLocked()
		if left > 0 && (e == nil || l.handle == e) {
			leases = append(leases, l)
		}
	}
	return leases
}

func (k *keeper) keepAlive(ctx context.Context) {
	leasing.Keep(ctx, leasing.CursorSchedule(k.ttl), leasing.Holder{
		Remaining: k.remaining,
		Sleep: func(ctx context.Context, d time.Duration, wake <-chan struct{}) bool {
			backoff.SleepOrWake(ctx, min(d, k.ttl/10), wake) // timers stop while the host is suspended
			return ctx.Err() == nil
		},
		Renew: leasing.Overlapping(k.ttl, func(ctx context.Context) leasing.Result {
			result, _ := k.renew(ctx)
			return result
		}),
	})
}

// remaining returns the time until the earliest deadline.
func (k *keeper) remaining() (time.Duration, <-chan struct{}) {
	k.mu.Lock()
	defer k.mu.Unlock()
	left := k.ttl
	for l := range k.leases {
		left = min(left, l.remainingLocked())
	}
	return left, k.urgent
}

// revocationBackoff spaces the attempts of watchRevocations that find no lost lease. The revocation of a lease that the keeper has
// given up, for example after a failed release, ends every wait at once until that lease expires.
var revocationBackoff = backoff.Exponential(engine.OfflineRetryDelay, engine.PollInterval)

// watchRevocations renews the leases as soon as a write has revoked one, because the result tells which.
func (k *keeper) watchRevocations(ctx context.Context) {
	attempts := 0
	for ctx.Err() == nil {
		leases := k.leasesOf(nil)
		if len(leases) == 0 {
			chans.Wait(ctx, k.added)
			continue
		}
		start, anyLost := time.Now(), false
		if err := k.awaitRevocation(ctx, leases[0].handle.coll); err == nil {
			_, anyLost = k.renew(ctx)
		}
		if anyLost || time.Since(start) > engine.PollInterval {
			attempts = 0
		}
		attempts++
		backoff.Sleep(ctx, revocationBackoff.Delay(attempts, rand.Float64()))
	}
}

// awaitRevocation waits until a lease of the keeper is revoked or the handle is closed.
func (k *keeper) awaitRevocation(ctx context.Context, c *engine.Collection) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(c.Lifetime.Context, cancel)()
	cmd := k.command(nil, k.ttl)
	cmd.Identity = nil // the member would poll for a recorded result
	return c.Backend.AwaitTurn(ctx, &cmd)
}

// renew renews all leases with one write, and releases those that are lost.
func (k *keeper) renew(ctx context.Context) (_ leasing.Result, anyLost bool) {
	leases := k.leasesOf(nil)
	if len(leases) == 0 {
		return leasing.Renewed, false
	}
	ctx, cancel := context.WithTimeout(ctx, k.ttl)
	defer cancel()
	e := leases[0].handle
	sentAt, _ := k.clock.Read()
	res, _, err := e.coll.Apply(ctx, k.command(leases, k.ttl))
	if err != nil && !errors.Is(err, fault.ErrLost) {
		return leasing.Failed, false
	}
	var lost []*lease
	k.mu.Lock()
	for i, l := range leases {
		switch left := l.remainingLocked(); {
		case left == 0:
		case res.Renewed(i):
			l.deadline = max(l.deadline, leasing.Deadline(sentAt, k.ttl))
			l.timer.Reset(l.remainingLocked())
		default:
			lost = append(lost, l)
		}
	}
	k.mu.Unlock()
	if len(lost) > 0 {
		ctx, cancel := context.WithTimeout(k.service.ctx, k.ttl/3) // the keeper stops with its last lease
		defer cancel()
		call := e.begin(func() {})
		defer e.finish(call, nil)
		k.release(ctx, e, lost)
	}
	return leasing.Renewed, len(lost) > 0
}

// release ends leases, and then frees their keys with one write of a handle.
func (k *keeper) release(ctx context.Context, e *entries, leases []*lease) {
	for _, l := range leases {
		l.end()
	}
	if len(leases) > 0 {
		_, _, _ = e.coll.Apply(ctx, k.command(leases, 0)) // after a failure, the leases expire
	}
}

// expireLocked ends a lease that has missed its deadline, and releases it in the background.
func (k *keeper) expireLocked(l *lease) {
	l.endLocked()
	k.expired = append(k.expired, l)
	if len(k.expired) == 1 {
		k.service.tasks.TryGo(k.releaseExpired)
	}
}

// releaseExpired frees the keys of the expired leases. A renewal that was not confirmed in time may still have been applied, and the
// entry would then block its key for another lease time.
func (k *keeper) releaseExpired() {
	k.leasesOf(nil) // ends the other leases with the same deadline, so that one write releases them all
	k.mu.Lock()
	leases := k.expired
	k.expired = nil
	k.mu.Unlock()

	margin := k.ttl - leasing.Deadline(0, k.ttl)
	ctx, cancel := context.WithTimeout(k.service.ctx, margin+k.ttl) // afterwards, even a late renewal has expired
	defer cancel()
	backoff.Sleep(ctx, margin) // the owner has as much time to stop as without the renewal
	for ctx.Err() == nil {
		if _, _, err := leases[0].handle.coll.Apply(ctx, k.command(leases, 0)); !fault.IsTransient(err) {
			return
		}
		backoff.Sleep(ctx, engine.OfflineRetryDelay)
	}
}

func (k *keeper) command(leases []*lease, ttl time.Duration) replica.Command {
	tokens := make([]uint64, len(leases))
	for i, l := range leases {
		tokens[i] = l.Token()
	}
	return replica.RenewEntriesCommand(k.owner, tokens, ttl)
}
