package collections

import (
	"context"
	"encoding/json"
	"errors"
	"math"

	"github.com/mosaik-go/mosaik/codec"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/wirefmt"
)

// timeField encodes or decodes a time on the group's clock, which may be zero.
func timeField(c *wirefmt.Coder, v *int64) { wirefmt.Int(c, v, math.MaxInt64) }

// schemaFields encodes or decodes a schema.
func schemaFields(c *wirefmt.Coder, s *replica.Schema) { s.Fields(c) }

// describeExchange reads the schema and the summary of a collection.
type describeExchange struct {
	stale, withStatus bool
	summary
}

// summary is the result of a describeExchange.
type summary struct {
	schema          replica.Schema
	length          int
	version, resume Version
	policy          replica.Policy
	status          *Status // nil unless withStatus is set
}

func (*describeExchange) method() method { return methodDescribe }

func (x *describeExchange) request(c *wirefmt.Coder) {
	c.Bool(&x.stale)
	c.Bool(&x.withStatus)
}

func (x *describeExchange) response(c *wirefmt.Coder) {
	schemaFields(c, &x.schema)
	wirefmt.Int(c, &x.length, math.MaxInt)
	wirefmt.Uint(c, &x.version)
	wirefmt.Uint(c, &x.resume)
	x.policy.Fields(c)
	if !optionalField(c, &x.status) {
		return
	}
	// The status is sent as JSON, so that later releases can add fields.
	withoutGroup := &struct {
		*Status
		Group struct{} `json:",omitzero"`
	}{Status: x.status}
	var text []byte
	if c.Writes() {
		text, _ = json.Marshal(withoutGroup) // a failure leaves text that the client rejects
	}
	c.Part(&text)
	if !c.Writes() && json.Unmarshal(text, withoutGroup) != nil {
		c.Fail("invalid status")
	}
}

func (x *describeExchange) serve(ctx context.Context, m *member, _ func() error) error {
	err := m.runQuery(ctx, queryFunc(func(sm *stateMachine) {
		x.schema, x.policy = *sm.data.Schema(), replica.DefaultPolicy
		x.version, x.resume = positionOf(sm.data)
		if m.kind == kindQueue {
			x.policy = sm.data.Queue().Policy()
		}
	}), consistencyOf(x.stale))
	x.length = m.length()
	if x.withStatus {
		x.status = new(m.replicaStatus())
	}
	if err == nil { // the reads above return nothing if the handle is closed
		err = m.runQuery(ctx, queryFunc(func(*stateMachine) {}), groups.Weak)
	}
	return err
}

// positionOf returns the version of a replica and the position from which Watch continues.
func positionOf(r *replica.Replica) (version, resume Version) {
	v := r.Applied().Version
	return Version(v), Version(r.History().Position(v))
}

// describe reads the summary of the collection with the consistency of ctx, and records its schema.
func (cl *client) describe(ctx context.Context, withStatus bool) (*summary, error) {
	x := &describeExchange{stale: isStale(ctx), withStatus: withStatus}
	return &x.summary, cl.runDescribe(ctx, x)
}

func (cl *client) runDescribe(ctx context.Context, x *describeExchange) error {
	err := cl.perform(ctx, x, modeOf(x.stale))
	if err == nil {
		cl.learnSchema(&x.schema)
		cl.lastVersion.Store(uint64(x.version))
	}
	return err
}

// rowSelector describes how a rowExchange finds its row.
type rowSelector uint8

// The selectors. The numbers are part of the protocol.
const (
	rowByKey rowSelector = iota
	rowByIndex
	rowMin
	rowMax
)

// rowExchange reads one row.
type rowExchange struct {
	selector rowSelector
	key      string
	index    uint64 // may be replica.Last
	stale    bool

	found   bool
	row     replica.JobRow
	typ     string // type string of the value
	version Version
	// contended reports that callers are waiting to update the row.
	contended bool
	// since and history make a command on a list conditional on this state; see replica.Command.
	since, history uint64
}

func (*rowExchange) method() method { return methodRow }

func (x *rowExchange) request(c *wirefmt.Coder) {
	wirefmt.Byte(c, &x.selector)
	c.Text(&x.key, maxWireText)
	wirefmt.Uint(c, &x.index)
	c.Bool(&x.stale)
}

func (x *rowExchange) response(c *wirefmt.Coder) {
	c.Bool(&x.found)
	x.row.Fields(c)
	c.Text(&x.typ, maxWireText)
	wirefmt.Uint(c, &x.version)
	c.Bool(&x.contended)
	wirefmt.Uint(c, &x.since)
	wirefmt.Uint(c, &x.history)
}

