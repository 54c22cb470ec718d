package collections

import (
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"iter"
	"math"

	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/internal/wirefmt"
)

// KeyValue is an entry of a map, or an element of a list with its position.
type KeyValue[K, V any] struct {
	Key   K
	Value V
}

// Page is a part of a collection, as of one version. It has up to the requested number of items, and ends after 4 MiB of
// encoded data. It omits elements that the client's types cannot hold.
type Page[T any] struct {
	Items []T
	// More reports whether further items follow. Items is then not empty.
	More bool
	// Next is the position at which the next page of a list or a queue starts. It is zero for other kinds.
	Next int
	// Cursor is the [JobQuery.Cursor] for the next page of a queue. It is empty for other kinds.
	Cursor string
	// Version is the version that the page shows, and Resume is the position from which Watch delivers later changes.
	Version, Resume Version
}

// PageQuery selects a page of a map or a set. The page has the first keys that meet all conditions. A nil field sets no
// condition. The bounds need not be valid keys; see [MapReader.Range] and [MapReader.Prefix].
type PageQuery[K comparable] struct {
	From   *K // key >= From
	After  *K // key > After; pass the last key of the previous page
	To     *K // key < To
	Prefix *K // the key starts with Prefix
	// Limit is the maximum number of items. The default is 1,000, and larger values than 10,000 are reduced to that.
	Limit int
}

// JobQuery selects a page of a queue, in the order in which Take considers the entries.
type JobQuery struct {
	// State selects the entries in one state. Nil selects all entries.
	State *JobState
	// Cursor continues after the page that returned it, even if entries were added or removed since.
	Cursor string
	// Skip is the number of entries to skip, in any state; see [Page.Next].
	Skip int
	// Limit is as in [PageQuery].
	Limit int
}

const (
	defaultPageLimit = 1000
	maxPageLimit     = 10_000
	// maxPageBytes is the size of the rows after which a page ends.
	maxPageBytes = 4 << 20
)

// queueOrder is an order of the rows of a queue.
type queueOrder uint8

// The orders. The numbers are part of the protocol.
const (
	claimOrder queueOrder = iota
	ascendingOrder
	failureOrder // only dead letters
)

// pageExchange reads consecutive rows.
type pageExchange struct {
	// from and to select the keys of a table, as in replica.Table.Range.
	from, to string
	// order, token and state select the rows of a queue. state is nil for all states.
	order queueOrder
	token string
	state *replica.JobState
	// skip is the number of rows to skip in a list or a queue.
	skip, limit int
	stale       bool

	schema replica.Schema
	rows   []replica.JobRow
	more   bool
	// next and nextToken are the skip and the token for the following page.
	next            int
	nextToken       string
	version, resume Version
}

func (*pageExchange) method() method { return methodPage }

func (x *pageExchange) request(c *wirefmt.Coder) {
	for _, text := range []*string{&x.from, &x.to, &x.token} {
		c.Text(text, maxWireText)
	}
	wirefmt.Byte(c, &x.order)
	if optionalField(c, &x.state) {
		wirefmt.Byte(c, x.state)
	}
	wirefmt.Int(c, &x.skip, math.MaxInt)
	wirefmt.Int(c, &x.limit, maxPageLimit)
	c.Bool(&x.stale)
}

func (x *pageExchange) response(c *wirefmt.Coder) {
	schemaFields(c, &x.schema)
	wirefmt.List(c, &x.rows, maxPageLimit, 1, (*replica.JobRow).Fields)
	c.Bool(&x.more)
	wirefmt.Int(c, &x.next, math.MaxInt)
	c.Text(&x.nextToken, maxWireText)
	wirefmt.Uint(c, &x.version)
	wirefmt.Uint(c, &x.resume)
}

func (x *pageExchange) serve(ctx context.Context, m *member, _ func() error) error {
	if m.kind == kindLog {
		return notApplied(errors.New("a log has no pages"))
	}
	var f *replica.Frozen
	if err := m.runQuery(ctx, queryFunc(func(sm *stateMachine) { f = sm.freeze() }), consistencyOf(x.stale)); err != nil {
		return err
	}
	x.schema, x.rows, x.more, x.next, x.nextToken = *f.Schema(), nil, false, x.skip, x.token
	x.version, x.resume = positionOf(&f.Replica)
	size := 0
	for token, row := range x.source(f, m.kind, m.now()) {
		if x.state == nil || row.Job.State == *x.state {
			x.more = len(x.rows) >= x.limit || size >= maxPageBytes
			if x.more {
				break
			}
			x.rows = append(x.rows, row)
			size += len(row.Key) + len(row.Priority) + len(row.Value.Data) + len(row.Job.Worker) + len(row.Job.LastError)
		}
		x.next, x.nextToken = x.next+1, token
	}
	return nil
}

