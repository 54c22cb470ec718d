package databasetest

import (
	"encoding/binary"
	"errors"
	"io"
	"time"

	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/id"
)

// maxRun is the documented limit on the commands between two calls of FlushState.
const maxRun = 512

var errIO = errors.New("input/output error")

// behavior holds the costs and faults of the databases on one host.
type behavior struct {
	apply, flush, close time.Duration
	pause               time.Duration // Restore stops reading after the rows
	fails               string        // the method that returns errIO, or panics if it has no error result
}

// counters describes the calls that the databases on one host have received.
type counters struct {
	created, closed             int // closed counts the calls of CloseState that have ended
	commands, flushes, restores int
	largestRun                  int
	snapshots                   []time.Time
}

func (c counters) open() int { return c.created - c.closed }

type command struct {
	Many   int  // size of the command's call of ExecuteMany, or 0
	Poison bool // only this command makes Apply fail
}

// rows is the content of a database.
type rows struct{ Count, Hash uint64 }

type result struct {
	rows
	from *database
}

// database is a state machine that fails the test if the group breaks the contract of StateFlusher or StateCloser. The host's
// mutex guards the fields.
//
// A query is the time that it takes. It must be zero while commands arrive: they would wait for a mutex, which stops virtual time.
type database struct {
	h         *host
	signature string

	rows             rows
	unflushed        int
	calls, views     int // in progress, and not released
	panicked, closed bool
}

func (h *host) newDatabase() *database {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.counters.created++
	return &database{h: h, signature: "v1"}
}

// call runs update with the host's mutex, and then takes the time that update returns. It returns errIO if the method fails.
func (d *database) call(method string, update func(behavior) time.Duration) (err error) {
	h := d.h
	h.mu.Lock()
	h.forbid(d.closed, method+" after CloseState")
	d.calls++
	if h.behavior.fails == method {
		err = errIO
	}
	var cost time.Duration
	if update != nil {
		cost = update(h.behavior)
	}
	h.mu.Unlock()
	h.work(cost)
	h.locked(func() { d.calls-- })
	return err
}

func (d *database) panicOn(err error) {
	if err != nil {
		d.h.locked(func() { d.panicked = true })
		panic(err)
	}
}

func (d *database) Signature() id.ID {
	d.call("Signature", nil)
	return id.Of("database " + d.signature)
}

func (d *database) Continue(string, []groups.Ancestor) { d.call("Continue", nil) }
func (d *database) AddsData(command) bool              { return d.call("AddsData", nil) == nil }

func (d *database) Close() error { d.h.locked(func() { d.h.forbid(true, "Close") }); return nil }
func (d *database) Flush()       { d.h.locked(func() { d.h.forbid(true, "Flush") }) }

func (d *database) Apply(ctx groups.ApplyContext, c command) (r result) {
	err := d.call("Apply", func(b behavior) time.Duration {
		d.unflushed++
		d.h.forbid(d.panicked, "Apply after a panic")
		d.h.forbid(d.unflushed > max(maxRun, c.Many), "a run over the limit")
		d.h.counters.commands++
		d.rows = rows{d.rows.Count + 1, d.rows.Hash*31 + uint64(ctx.Index)}
		r = result{d.rows, d}
		return b.apply
	})
	if c.Poison {
		d.panicOn(err)
	}
	return r
}

func (d *database) FlushState() { d.panicOn(d.flush()) }

func (d *database) flush() error {
	err := d.call("FlushState", func(b behavior) time.Duration {
		d.h.forbid(d.unflushed == 0, "FlushState without commands")
		d.h.forbid(d.panicked, "FlushState after a panic")
		return b.flush
	})
	d.h.locked(func() {
		if err != nil {
			d.panicked = true // an error has the same contract
			return
		}
		c := &d.h.counters
		c.flushes, c.largestRun, d.unflushed = c.flushes+1, max(c.largestRun, d.unflushed), 0
	})
	return err
}

func (d *database) Query(cost time.Duration) (r result) {
	d.call("Query", func(behavior) time.Duration {
		d.h.forbid(d.unflushed > 0, "Query of unflushed commands")
		r = result{d.rows, d}
		return cost
	})
	return r
}

func (d *database) CloseState() { d.panicOn(d.close()) }

func (d *database) close() error {
	defer d.h.locked(func() { d.h.counters.closed++ })
	return d.call("CloseState", func(b behavior) time.Duration {
		d.h.forbid(d.calls > 1, "CloseState during another call")
		d.h.forbid(d.views > 0, "CloseState with an open view")
		d.closed = true
		return b.close
	})
}

func (d *database) Snapshot() (groups.View, error) {
	v := &view{d: d}
	if err := d.call("Snapshot", func(behavior) time.Duration {
		d.h.forbid(d.unflushed > 0, "Snapshot of unflushed commands")
		d.h.counters.snapshots = append(d.h.counters.snapshots, time.Now())
		v.rows = d.rows
		return 0
	}); err != nil {
		return nil, err
	}
	d.h.locked(func() { d.views++ })
	return v, nil
}

func (d *database) Restore(r io.Reader) error {
	// CloseState must also wait while Restore reads.
	d.call("Restore", func(behavior) time.Duration { d.calls++; d.h.counters.restores++; return 0 })
	defer d.h.locked(func() { d.calls-- })
	var restored rows
	if err := binary.Read(r, binary.BigEndian, &restored); err != nil {
		return err
	}
	if err := d.call("Restore", func(b behavior) time.Duration { d.rows = restored; return b.pause }); err != nil {
		return err
	}
	_, err := io.CopyN(io.Discard, r, int64(d.h.lab.padding))
	return err
}

type view struct {
	d    *database
	rows rows
}

var zeros [9 << 20]byte

func (v *view) WriteTo(w io.Writer) (int64, error) {
	n, err := w.Write(must(binary.Append(nil, binary.BigEndian, v.rows)))
	if err := errors.Join(err, v.d.call("WriteTo", nil)); err != nil {
		return int64(n), err
	}
	padded, err := w.Write(zeros[:v.d.h.lab.padding])
	return int64(n + padded), err
}

func (v *view) Release() {
	v.d.call("Release", func(behavior) time.Duration { v.d.views--; return 0 })
}

// errorDatabase is a database whose FlushState and CloseState return errors. They shadow the embedded methods.
type errorDatabase struct{ *database }

func (h *host) newErrorDatabase() errorDatabase { return errorDatabase{h.newDatabase()} }

func (d errorDatabase) FlushState() error { return d.flush() }
func (d errorDatabase) CloseState() error { return d.close() }

// batchDatabase is a database with ApplyBatch.
type batchDatabase struct{ *database }

func (h *host) newBatchDatabase() batchDatabase { return batchDatabase{h.newDatabase()} }

func (d batchDatabase) ApplyBatch(ctx groups.ApplyContext, cmds []command, results []result) {
	for i, c := range cmds {
		results[i] = d.Apply(ctx, c)
		ctx.Index++
	}
}
