package nat

import (
	"context"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/transport"
)

// blockedConn is a relayed connection on which all hole punches fail.
type blockedConn struct {
	RelayedConn
	lostAt    time.Time
	used      bool
	symmetric bool
	changed   chan struct{}
	attempts  atomic.Int32
}

func (c *blockedConn) Peer() id.PeerID              { return id.PeerID{} }
func (c *blockedConn) Done() <-chan struct{}        { return nil }
func (c *blockedConn) HasDirectConn() bool          { return false }
func (c *blockedConn) DirectLostAt() time.Time      { return c.lostAt }
func (c *blockedConn) UsedByService() bool          { return c.used }
func (c *blockedConn) BehindSymmetricNAT() bool     { return c.symmetric }
func (c *blockedConn) PathChanged() <-chan struct{} { return c.changed }

func (c *blockedConn) Open(context.Context, string) (transport.Stream, error) {
	c.attempts.Add(1)
	return nil, transport.ErrUnreachable
}

func TestHolePunchSchedule(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		lost, used bool
		symmetric  bool
		after      time.Duration
		events     int
		min, max   int32 // attempts in the next five minutes
	}{
		"never direct":         {used: true, after: time.Minute},
		"just lost":            {lost: true, after: time.Minute, min: 8, max: 9},
		"lost for hours, idle": {lost: true, after: 5 * time.Hour, max: 1},
		"lost for hours, used": {lost: true, used: true, after: 5 * time.Hour, min: 8, max: 9},
		"lost for days, used":  {lost: true, used: true, after: 48 * time.Hour, max: 1},
		"symmetric, idle":      {symmetric: true, after: 9 * time.Minute},
		"symmetric, used":      {symmetric: true, used: true, after: 9 * time.Minute, min: 1, max: 1},
		"symmetric, change":    {symmetric: true, after: time.Hour, events: 1, min: 3, max: 3},
		"one change":           {after: time.Hour, events: 1, min: 4, max: 4},
		"many changes":         {after: time.Hour, events: 100, min: 4, max: 4 + punchRestartBurst},
	} {
		synctest.Test(t, func(t *testing.T) {
			c := &blockedConn{used: tc.used, symmetric: tc.symmetric, changed: make(chan struct{})}
			if tc.lost {
				c.lostAt = time.Now()
			}
			go new(HolePuncher).Run(t.Context(), c, slog.New(slog.DiscardHandler))
			time.Sleep(tc.after)
			synctest.Wait()
			c.attempts.Store(0)
			for range tc.events {
				c.changed <- struct{}{}
				time.Sleep(time.Millisecond)
			}
			time.Sleep(5 * time.Minute)
			if n := c.attempts.Load(); n < tc.min || n > tc.max {
				t.Errorf("%s: %d attempts, want %d to %d", name, n, tc.min, tc.max)
			}
		})
	}
}
