package web

import (
	"testing"
	"testing/synctest"
	"time"
)

type fakeResource struct {
	refCount[string]
	closed bool
}

func (r *fakeResource) close() { r.closed = true }

func acquireFake(c *refCache[string, *fakeResource], key string) *fakeResource {
	r, _ := c.acquire(key, func() (*fakeResource, error) { return new(fakeResource), nil })
	return r
}

func TestSweepClosesOnlyIdleResources(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := &refCache[string, *fakeResource]{idleTimeout: time.Minute}
		busy, idle, recent := acquireFake(c, "busy"), acquireFake(c, "idle"), acquireFake(c, "recent")
		c.release(idle)
		time.Sleep(2 * time.Minute)
		c.release(recent)
		c.sweep(false)
		if busy.closed || !idle.closed || recent.closed {
			t.Errorf("closed: busy %v, idle %v, recent %v; want only idle", busy.closed, idle.closed, recent.closed)
		}
		c.sweep(true)
		if !busy.closed || !recent.closed {
			t.Error("the final sweep left a resource open")
		}
		if c.release(busy) {
			t.Error("release asks to close a resource that the sweep has closed")
		}
	})
}

func TestRetiredResourceClosesWithLastUser(t *testing.T) {
	t.Parallel()
	var c refCache[string, *fakeResource]
	old := acquireFake(&c, "a")
	c.retain(old)
	c.retire(old)
	replacement := acquireFake(&c, "a")
	c.retire(old)
	if replacement == old || acquireFake(&c, "a") != replacement {
		t.Error("the cache does not hold the replacement")
	}
	if first, last := c.release(old), c.release(old); first || !last {
		t.Errorf("release returned %v and %v, want false and true", first, last)
	}
}