// source returns the rows from the start of the page on, each with its page token.
func (x *pageExchange) source(f *replica.Frozen, k kind, now int64) iter.Seq2[string, replica.JobRow] {
	return func(yield func(string, replica.JobRow) bool) {
		switch k.rows {
		case replica.KindList:
			for i := x.skip; i < f.Len() && yield("", replica.JobRow{Row: replica.Row{Value: f.List().Get(i)}}); i++ {
			}
		case replica.KindQueue:
			q, skipped := f.Queue(), 0
			rows := q.JobsAfter(x.token)
			switch x.order {
			case ascendingOrder:
				rows = q.AscendAfter(x.token)
			case failureOrder:
				rows = q.FailedJobsAfter(x.token, now)
			}
			for token, row := range rows {
				skipped++
				if skipped > x.skip && !yield(token, visibleJob(row, q, now)) {
					return
				}
			}
		case replica.KindTable, replica.KindKeyedLock:
			for row := range f.Table().Range(x.from, x.to) {
				if (row.Expires == 0 || row.Expires > now) && !yield(row.Key, replica.JobRow{Row: row}) {
					return
				}
			}
		}
	}
}

// pageRequest is the untyped form of a PageQuery or a JobQuery. The fields of type any point to the caller's keys, or are
// nil.
type pageRequest struct {
	from, after, to, prefix any
	order                   queueOrder
	JobQuery
}

func (q *PageQuery[K]) request() (r pageRequest) {
	for field, key := range map[*any]*K{&r.from: q.From, &r.after: q.After, &r.to: q.To, &r.prefix: q.Prefix} {
		if key != nil {
			*field = key
		}
	}
	r.Limit = q.Limit
	return r
}

// encodePageRequest converts a request to an exchange.
func (cl *client) encodePageRequest(r *pageRequest) (*pageExchange, error) {
	if r.Limit < 0 || r.Skip < 0 {
		return nil, fmt.Errorf("the limit %d or the position %d is negative", r.Limit, r.Skip)
	}
	token, err := base64.RawURLEncoding.DecodeString(r.Cursor)
	if err != nil {
		return nil, errors.New("the cursor is malformed")
	}
	x := &pageExchange{order: r.order, token: string(token), skip: r.Skip, limit: min(cmp.Or(r.Limit, defaultPageLimit), maxPageLimit)}
	if r.State != nil {
		x.state = new(replica.JobState(*r.State))
	}
	if cl.types.current.Load() == nil { // the collection is empty
		return x, nil
	}
	bound := func(key any) (encoded string) {
		if key != nil && err == nil {
			encoded, err = cl.types.encodeBound(key)
		}
		return encoded
	}
	x.from, x.to = bound(r.from), bound(r.to)
	if x.to == encodedEmptyString && cl.types.hasStringKeys() {
		x.to = ""
	}
	if r.after != nil {
		x.from = max(x.from, bound(r.after)+"\x00")
	}
	bound(r.prefix)
	if r.prefix != nil && err == nil {
		from, to, _ := cl.types.encodeRange(keyRange{from: r.prefix, prefix: true})
		x.from = max(x.from, from)
		if x.to == "" || to != "" && to < x.to {
			x.to = to
		}
	}
	return x, err
}

// pages implements clientCore.
func (cl *client) pages(ctx context.Context, r pageRequest, add func(position int, f *fetched) bool, next func() bool) (p Page[empty], err error) {
	if err := cl.prepare(ctx); err != nil {
		return p, err
	}
	x, err := cl.encodePageRequest(&r)
	if err != nil {
		return p, notApplied(err)
	}
	for x.stale = isStale(ctx); ; {
		if err := cl.perform(ctx, x, modeOf(x.stale)); err != nil {
			return p, err
		}
		cl.learnSchema(&x.schema)
		if err := cl.types.checkSchema(&x.schema); err != nil {
			return p, notApplied(err)
		}
		for i, job := range x.rows {
			if !add(x.skip+i, &fetched{row: cl.rowOf(&x.schema, job.Key, job.Priority, job.Value), job: job}) {
				return p, nil
			}
		}
		p.More, p.Version, p.Resume = x.more, x.version, x.resume
		switch cl.kind.rows {
		case replica.KindList:
			x.skip, p.Next = x.next, x.next
		case replica.KindQueue:
			p.Next, p.Cursor = p.Next+x.next, base64.RawURLEncoding.EncodeToString([]byte(x.nextToken))
			x.skip, x.token = 0, x.nextToken
		default:
			x.from = x.nextToken + "\x00"
		}
		if !x.more || !next() {
			return p, nil
		}
	}
}

// itemDecoder decodes the element at a position of a page. It returns false if the client's types cannot hold it.
type itemDecoder[T any] func(position int, f *fetched) (T, bool)

// readPage reads one page.
//
//go:noinline
func readPage[T any](ctx context.Context, c clientCore, r pageRequest, decode itemDecoder[T]) (Page[T], error) {
	var items []T
	p, err := c.pages(ctx, r, func(position int, f *fetched) bool {
		if item, ok := decode(position, f); ok {
			items = append(items, item)
		}
		return true
	}, func() bool { return len(items) == 0 })
	if err != nil {
		return Page[T]{}, err
	}
	return Page[T]{items, p.More, p.Next, p.Cursor, p.Version, p.Resume}, nil
}

// readAll reads page after page. An error is the last item.
//
//go:noinline
func readAll[T any](ctx context.Context, c clientCore, r pageRequest, decode itemDecoder[T]) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		_, err := c.pages(ctx, r, func(position int, f *fetched) bool {
			item, ok := decode(position, f)
			return !ok || yield(item, nil)
		}, func() bool { return true })
		if err != nil {
			yield(*new(T), err)
		}
	}
}
