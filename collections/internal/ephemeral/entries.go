// Package ephemeral implements the owner's side of the ephemeral entries of a map, on any backend.
//
// Its tests are in package collections.
package ephemeral

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/engine"
	"github.com/mosaik-go/mosaik/collections/internal/exchange"
	"github.com/mosaik-go/mosaik/collections/internal/fault"
	"github.com/mosaik-go/mosaik/collections/internal/leasing"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/base/chans"
)

// maxKeySize limits an encoded key, in bytes, because a lease token contains it.
const maxKeySize = 4096

// Handle is the untyped interface to the ephemeral entries of a map. The type Map of package collections documents the methods.
// Keys and values are pointers. If the key exists, the lease is nil and the token is empty.
type Handle interface {
	PutEphemeral(ctx context.Context, key, value any) (leasing.Lease, error)
	PutLeased(ctx context.Context, key, value any, lease time.Duration) (token string, err error)
	UpdateEphemeral(ctx context.Context, held leasing.Lease, value any) error
	UpdateLeased(ctx context.Context, token string, value any) error
	ExtendLease(ctx context.Context, token string, lease time.Duration) error
	ReleaseLease(ctx context.Context, token string) error
}

// entries implements Handle.
type entries struct {
	coll *engine.Collection
	ttl  time.Duration
	// keepers is nil if the node was closed before the handle was opened.
	keepers *keepers

	// hook guards unregister, which is nil until the first PutEphemeral has registered the shutdown hook.
	hook       sync.Once
	unregister func()

	mu     sync.Mutex // guards the following fields
	closed bool
	// keeper has the handle's leases, if there are any.
	keeper *keeper
	// pending holds the calls that shutdown waits for, each with a function that it calls first.
	pending map[*engine.Future]func()
}

// New returns the ephemeral entries of a writer or a client that has just been opened. ttl is the duration of renewed leases.
func New(c *engine.Collection, ttl time.Duration) Handle {
	e := &entries{coll: c, ttl: min(ttl, engine.MaxLease)}
	c.Lifetime.OnClose(e.close)
	if s, err := keepersOf(c.Local.Node); err == nil {
		e.keepers = s
		c.BeforeWrite.Store(new(e.checkOverwrite))
	}
	return e
}

