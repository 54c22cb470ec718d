package lockcmd

import (
	"context"
	"io"
	"slices"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/app/jsoncollection"
	"github.com/mosaik-go/mosaik/internal/app/roundtrip"
)

// holderTimeout limits the read of a lock's holder, which only adds detail to an error.
const holderTimeout = time.Second

// locker is a plain lock, or one key of a keyed lock. It uses either a client or a replica.
type locker struct {
	net       *mosaik.Network
	network   string // the name of net
	name, key string // key is empty for a plain lock
	opts      []collections.Option

	// The remaining fields are set by openClient and openReplica.
	handle     io.Closer
	acquire    func(context.Context) (*collections.Lease, error)
	tryAcquire func(context.Context) (*collections.Lease, bool, error)
	holder     func(context.Context) (string, bool) // false if the lock is free or its state is unknown
	state      func() (online bool, reason string)
}

// kind returns the lock's kind.
func (l *locker) kind() *jsoncollection.Kind {
	if l.key == "" {
		return jsoncollection.Locks
	}
	return jsoncollection.KeyedLocks
}

// openClient makes l use a client.
func (l *locker) openClient() error {
	client, err := l.kind().Client(l.net, l.name, l.opts...)
	switch c := client.(type) {
	case *collections.LockClient:
		l.acquire, l.tryAcquire = c.Acquire, c.TryAcquire
		l.useClient(c, c.Holder)
	case *collections.KeyedLockClient:
		l.useKey(c)
		l.useClient(c, func(ctx context.Context) (string, bool, error) { return c.Holder(ctx, l.key) })
	}
	return err
}

func (l *locker) useClient(c jsoncollection.Client, holder func(context.Context) (string, bool, error)) {
	l.handle = c
	l.state = func() (bool, string) {
		connection := c.Connection()
		return connection.Online, connection.Reason
	}
	l.holder = func(ctx context.Context) (string, bool) {
		if !c.Connection().Online {
			return "", false
		}
		ctx, cancel := roundtrip.WithTimeout(ctx, l.net, holderTimeout)
		defer cancel()
		name, held, err := holder(ctx)
		return name, held && err == nil
	}
}

// openReplica closes any client and makes l use a replica. Unless it is an observer, it creates the lock if needed.
func (l *locker) openReplica(observer bool) error {
	l.close()
	opts := slices.Clone(l.opts)
	if observer {
		opts = append(opts, collections.Observer())
	}
	if l.key == "" {
		r, err := collections.NewLock(l.net, l.name, opts...)
		if err == nil {
			l.acquire, l.tryAcquire = r.Acquire, r.TryAcquire
			l.useReplica(r, r.Holder)
		}
		return err
	}
	r, err := collections.NewKeyedLock(l.net, l.name, opts...)
	if err == nil {
		l.useKey(r)
		l.useReplica(r, func() (string, bool) { return r.Holder(l.key) })
	}
	return err
}

func (l *locker) useReplica(r jsoncollection.Handle, holder func() (string, bool)) {
	l.handle = r
	l.holder = func(context.Context) (string, bool) {
		if !r.Status().Online { // The first read of a new replica would wait beyond --wait.
			return "", false
		}
		return holder()
	}
	l.state = func() (bool, string) {
		s := r.Status()
		return s.Online, s.Reason
	}
}

// keyedLock is a replica or a client of a keyed lock.
type keyedLock interface {
	Acquire(ctx context.Context, key string) (*collections.Lease, error)
	TryAcquire(ctx context.Context, key string) (*collections.Lease, bool, error)
}

func (l *locker) useKey(k keyedLock) {
	l.acquire = func(ctx context.Context) (*collections.Lease, error) { return k.Acquire(ctx, l.key) }
	l.tryAcquire = func(ctx context.Context) (*collections.Lease, bool, error) { return k.TryAcquire(ctx, l.key) }
}

// close closes the client or the replica, which releases the lock if it is held.
func (l *locker) close() {
	if l.handle != nil {
		_ = l.handle.Close() // A lease that is not released expires.
		l.handle = nil
	}
}
