package collections

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
)

// KeepBytes limits the size of a [Log], which counts the encoded items and about 15 bytes per append. The log removes its
// oldest items in steps of an eighth of the limit or 4 MiB, whichever is less, but always keeps the latest append. The default
// is 1 GiB, and zero removes the limit. Other collections ignore the option.
//
// The limit is stored in the log. A [Log] handle sets it when it opens, so a node that restarts with an old value restores
// that value and logs the change. A [LogClient] sets it only if it was never set, and so does [InitialRetention]. See also the
// SetRetention method of a log.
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

// ErrLogFull reports that a log with [KeepUnread] has no room for an append. The error names the slowest consumer, and wraps
// [ErrNotApplied]. The append can be repeated once that consumer has made progress.
var ErrLogFull = fmt.Errorf("%w: the log is full", ErrNotApplied)

// logFullError returns the error for a result with the problem replica.LogFull.
func logFullError(log string, res *result) error {
	name, isWorkers, offset, isDeadLetter := res.Blocker()
	cause := fmt.Sprintf("cursor %q has not committed offset %d", name, offset)
	if isDeadLetter {
		cause = fmt.Sprintf("worker group %q has a dead letter at offset %d; retry or purge it", name, offset)
	} else if isWorkers {
		cause = fmt.Sprintf("worker group %q has not processed offset %d", name, offset)
	}
	return fmt.Errorf("collections: log %q: %w: %s", log, ErrLogFull, cause)
}

// KeepUnread exempts the items of a [Log] from [KeepBytes] and [KeepFor] until every cursor has committed them and every worker
// group has completed them. A dead letter is kept until it is completed or purged. An append for which KeepBytes has no room then
// fails with [ErrLogFull]. Only the consumers that exist protect items, and Trim removes items regardless.
//
// With this option, KeepFor removes processed items in steps of about an eighth of its limit instead of one by one.
//
// The option is stored in the same way as KeepBytes, and stays in effect until [DiscardUnread]. Other collections ignore the
// option.
func KeepUnread() Option { return scopeKeepUnread.of(keepUnread(true)) }

// DiscardUnread ends the effect of [KeepUnread], so that the limits of a [Log] remove items regardless of its consumers. That is
// the default.
func DiscardUnread() Option { return scopeDiscardUnread.of(keepUnread(false)) }

func keepUnread(keep bool) Option {
	return func(o *options) error {
		o.retention.unread, o.retention.hasUnread = keep, true
		return nil
	}
}

// InitialRetention makes [KeepBytes], [KeepFor], [KeepUnread] and [DiscardUnread] apply only to a [Log] in which that setting was
// never set. A change with SetRetention therefore survives the restart of a replica. An option outside of InitialRetention takes
// precedence. Other collections ignore the option.
func InitialRetention(limits ...Option) Option {
	return scopeInitialRetention.of(func(o *options) error {
		for i, limit := range limits {
			inner := options{retention: retentionOptions{logRetention: o.retention.initial}}
			if limit != nil {
				if err := limit(&inner); err != nil {
					return err
				}
			}
			if len(inner.scopes) != 1 || !inner.scopes[0].isRetention() || inner.scopes[0] == scopeInitialRetention {
				return fmt.Errorf("collections: InitialRetention: option %d is not KeepBytes, KeepFor, KeepUnread or DiscardUnread", i)
			}
			o.retention.initial = inner.retention.logRetention
		}
		return nil
	})
}

// logRetention holds the settings that options have requested.
type logRetention struct {
	bytes                       int64
	age                         time.Duration
	unread                      bool
	hasBytes, hasAge, hasUnread bool
}

// retentionOptions holds the settings outside and inside of InitialRetention.
type retentionOptions struct {
	logRetention
	initial logRetention
}

// limitOps returns the operation that stores the limits on size and age, if there are any. Unless override is set, it keeps limits
// that were set before.
func (r logRetention) limitOps(override bool) []replica.Op {
	if !r.hasBytes && !r.hasAge {
		return nil
	}
	if !r.hasBytes {
		r.bytes = -1
	}
	if !r.hasAge {
		r.age = -1
	}
	return []replica.Op{replica.SetRetentionOp(r.bytes, r.age, override)}
}

// command returns the command that stores the settings. Unless override is set, it treats all of them as initial settings.
func (o retentionOptions) command(override bool) replica.Command {
	ops, protection := append(o.limitOps(override), o.initial.limitOps(false)...), o.logRetention
	if !o.hasUnread {
		protection, override = o.initial, false
	}
	// Each operation removes items at once, so the protection starts before the limits change and ends afterwards.
	switch op := replica.SetKeepUnreadOp(protection.unread, override); {
	case protection.unread:
		ops = slices.Insert(ops, 0, op)
	case protection.hasUnread:
		ops = append(ops, op)
	}
	return replica.NewCommand(0, ops...)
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
	cmd, err := l.role.retentionCommand(ctx, l.retention)
	if err == nil {
		_, _, err = l.coll.backend.apply(ctx, cmd)
	}
	l.retentionStored.Store(err == nil)
	return asNotApplied(err)
}

// retentionCommand implements logRole. A member overrides the stored limits, and logs each change.
func (c *member) retentionCommand(ctx context.Context, r retentionOptions) (replica.Command, error) {
	var bytesSet, ageSet bool
	v, err := c.viewLog(ctx, groups.Strong, func(m *stateMachine) { bytesSet, ageSet = m.data.Log().RetentionSet() })
	if err != nil {
		return replica.Command{}, err
	}
	if r.hasBytes && bytesSet && r.bytes != v.KeepBytes {
		c.newLogger().Warn("this node changes the size limit of a log", "from", v.KeepBytes, "to", r.bytes)
	}
	if r.hasAge && ageSet && r.age != v.KeepFor {
		c.newLogger().Warn("this node changes the age limit of a log", "from", v.KeepFor, "to", r.age)
	}
	if r.hasUnread && !r.unread && v.KeepUnread {
		c.newLogger().Warn("this node ends the protection of the unread items of a log")
	}
	return r.command(true), nil
}

// retentionCommand implements logRole. A client sets only the limits that were never set.
func (*client) retentionCommand(_ context.Context, r retentionOptions) (replica.Command, error) {
	return r.command(false), nil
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
	if err == nil && o.retention == (retentionOptions{}) {
		err = errors.New("SetRetention needs KeepBytes or KeepFor, or KeepUnread or DiscardUnread")
	}
	if err != nil {
		return notApplied(err)
	}
	o.warnUnlessRetention(l.logger)
	if err := l.storeRetention(ctx); err != nil { // the handle's options must not take effect later
		return err
	}
	_, _, err = l.coll.applyIdentified(ctx, o.retention.command(true))
	return err
}
