package collections

import (
	"context"
	"math"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/wirefmt"
)

// This file holds the reads of a log's items. They run on a member, for its own handles and for clients.

// logLocate resolves a position. It needs a quorum only if the result depends on items that the member may lack.
type logLocate struct {
	position Position
	stale    bool

	// at has the offset, and the time of the previous item unless the offset is beyond the end.
	at Position
	// end is the offset of the next item. It is current only if it is not above at.
	end uint64
	// estimated reports that items at or after the requested time were trimmed, so at is the start of the log.
	estimated bool
	// diverged reports that the item before the position is not the one that the position identifies.
	diverged bool
}

func (*logLocate) method() method { return methodLogLocate }

func (x *logLocate) request(c *wirefmt.Cursor) {
	x.position.fields(c)
	c.Bool(&x.stale)
}

func (x *logLocate) response(c *wirefmt.Cursor) {
	x.at.fields(c)
	wirefmt.Uint(c, &x.end)
	c.Bool(&x.estimated)
	c.Bool(&x.diverged)
}

func (x *logLocate) serve(ctx context.Context, m *member, _ func() error) error {
	if x.position.kind != positionNext || x.stale {
		if err := m.readLog(ctx, groups.Weak, nil, x.resolve); err != nil || x.stale || x.settled() {
			x.diverged = x.diverged && x.at.offset <= x.end // a stale replica may just lack the item
			return err
		}
	}
	return m.readLog(ctx, groups.Strong, nil, x.resolve)
}

// settled reports whether further items cannot change the result.
func (x *logLocate) settled() bool {
	return !x.diverged && (x.at.offset < x.end || x.position.kind == positionOffset && x.at.offset == x.end)
}

func (x *logLocate) resolve(v *logView) (err error) {
	offset := v.Next()
	switch x.end, x.estimated = v.Next(), false; x.position.kind {
	case positionOldest:
		offset, err = v.Oldest(v.read, v.now)
	case positionOffset:
		offset = x.position.offset
	case positionTime:
		offset, x.estimated = 1, v.Dropped(x.position.time)
		if !x.estimated {
			offset, err = v.Search(v.read, x.position.time)
		}
	}
	x.at = AtOffset(offset)
	if x.position.kind == positionOffset && x.position.time != 0 {
		x.at = x.position
		x.diverged, err = v.diverges(x.at)
	} else if err == nil && offset <= x.end {
		x.at.time, err = v.TimeBefore(v.read, offset)
	}
	return err
}

// diverges reports whether a position identifies a previous item that the view lacks, other than a trimmed item.
func (v *logView) diverges(p Position) (bool, error) {
	if p.time == 0 || p.offset > v.Next() {
		return p.time != 0, nil
	}
	t, err := v.TimeBefore(v.read, p.offset)
	return err == nil && t != 0 && t != p.time, err
}

const (
	// A reader's batches grow from minLogBatch to maxLogBatch bytes. A batch can exceed its size by one record.
	minLogBatch = 64 << 10
	maxLogBatch = 1 << 20
	// maxLogResponse limits the records in a response, in bytes.
	maxLogResponse = 4 << 20
	// maxReplayPause limits the pause after reading a large batch, which is otherwise as long as the read.
	maxReplayPause = 20 * time.Millisecond
)

// logRead reads a batch of items. If the member has none yet, it waits for up to logPollTimeout.
type logRead struct {
	from     Position // an offset
	to       uint64
	maxBytes int

	// start is the offset of the first item to deliver. It is above from if items were trimmed.
	start uint64
	// diverged reports that the item before from is not the one that the reader has seen.
	diverged bool
	// records may include items before start and from the offset to on.
	records replica.Records
	types   []string
}

func (*logRead) method() method { return methodLogRead }

func (x *logRead) request(c *wirefmt.Cursor) {
	x.from.fields(c)
	wirefmt.Uint(c, &x.to)
	wirefmt.Int(c, &x.maxBytes, maxLogBatch)
}

func (x *logRead) response(c *wirefmt.Cursor) {
	wirefmt.Uint(c, &x.start)
	c.Bool(&x.diverged)
	c.Bytes((*[]byte)(&x.records), maxLogResponse)
	typeListFields(c, &x.types)
}

func typeListFields(c *wirefmt.Cursor, types *[]string) {
	wirefmt.List(c, types, math.MaxUint16, 1, func(t *string, c *wirefmt.Cursor) { c.Text(t, groups.MaxCallBytes) })
}

func (x *logRead) serve(ctx context.Context, m *member, _ func() error) error {
	return m.pollLog(ctx, logPollTimeout, func() (done bool, _ int64, err error) {
		start, version := time.Now(), m.version()
		err = m.readLog(ctx, groups.Weak, nil, x.read)
		if len(x.records) >= maxLogBatch/2 && m.version() != version { // a replay yields to concurrent appends
			sleep(ctx, min(time.Since(start), maxReplayPause), nil)
		}
		if err == nil && x.diverged { // this member may be behind the one that the reader used before
			err = m.readLog(ctx, groups.Strong, nil, x.read)
		}
		return x.diverged || x.start > x.from.offset || len(x.records) > 0, 0, err
	})
}

func (x *logRead) read(v *logView) (err error) {
	from := max(x.from.offset, 1)
	x.start, x.records, x.types = from, nil, v.types
	if x.diverged, err = v.diverges(x.from); err != nil || x.diverged || from > v.Next() {
		return err
	}
	if x.start, err = v.Retained(v.read, from, v.now); err == nil && x.start < min(x.to, v.Next()) {
		x.records, err = v.Records(v.read, x.start, x.to, x.maxBytes)
	}
	return err
}
