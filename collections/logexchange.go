package collections

import (
	"context"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/logread"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/backoff"
	"github.com/mosaik-go/mosaik/internal/wirefmt"
)

// This file holds the reads of a log's items. They run on a member, for its own handles and for clients.

// logLocate serves a logread.Locate.
type logLocate struct{ logread.Locate }

func (*logLocate) method() method              { return methodLogLocate }
func (x *logLocate) request(c *wirefmt.Coder)  { x.RequestFields(c) }
func (x *logLocate) response(c *wirefmt.Coder) { x.ResponseFields(c) }

func (x *logLocate) serve(ctx context.Context, m *member, _ func() error) error {
	if x.Position.Kind != logread.KindNext || x.Stale {
		if err := m.readLog(ctx, groups.Weak, nil, x.Resolve); err != nil || x.Stale || x.Settled() {
			x.Diverged = x.Diverged && x.At.Offset <= x.End // a stale replica may just lack the item
			return err
		}
	}
	return m.readLog(ctx, groups.Strong, nil, x.Resolve)
}

// maxReplayPause limits the pause after reading a large batch, which is otherwise as long as the read.
const maxReplayPause = 20 * time.Millisecond

// logRead serves a logread.Batch. If the member has no items yet, it waits for up to logPollTimeout.
type logRead struct{ logread.Batch }

func (*logRead) method() method              { return methodLogRead }
func (x *logRead) request(c *wirefmt.Coder)  { x.RequestFields(c) }
func (x *logRead) response(c *wirefmt.Coder) { x.ResponseFields(c) }

func (x *logRead) serve(ctx context.Context, m *member, _ func() error) error {
	return m.pollLog(ctx, logPollTimeout, func() (done bool, _ int64, err error) {
		start, version := time.Now(), m.version()
		err = m.readLog(ctx, groups.Weak, nil, x.Fill)
		if len(x.Records) >= logread.MaxBatch/2 && m.version() != version { // a replay yields to concurrent appends
			backoff.Sleep(ctx, min(time.Since(start), maxReplayPause))
		}
		if err == nil && x.Diverged { // this member may be behind the one that the reader used before
			err = m.readLog(ctx, groups.Strong, nil, x.Fill)
		}
		return x.Diverged || x.Start > x.From.Offset || len(x.Records) > 0 || x.To <= x.From.Offset, 0, err
	})
}
