package collections

import (
	"fmt"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/fault"
)

// KeepBytes limits the size of a [Log], which counts the encoded items and about 15 bytes per append. The log removes its
// oldest items in steps of an eighth of the limit or 4 MiB, whichever is less, but always keeps the latest append. Zero keeps
// items of any total size. A new log without this option removes no items because of its size, and rejects appends with
// [ErrLogFull] at 1 GiB.
//
// The limit is stored in the log. A [Log] handle applies the option when it opens, unless the limit was changed at run time, as
// with SetRetention. A [LogClient] applies it only if the limit was never set.
func KeepBytes(n int64) Option {
	return scopeKeepBytes.of(func(o *options) error {
		if n < 0 {
			return fmt.Errorf("collections: KeepBytes: %d is negative", n)
		}
		o.Retention.Bytes, o.Retention.HasBytes = n, true
		return nil
	})
}

// KeepFor limits the age of the items of a [Log], on the group's clock. Reads do not fetch an expired item, but deliver one that
// expires after they have fetched it. Its space is freed later. The default is zero, which means no limit. The size limit still
// applies, and the option is stored in the same way; see [KeepBytes].
func KeepFor(d time.Duration) Option {
	return scopeKeepFor.of(func(o *options) error {
		if d < 0 {
			return fmt.Errorf("collections: KeepFor: %v is negative", d)
		}
		o.Retention.Age, o.Retention.HasAge = d, true
		return nil
	})
}

// ErrLogFull reports that a log has no room for an append, and wraps [ErrNotApplied]. A log without [KeepBytes] is full at 1 GiB;
// trim it or set that limit. With KeepBytes and [KeepUnread], the error names the slowest consumer, and the append can be repeated
// once that consumer has made progress.
var ErrLogFull = fault.ErrLogFull

// KeepUnread exempts the items of a [Log] from [KeepBytes] and [KeepFor] until every cursor has committed them and every worker
// group has completed them. A dead letter is kept until it is completed or purged. An append for which KeepBytes has no room then
// fails with [ErrLogFull]. Only the consumers that exist protect items, and Trim removes items regardless.
//
// With this option, KeepFor removes processed items in steps of about an eighth of its limit instead of one by one.
//
// The option is stored in the same way as KeepBytes, and stays in effect until [DiscardUnread].
func KeepUnread() Option { return scopeKeepUnread.of(keepUnread(true)) }

// DiscardUnread ends the effect of [KeepUnread], so that the limits of a [Log] remove items regardless of its consumers. That is
// the default.
func DiscardUnread() Option { return scopeDiscardUnread.of(keepUnread(false)) }
