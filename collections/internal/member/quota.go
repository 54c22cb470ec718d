package member

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/mosaik-go/mosaik/collections/internal/engine"
	"github.com/mosaik-go/mosaik/collections/internal/fault"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/base/metric"
)

// usage tracks the size of a collection on this node. It is safe for concurrent use.
type usage struct {
	// size and quota mirror the replica as of the latest command, in bytes. The quota of a log is its replica.Log.MaxBytes.
	size, quota metric.Number

	// mu guards the following fields.
	mu sync.Mutex
	// inFlight is the number of bytes that this node's unfinished writes may add.
	inFlight int64
	// released is closed by the next release. It is nil if no write is waiting.
	released chan struct{}
}

// reserveEstimate reserves an upper bound on a write's growth. It returns false if that exceeds the quota, or if
// another write is waiting for space.
func (u *usage) reserveEstimate(growth, quota int64) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.released != nil || u.size.Get()+u.inFlight+growth > quota {
		return false
	}
	u.inFlight += growth
	return true
}

// reserve reserves a write's exact growth and returns nil. If other writes in flight may need the space, it reserves
// nothing and returns a channel that is closed when one of those writes finishes.
func (u *usage) reserve(growth, quota int64) (retry <-chan struct{}) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.inFlight == 0 || u.size.Get()+u.inFlight+growth <= quota {
		u.inFlight += growth
		return nil
	}
	if u.released == nil {
		u.released = make(chan struct{})
	}
	return u.released
}

func (u *usage) release(growth int64) {
	if growth == 0 {
		return
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	u.inFlight -= growth
	if u.released != nil {
		close(u.released)
		u.released = nil
	}
}

// checkQuota checks a command against the quota. The caller must release the reserved bytes when the command finishes.
func (c *member) checkQuota(ctx context.Context, cmd *replica.Command) (reserved int64, err error) {
	u := &c.instance.usage
	if quota := c.effectiveQuota(); quota == 0 {
		return 0, nil
	} else if growth := cmd.MaxGrowth(); growth == 0 || u.reserveEstimate(growth, quota) {
		return growth, nil
	}
	// Near the limit, the exact growth matters. A rejection or a failed check needs a strong read, because another node
	// may just have deleted elements or raised the quota.
	for consistency := groups.Weak; ; {
		var own *replica.Frozen
		if err := c.runQuery(ctx, queryFunc(func(m *stateMachine) { own = m.clone() }), consistency); err != nil {
			if !errors.Is(err, groups.ErrNotApplied) {
				err = fault.NotApplied(err)
			}
			return 0, err
		}
		seen := own.Size()
		before, after, held := own.DryRun(*cmd, c.Now())
		switch quota := c.effectiveQuota(); {
		case quota == 0, after <= before && (held || consistency == groups.Strong):
			return 0, nil
		case consistency == groups.Weak && (!held || after > quota):
			consistency = groups.Strong
		case after > quota:
			return 0, fault.NotApplied(fmt.Errorf("%w: %s %q holds %d of %d bytes, and the write adds %d; delete elements or raise the quota",
				fault.ErrQuotaExceeded, c.Kind.Name, c.Name, before, quota, after-before))
		default:
			retry := u.reserve(after-before, quota)
			if retry == nil && u.size.Get()-seen+after > quota { // another write was applied during the dry run
				u.release(after - before)
				continue
			}
			if retry == nil {
				return after - before, nil
			}
			select {
			case <-retry:
			case <-ctx.Done():
				return 0, fault.NotApplied(context.Cause(ctx))
			}
		}
	}
}

// reserveForBatch checks that a proxy may execute commands without the steps of member.sendWrite, and reserves
// their growth. The caller must release the reserved bytes.
func (c *member) reserveForBatch(cmds []replica.Command) (reserved int64, err error) {
	growth := int64(0)
	for i := range cmds {
		growth += cmds[i].MaxGrowth()
	}
	switch quota := c.effectiveQuota(); {
	case growth == 0:
		return 0, nil
	case c.Kind.Rows != replica.KindTable:
	case quota == 0:
		return 0, nil
	case c.instance.usage.reserveEstimate(growth, quota):
		return growth, nil
	}
	return 0, fault.NotApplied(fault.ErrBatchRejected)
}

// effectiveQuota returns the handle's own quota until it has been stored, and then the quota of the collection.
func (c *replicaView) effectiveQuota() int64 {
	if c.Kind == engine.KindLog { // see admitAppends
		return 0
	}
	if own := c.pendingQuota.Load(); own != nil {
		return *own
	}
	return c.instance.usage.quota.Get()
}

// storeQuota applies the handle's quota to the collection. It retries until it succeeds or the handle closes.
func (c *member) storeQuota(quota int64) {
	for c.ApplyOption(c.Lifetime.Context, replica.Option{Setting: replica.SettingQuota, Value: quota}) != nil {
		if !c.Sleep(c.Lifetime.Context, engine.PollInterval) {
			return
		}
	}
	c.pendingQuota.Store(nil)
}