func (e *entries) PutEphemeral(ctx context.Context, key, value any) (leasing.Lease, error) {
	put, err := e.encode(ctx, key, value, e.ttl)
	if err != nil {
		return nil, err
	}
	e.hook.Do(func() { e.unregister = e.coll.OnShutdown(e.shutdown) })
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	call := e.begin(func() { cancel(groups.ErrClosed) })
	defer e.finish(call, nil)
	k, err := reserve(e)
	if err != nil {
		return nil, fault.NotApplied(err)
	}
	credential := leasing.ForGrant(e.coll.Local.Access.Group, string(put.Key), nil)
	var sentAt time.Duration
	res, err := e.create(ctx, put, credential, k.owner, nil, func() { sentAt, _ = k.clock.Read() })
	if err != nil || res.Token == 0 {
		k.unreserve()
		if errors.Is(err, groups.ErrOutcomeUnknown) {
			e.startRelease(credential)
		}
		return nil, err
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	e.keeper = k
	return k.add(e, key, credential, sentAt), nil
}

func (e *entries) PutLeased(ctx context.Context, key, value any, lease time.Duration) (string, error) {
	if err := engine.CheckLease(lease); err != nil {
		return "", err
	}
	put, err := e.encode(ctx, key, value, min(lease, engine.MaxLease))
	if err != nil {
		return "", err
	}
	identity, err := engine.LeaseIdentity(ctx, replica.PutEphemeral, put.Key+put.Value)
	if err != nil {
		return "", err
	}
	credential := leasing.ForGrant(e.coll.Local.Access.Group, string(put.Key), identity)
	res, err := e.create(ctx, put, credential, 0, identity, func() {})
	if err == nil && res.Replayed { // the caller measures the lease from this call
		err = e.ExtendLease(ctx, credential.Token(), lease)
	}
	if err != nil || res.Token == 0 {
		return "", err
	}
	return credential.Token(), nil
}

// encode returns the Put of an entry.
func (e *entries) encode(ctx context.Context, key, value any, lease time.Duration) (replica.Op, error) {
	if err := e.coll.PrepareWrite(ctx); err != nil {
		return replica.Op{}, err
	}
	put, err := e.coll.PrepareRequest(ctx, &engine.Request{Act: replica.Put, Key: key, Value: value, TTL: int64(lease)})
	if err == nil && len(put.Key) > maxKeySize {
		err = fmt.Errorf("%w: the key of an ephemeral entry has %d bytes, and the limit is %d", groups.ErrTooLarge, len(put.Key), maxKeySize)
	}
	return put, err
}

// create creates an entry once the grace period has ended and its key is not reserved, and stores the fencing token in the credential.
// It calls sending before each attempt.
func (e *entries) create(ctx context.Context, put replica.Op, credential *leasing.Credential, owner uint64, identity *replica.Identity, sending func()) (*exchange.Reply, error) {
	c := e.coll
	if err := c.Backend.Strong(ctx); err != nil { // the wait for a quorum must not use up the lease
		return nil, err
	}
	for {
		cmd := c.Coder.Command(replica.PutEphemeralOp(put, credential.Proof(), owner, c.Local.Token.Load()))
		cmd.Identity = identity
		sending()
		res, _, err := c.Apply(ctx, cmd)
		if errors.Is(err, fault.ErrGracePeriod) {
			if err := c.AwaitGrace(ctx, err); err != nil {
				return nil, err
			}
			continue
		}
		if err != nil || res.Problem != replica.MustWait {
			credential.Number = res.Token
			c.Local.ObserveToken(res.Token)
			return res, err
		}
		if err := c.Backend.AwaitTurn(ctx, new(c.Coder.Command(replica.Op{Act: replica.PutEphemeral, Key: put.Key}))); err != nil {
			return nil, fault.NotApplied(fmt.Errorf("the key is reserved until the lease of its previous owner ends: %w", err))
		}
	}
}

func (e *entries) UpdateEphemeral(ctx context.Context, held leasing.Lease, value any) error {
	l, ok := held.(*lease)
	if !ok || l.keeper.group != e.coll.Local.Access.Group {
		return fault.NotApplied(fmt.Errorf("the lease does not belong to an entry of map %q", e.coll.Name))
	}
	if chans.Ready(l.Done()) {
		return errLost
	}
	op, err := e.encodeUpdate(ctx, l.credential, value)
	if err != nil {
		return err
	}
	return e.applyToLease(ctx, e.coll.Coder.Command(op), nil)
}

func (e *entries) UpdateLeased(ctx context.Context, token string, value any) error {
	credential, err := parseToken(token)
	if err != nil {
		return err
	}
	op, err := e.encodeUpdate(ctx, credential, value)
	if err != nil {
		return err
	}
	identity, err := e.coll.TokenIdentity(ctx, token, op)
	if err != nil {
		return err
	}
	return e.applyToLease(ctx, e.coll.Coder.Command(op), identity)
}

func (e *entries) encodeUpdate(ctx context.Context, credential *leasing.Credential, value any) (replica.Op, error) {
	if err := e.coll.PrepareWrite(ctx); err != nil {
		return replica.Op{}, err
	}
	put, err := e.coll.PrepareRequest(ctx, &engine.Request{Act: replica.Put, Value: value})
	return replica.UpdateEntryOp(credential.Key, put.Value, credential.Proof(), credential.Number), err
}

func (e *entries) ExtendLease(ctx context.Context, token string, lease time.Duration) error {
	credential, err := parseToken(token)
	if err = cmp.Or(engine.CheckLease(lease), err); err != nil {
		return err
	}
	return e.extend(ctx, credential, lease, nil)
}

func (e *entries) ReleaseLease(ctx context.Context, token string) error {
	credential, err := parseToken(token)
	if err != nil {
		return err
	}
	identity, err := e.coll.TokenIdentity(ctx, token, replica.Op{Act: replica.ExtendEntry})
	if err != nil {
		return err
	}
	return e.extend(ctx, credential, 0, identity)
}

func parseToken(token string) (*leasing.Credential, error) {
	credential, err := engine.ParseLeaseToken(token)
	if err == nil && (credential.Number == 0 || len(credential.Key) > maxKeySize) {
		return nil, errLost
	}
	return credential, err
}

// extend executes a replica.ExtendEntryOp. identity may be nil.
func (e *entries) extend(ctx context.Context, credential *leasing.Credential, lease time.Duration, identity *replica.Identity) error {
	cmd := replica.NewCommand(0, replica.ExtendEntryOp(credential.Key, credential.Proof(), credential.Number, min(lease, engine.MaxLease)))
	return e.applyToLease(ctx, cmd, identity)
}

// applyToLease executes a command that needs a valid lease. identity may be nil.
func (e *entries) applyToLease(ctx context.Context, cmd replica.Command, identity *replica.Identity) error {
	cmd.Identity = identity
	res, _, err := e.coll.Apply(ctx, cmd)
	if err == nil && res.Problem == replica.CheckFailed {
		return errLost
	}
	return err
}

var errLost = fault.NotApplied(fault.ErrLost)

// startRelease releases a lease in the background. After a failure, the lease expires.
func (e *entries) startRelease(credential *leasing.Credential) *engine.Future {
	unnumbered := *credential
	unnumbered.Number = 0 // a merge reproposes the entry with another token, and the random secret suffices
	call := e.begin(func() {})
	started := e.coll.Lifetime.TryGo(func() {
		ctx, cancel := e.coll.WithProgressTimeout(e.coll.Lifetime.Context, max(e.ttl, engine.SettleTimeout))
		defer cancel()
		e.finish(call, e.extend(ctx, &unnumbered, 0, nil))
	})
	if !started {
		e.finish(call, fault.NotApplied(groups.ErrClosed))
	}
	return call
}

// begin registers a call, which must be passed to finish. interrupt is called if the handle is closed.
func (e *entries) begin(interrupt func()) *engine.Future {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.closed {
		interrupt()
	}
	if e.pending == nil {
		e.pending = make(map[*engine.Future]func())
	}
	call := engine.NewFuture()
	e.pending[call] = interrupt
	return call
}

func (e *entries) finish(call *engine.Future, err error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	delete(e.pending, call)
	call.Resolve(err)
}

func (e *entries) close() {
	e.hook.Do(func() {})
	if e.unregister != nil {
		e.unregister()
	}
	ctx, cancel := context.WithTimeout(context.Background(), engine.Timeout(e.coll.Backend, engine.ShutdownTimeout))
	defer cancel()
	e.shutdown(ctx)
}

// shutdown interrupts the calls of PutEphemeral, and releases the handle's leases.
func (e *entries) shutdown(ctx context.Context) {
	for {
		e.mu.Lock()
		e.closed = true
		k, pending := e.keeper, maps.Clone(e.pending)
		e.mu.Unlock()
		for _, interrupt := range pending {
			interrupt()
		}
		if k != nil {
			k.release(ctx, e, k.leasesOf(e))
		}
		if len(pending) == 0 || ctx.Err() != nil {
			return
		}
		for call := range pending { // a call may add a lease or start a release
			_, _ = call.Wait(ctx)
		}
	}
}
