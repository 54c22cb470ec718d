package collections

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"

	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/metric"
)

// ErrQuotaExceeded reports that a write would grow a collection beyond its [Quota]. Such an error also matches
// [ErrNotApplied].
var ErrQuotaExceeded = errors.New("the quota of the collection is exceeded")

// Quota limits the total size of a collection's encoded keys, priorities and values, in bytes. A write that would grow the
// collection beyond the limit fails with [ErrQuotaExceeded]. Writes that do not grow it, such as deletes, always succeed.
// By default there is no limit.
//
// The quota is stored in the collection and applies to all writers, also to those without the option. The writer that
// opened the collection last with the option decides; Quota(0) removes the limit. Readers and locks ignore the option.
//
// Each node checks its own writes, so concurrent writes of several nodes can exceed the limit by their size. Set a quota
// only after all nodes that open the collection have been upgraded from v0.3.
func Quota(bytes int64) Option {
	return func(o *options) error {
		if bytes < 0 {
			return fmt.Errorf("collections: Quota: %d is negative", bytes)
		}
		o.quota = &bytes
		return nil
	}
}

// usage is the size of a collection on this node. It is safe for concurrent use.
type usage struct {
	size, quota metric.Number // of the replica, as of the latest command

	mu       sync.Mutex // guards inFlight
	inFlight int64      // bytes that this node's unfinished writes may add
}

// reserve counts growth as in flight if it fits into the quota beside size.
func (u *usage) reserve(size, growth, quota int64) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	if size+u.inFlight+growth > quota {
		return false
	}
	u.inFlight += growth
	return true
}

func (u *usage) release(growth int64) {
	if growth > 0 {
		u.mu.Lock()
		defer u.mu.Unlock()
		u.inFlight -= growth
	}
}

// checkQuota checks a command against the quota. The caller releases the reserved bytes when the command has ended.
func (c *collection) checkQuota(ctx context.Context, cmd *replica.Command) (reserved int64, err error) {
	u := &c.instance.usage
	quota := c.effectiveQuota()
	if quota == 0 {
		return 0, nil
	}
	growth := cmd.MaxGrowth()
	if growth == 0 || u.reserve(u.size.Get(), growth, quota) {
		return growth, nil
	}
	// Near the limit the exact growth matters. A rejection needs a strong read, because another node may just have deleted
	// elements or raised the quota.
	var before, after int64
	for _, consistency := range []groups.Consistency{groups.Weak, groups.Strong} {
		var own *replica.Frozen
		if err := c.ask(ctx, look(func(m *machine) { own = m.clone() }), consistency); err != nil {
			if !errors.Is(err, ErrNotApplied) {
				err = refused(err)
			}
			return 0, err
		}
		before, after = own.Trial(*cmd, c.now())
		if quota = c.effectiveQuota(); quota == 0 || after <= before {
			return 0, nil
		}
		if u.reserve(before, after-before, quota) {
			return after - before, nil
		}
	}
	return 0, refused(fmt.Errorf("%w: %s %q holds %d of %d bytes, and the write adds %d; delete elements or raise the quota",
		ErrQuotaExceeded, c.kind.name, c.name, before, quota, after-before))
}

// effectiveQuota returns the handle's own quota until it has been stored, and then the quota of the collection.
func (c *collection) effectiveQuota() int64 {
	if own := c.newQuota.Load(); own != nil {
		return *own
	}
	return c.instance.usage.quota.Get()
}

// storeQuota stores the handle's quota in the collection. It retries until it succeeds or the handle closes.
func (c *collection) storeQuota(quota int64, logger *slog.Logger) {
	cmd := replica.NewCommand(0, replica.Op{Act: replica.SetQuota, At: uint64(quota)})
	for {
		err := c.strong(c.life)
		if stored := c.instance.usage.quota.Get(); err == nil && stored != quota {
			if _, err = c.group.Execute(c.life, cmd); err == nil && stored != 0 {
				logger.Warn("this node has changed the quota of a collection", "from", stored, "to", quota)
			}
		}
		if err == nil {
			c.newQuota.Store(nil)
			return
		}
		if !c.pause(c.life, keepPause) {
			return
		}
	}
}
