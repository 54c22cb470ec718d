package collections

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
)

// KeepBytes limits the size of a [Log], which counts the encoded items and about 15 bytes per append. The log removes its
// oldest items in steps of an eighth of the limit or 4 MiB, whichever is less, but always keeps the latest append. The default
// is 1 GiB, and zero removes the limit. Other collections ignore the option.
//
// The limit is stored in the log. A [Log] handle sets it when it opens, so a node that restarts with an old value restores
// that value and logs the change. A [LogClient] sets it only if it was never set. See also the SetRetention method of a log.
func KeepBytes(n int64) Option {
	return scopeKeepBytes.of(func(o *options) error {
		if n < 0 {
			return fmt.Errorf("collections: KeepBytes: %d is negative", n)
		}
		o.retention.bytes, o.retention.hasBytes = n, true
		return nil
	})
}

// KeepFor limits the age of the items of a [Log], on the group's clock. Reads omit an item as soon as it has expired, and its
// space is freed later. The default is zero, which means no limit. The size limit still applies, and the option is stored in
// the same way; see [KeepBytes]. Other collections ignore the option.
func KeepFor(d time.Duration) Option {
	return scopeKeepFor.of(func(o *options) error {
		if d < 0 {
			return fmt.Errorf("collections: KeepFor: %v is negative", d)
		}
		o.retention.age, o.retention.hasAge = d, true
		return nil
	})
}

// logRetention holds the limits that options have requested.
type logRetention struct {
	bytes            int64
	age              time.Duration
	hasBytes, hasAge bool
}

// op returns the operation that stores the limits. Unless override is set, it keeps limits that were set before.
func (r logRetention) op(override bool) replica.Op {
	if !r.hasBytes {
		r.bytes = -1
	}
	if !r.hasAge {
		r.age = -1
	}
	return replica.SetRetentionOp(r.bytes, r.age, override)
}

// storeRetention stores the limits of the handle's options, unless it has done so.
func (l *logCore) storeRetention(ctx context.Context) error {
	if l.retentionStored.Load() {
		return nil
	}
	select {
	case l.retentionSem <- struct{}{}:
		defer func() { <-l.retentionSem }()
	case <-ctx.Done():
		return notApplied(context.Cause(ctx))
	}
	if l.retentionStored.Load() {
		return nil
	}
	op, err := l.role.retentionOp(ctx, l.retention)
	if err == nil {
		_, err = l.execute(ctx, op)
	}
	l.retentionStored.Store(err == nil)
	return asNotApplied(err)
}

// retentionOp implements logRole. A member overrides the stored limits, and logs each change.
func (c *member) retentionOp(ctx context.Context, r logRetention) (replica.Op, error) {
	var bytesSet, ageSet bool
	v, err := c.viewLog(ctx, groups.Strong, func(m *stateMachine) { bytesSet, ageSet = m.data.Log().RetentionSet() })
	if err != nil {
		return replica.Op{}, err
	}
	if r.hasBytes && bytesSet && r.bytes != v.KeepBytes {
		c.newLogger().Warn("this node changes the size limit of a log", "from", v.KeepBytes, "to", r.bytes)
	}
	if r.hasAge && ageSet && r.age != v.KeepFor {
		c.newLogger().Warn("this node changes the age limit of a log", "from", v.KeepFor, "to", r.age)
	}
	return r.op(true), nil
}

// retentionOp implements logRole. A client sets only the limits that were never set.
func (*client) retentionOp(_ context.Context, r logRetention) (replica.Op, error) {
	return r.op(false), nil
}

// asNotApplied converts the error of a step that precedes the caller's write. It returns nil if err is nil.
func asNotApplied(err error) error {
	switch {
	case err == nil || errors.Is(err, ErrNotApplied):
		return err
	case errors.Is(err, ErrOutcomeUnknown):
		for _, cause := range []error{context.Canceled, context.DeadlineExceeded, ErrClosed} {
			if errors.Is(err, cause) {
				return notApplied(cause)
			}
		}
		return fmt.Errorf("collections: %w", groups.ErrOffline)
	default:
		return notApplied(err)
	}
}

// setRetention implements logStore.
func (l *logCore) setRetention(ctx context.Context, limits []Option) error {
	o, err := parseOptions(l.coll.name, limits)
	if err == nil && o.retention == (logRetention{}) {
		err = errors.New("SetRetention needs KeepBytes or KeepFor")
	}
	if err != nil {
		return notApplied(err)
	}
	o.warnUnlessRetention(l.logger)
	if err := l.storeRetention(ctx); err != nil { // the handle's options must not take effect later
		return err
	}
	_, err = l.executeIdentified(ctx, o.retention.op(true))
	return err
}