func (x *rowExchange) serve(ctx context.Context, m *member, _ func() error) error {
	return m.runQuery(ctx, queryFunc(func(sm *stateMachine) {
		data := sm.data
		switch x.row, x.found = (replica.JobRow{}), false; m.kind.rows {
		case replica.KindList:
			x.findInList(data)
		case replica.KindQueue, replica.KindLog:
			x.findInQueue(data.QueueOf(x.key), m.now())
		case replica.KindTable, replica.KindKeyedLock:
			if row, ok := data.Table().Get(x.key); ok && (row.Expires == 0 || row.Expires > m.now()) {
				x.row.Row, x.found = row, true
			}
			x.contended = data.WaitStatus(&replica.Command{If: []replica.Check{{Key: replica.Text(x.key)}}}).First != 0
		}
		x.typ, x.version = data.Schema().Type(x.row.Value.Type), Version(data.Applied().Version)
	}), consistencyOf(x.stale))
}

func (x *rowExchange) findInList(data *replica.Replica) {
	i, n := x.index, uint64(data.Len())
	if i == replica.Last {
		i = n - 1
	}
	x.found = i < n
	if x.found {
		x.row.Value = data.List().Get(int(i))
	}
	x.since, x.history = max(data.Since(data.Changed()), 1), data.History().Number()
}

func (x *rowExchange) findInQueue(q *replica.Queue, now int64) {
	switch x.selector {
	case rowMin:
		x.row.Row, x.found = q.Min()
	case rowMax:
		x.row.Row, x.found = q.Max()
	default:
		x.row.Row, x.found = q.Get(x.key)
	}
	if x.found {
		x.row.Job, x.row.Origin = q.Job(x.row.Key), q.Origin(x.row.Key)
		x.row = visibleJob(x.row, q, now)
	}
}

// result returns the row in the form of a command's result.
func (x *rowExchange) result() result {
	return result{replica.Result{OK: x.found, Value: x.row.Value}, x.typ}
}

// rowQuery selects one element. key points to the caller's key, and is nil for kinds without keys.
type rowQuery struct {
	selector rowSelector
	key      any
	index    uint64
}

// fetched is an element that a client has read.
type fetched struct {
	row
	job     replica.JobRow
	found   bool
	version Version
}

// decode is row.read with an error. An element that the handle's types cannot hold counts as missing, as in the reads of
// a replica.
func (f *fetched) decode(key, priority, value any) (ok bool, err error) {
	if !f.found || f.read(key, priority, value) {
		return f.found, nil
	}
	if value != nil {
		if err = f.coll.(*collection).types.decodeValue(f.typ, f.value, value); errors.Is(err, codec.ErrLoss) {
			err = nil
		}
	}
	return false, notApplied(err)
}

// fetch implements clientCore.
func (cl *client) fetch(ctx context.Context, q rowQuery) (*fetched, error) {
	if err := cl.prepare(ctx); err != nil {
		return new(fetched), err
	}
	x := &rowExchange{selector: q.selector, index: q.index, stale: isStale(ctx)}
	var err error
	x.key, err = cl.types.encodeKey(q.key)
	if cl.types.current.Load() == nil {
		return &fetched{version: cl.version()}, nil // a collection without types is empty
	} else if err != nil {
		return new(fetched), notApplied(err)
	}
	if err := cl.perform(ctx, x, modeOf(x.stale)); err != nil {
		return new(fetched), err
	}
	return &fetched{row{cl.collection, x.row.Key, x.row.Priority, x.row.Value.Data, x.typ}, x.row, x.found, x.version}, nil
}

// counter is a number that a counterExchange reads.
type counter uint8

// The counters. The numbers are part of the protocol.
const (
	latestSequence counter = iota // of a source; the read is linearizable
	latestTick                    // of a periodic schedule
	blockingJobs                  // see replica.Replica.Blocking
)

// counterExchange reads a counter.
type counterExchange struct {
	counter counter
	name    string

	value uint64
	found bool
}

func (*counterExchange) method() method { return methodCounter }

func (x *counterExchange) request(c *wirefmt.Coder) {
	wirefmt.Byte(c, &x.counter)
	c.Text(&x.name, maxWireText)
}

func (x *counterExchange) response(c *wirefmt.Coder) {
	wirefmt.Uint(c, &x.value)
	c.Bool(&x.found)
}

func (x *counterExchange) serve(ctx context.Context, m *member, _ func() error) error {
	if x.counter != latestSequence && m.kind != kindQueue {
		return errNotAQueue
	}
	return m.runQuery(ctx, queryFunc(func(sm *stateMachine) {
		switch x.counter {
		case latestSequence:
			x.value, x.found = sm.data.LastSequence(replica.NewRecordID(replica.BySource, x.name, 0))
		case latestTick:
			tick, registered := sm.data.Queue().LastTick(x.name)
			x.value, x.found = uint64(tick), registered
		case blockingJobs:
			x.value, x.found = uint64(sm.data.Blocking(m.types.digest())), true
		}
	}), consistencyOf(x.counter != latestSequence))
}
