package client

import (
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"fmt"

	"github.com/mosaik-go/mosaik/collections/internal/coding"
	"github.com/mosaik-go/mosaik/collections/internal/engine"
	"github.com/mosaik-go/mosaik/collections/internal/exchange"
	"github.com/mosaik-go/mosaik/collections/internal/fault"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
)

// Describe reads the summary of the collection with the consistency of ctx, and records its schema.
func (cl *Client) Describe(ctx context.Context, withStatus bool) (*exchange.Summary, error) {
	x := &exchange.Describe{Stale: exchange.IsStale(ctx), WithStatus: withStatus}
	return &x.Summary, cl.runDescribe(ctx, x)
}

func (cl *Client) runDescribe(ctx context.Context, x *exchange.Describe) error {
	err := cl.Perform(ctx, x, exchange.ModeOf(x.Stale))
	if err == nil {
		cl.learnSchema(&x.Schema)
		cl.lastVersion.Store(uint64(x.Version))
	}
	return err
}

// RowQuery selects one element. key points to the caller's key, and is nil for kinds without keys.
type RowQuery struct {
	Selector exchange.RowSelector
	Key      any
	Index    uint64
}

// Fetched is an element that a client has read.
type Fetched struct {
	engine.Row
	Job     replica.JobRow
	Found   bool
	Version groups.Index
}

// Fetch implements Handle.
func (cl *Client) Fetch(ctx context.Context, q RowQuery) (*Fetched, error) {
	if err := cl.Prepare(ctx); err != nil {
		return new(Fetched), err
	}
	x := &exchange.ReadRow{Selector: q.Selector, Index: q.Index, Stale: exchange.IsStale(ctx)}
	var err error
	x.Key, err = cl.Types.EncodeKey(q.Key)
	if cl.Types.Current.Load() == nil {
		return &Fetched{Version: cl.Version()}, nil // a collection without types is empty
	} else if err != nil {
		return new(Fetched), fault.NotApplied(err)
	}
	err = cl.Perform(ctx, x, exchange.ModeOf(x.Stale))
	if err == nil && x.Found {
		err = cl.Prepare(ctx) // the collection may have had no types before the read
	}
	if err != nil {
		return new(Fetched), err
	}
	return &Fetched{cl.Coder.NewRow(x.Row.Key, x.Row.Priority, x.Row.Value.Data, x.Type), x.Row, x.Found, x.Version}, nil
}

// FetchKeys implements Handle.
func (cl *Client) FetchKeys(ctx context.Context, keys []any) (_ []Fetched, err error) {
	if err := cl.Prepare(ctx); err != nil {
		return nil, err
	}
	x := &exchange.ReadKeys{Keys: make([]string, len(keys)), Stale: exchange.IsStale(ctx), Version: cl.Version()}
	if cl.Types.Current.Load() != nil { // a collection without types is empty
		err = cl.readKeys(ctx, x, keys)
	}
	if err != nil {
		return nil, err
	}
	all, rows := make([]Fetched, len(keys)), x.Rows
	for i, key := range x.Keys {
		all[i].Version = x.Version
		if len(rows) > 0 && rows[0].Key == key {
			all[i].Row, all[i].Found = cl.Coder.RowOf(&x.Schema, key, rows[0].Priority, rows[0].Value), true
			rows = rows[1:]
		}
	}
	return all, nil
}

// readKeys encodes the keys into x, and performs it.
func (cl *Client) readKeys(ctx context.Context, x *exchange.ReadKeys, keys []any) (err error) {
	size := 0
	for i, key := range keys {
		if x.Keys[i], err = cl.Types.EncodeKey(key); err != nil {
			return fault.NotApplied(err)
		}
		size += len(x.Keys[i])
	}
	if len(keys) > exchange.MaxPageLimit || size > exchange.MaxPageBytes {
		return fmt.Errorf("collections: %w (the limit is %d keys with %d bytes)", groups.ErrTooLarge, exchange.MaxPageLimit, exchange.MaxPageBytes)
	}
	if err := cl.Perform(ctx, x, exchange.ModeOf(x.Stale)); err != nil {
		return err
	}
	cl.learnSchema(&x.Schema)
	if mismatch := cl.Types.CheckSchema(&x.Schema); mismatch != nil {
		return fault.NotApplied(mismatch)
	}
	return nil
}

// PageRequest is the untyped form of a PageQuery or a JobQuery. The fields of type any point to the caller's keys, or are
// nil.
type PageRequest struct {
	From, After, To, Prefix any
	Order                   exchange.QueueOrder
	// All is set if the caller wants all pages, so that they may be read ahead.
	All bool
	// PushedBy and ListCursor are as in clientopt.Listing.
	PushedBy   uint64
	ListCursor *string
	// The following fields come from a JobQuery.
	State       *replica.JobState
	Cursor      string
	Skip, Limit int
}

// limit returns the maximum number of rows in a page.
func (r *PageRequest) limit() int {
	return min(cmp.Or(r.Limit, exchange.DefaultPageLimit), exchange.MaxPageLimit)
}

// encodePageRequest converts a request to an exchange.
func (cl *Client) encodePageRequest(r *PageRequest) (*exchange.ReadPage, error) {
	if r.Limit < 0 || r.Skip < 0 {
		return nil, fmt.Errorf("the limit %d or the position %d is negative", r.Limit, r.Skip)
	}
	token, err := base64.RawURLEncoding.DecodeString(r.Cursor)
	if err != nil {
		return nil, errors.New("the cursor is malformed")
	}
	x := &exchange.ReadPage{Order: r.Order, State: r.State, Token: string(token), Skip: r.Skip, Limit: r.limit()}
	if r.ListCursor != nil {
		x.Token = *r.ListCursor
	}
	if cl.Types.Current.Load() == nil { // the collection is empty
		return x, nil
	}
	bound := func(key any) (encoded string) {
		if key != nil && err == nil {
			encoded, err = cl.Types.EncodeBound(key)
		}
		return encoded
	}
	x.From, x.To = bound(r.From), bound(r.To)
	if x.To == coding.EncodedEmptyString && cl.Types.HasStringKeys() {
		x.To = ""
	}
	if r.PushedBy != 0 {
		x.SetPushedBy(r.PushedBy)
	}
	if r.After != nil {
		x.From = max(x.From, bound(r.After)+"\x00")
	}
	bound(r.Prefix)
	if r.Prefix != nil && err == nil {
		from, to, _ := cl.Types.EncodeRange(coding.KeyRange{From: r.Prefix, Prefix: true})
		x.From = max(x.From, from)
		if x.To == "" || to != "" && to < x.To {
			x.To = to
		}
	}
	return x, err
}

// Pages implements Handle.
func (cl *Client) Pages(ctx context.Context, r PageRequest, add func(position int, f *Fetched) bool, next func() bool) (Page, error) {
	if err := cl.Prepare(ctx); err != nil {
		return Page{}, err
	}
	if cl.Kind.Rows == replica.KindTable && r.Limit >= 0 { // storedPages rejects other limits
		selection := coding.Selection{From: r.From, After: r.After, To: r.To}
		if !r.All {
			selection.Limit = r.limit() + 1 // the last row shows that more follow
		}
		if sorter := cl.Types.NewSorter(selection); sorter != nil {
			return cl.sortedPages(ctx, r, sorter, add, next)
		}
	}
	return cl.storedPages(ctx, r, add, next)
}

// sortedPages is Pages for keys whose stored order is wrong. It reads the whole table. The result has the version at which that read
// began, so that a watch from there misses no change.
func (cl *Client) sortedPages(ctx context.Context, r PageRequest, sorter *coding.Sorter, add func(int, *Fetched) bool, next func() bool) (Page, error) {
	start, err := cl.Describe(ctx, false)
	if err != nil {
		return Page{}, err
	}
	collect := func(_ int, f *Fetched) bool {
		sorter.Add(f.Key, new(*f))
		return true
	}
	p := Page{Version: start.Version, Resume: start.Resume}
	count, size := 0, 0
	for more := true; more; more = sorter.Advance() { // a page exceeds its limit while it has only rows that cannot be decoded
		if _, err := cl.storedPages(ctx, PageRequest{Prefix: r.Prefix, All: true}, collect, func() bool { return true }); err != nil {
			return Page{}, err
		}
		for row := range sorter.Rows() {
			f := row.(*Fetched)
			isFull := count >= r.limit() || size >= exchange.MaxPageBytes
			p.More = isFull && !next()
			if p.More || !add(count, f) {
				return p, nil
			}
			count, size = count+1, size+len(f.Key)+len(f.Job.Value.Data)
		}
	}
	return p, nil
}

// storedPages is Pages in the stored order.
func (cl *Client) storedPages(ctx context.Context, r PageRequest, add func(int, *Fetched) bool, next func() bool) (p Page, err error) {
	x, err := cl.encodePageRequest(&r)
	if err != nil {
		return p, fault.NotApplied(err)
	}
	x.Stale = exchange.IsStale(ctx)
	more := true
	var fetched Fetched
	deliver := func() bool {
		more = false
		cl.learnSchema(&x.Schema)
		if mismatch := cl.Types.CheckSchema(&x.Schema); mismatch != nil {
			err = fault.NotApplied(mismatch)
			return false
		}
		first := x.Next - len(x.Rows) // Only a list uses the positions.
		for i, job := range x.Rows {
			fetched = Fetched{Row: cl.Coder.RowOf(&x.Schema, job.Key, job.Priority, job.Value), Job: job}
			if !add(first+i, &fetched) {
				return false
			}
		}
		p.More, p.Version, p.Resume = x.More, x.Version, x.Resume
		switch cl.Kind.Rows {
		case replica.KindList:
			p.Next = x.Next
			if r.ListCursor != nil {
				*r.ListCursor = x.NextToken
			}
		case replica.KindQueue:
			p.Next, p.Cursor = p.Next+x.Next, base64.RawURLEncoding.EncodeToString([]byte(x.NextToken))
		}
		x.Advance(cl.Kind.Rows)
		more = x.More && next()
		return more
	}
	for more {
		if err := cl.Perform(ctx, x, exchange.ModeOf(x.Stale)); err != nil {
			return p, err
		}
		deliver()
		if more && r.All {
			limit := x.Limit
			x.Limit = exchange.MaxPageLimit
			failed := cl.ReadAhead(ctx, &exchange.ReadPages{ReadPage: x}, exchange.ModeOf(x.Stale), deliver)
			x.Limit = limit
			if failed != nil {
				return p, failed
			}
		}
	}
	return p, err
}

// CompletedJobs implements Handle. The keys of the jobs are JSON.
func (cl *Client) CompletedJobs(ctx context.Context, cursor string, limit int) (_ []exchange.JobStatus, page Page, err error) {
	request, err := cl.encodePageRequest(&PageRequest{Cursor: cursor, Limit: limit})
	if err != nil {
		return nil, page, fault.NotApplied(err)
	}
	x := &exchange.ReadCompleted{Cursor: request.Token, Limit: request.Limit, Stale: exchange.IsStale(ctx)}
	if err := cl.Perform(ctx, x, exchange.ModeOf(x.Stale)); err != nil {
		return nil, page, err
	}
	toJSON := coding.KeyAsJSON(x.KeyType)
	for i := range x.Jobs {
		x.Jobs[i].Key = toJSON(x.Jobs[i].Key)
	}
	page.More, page.Cursor, page.Version = x.More, base64.RawURLEncoding.EncodeToString([]byte(x.Next)), x.Version
	return x.Jobs, page, nil
}

// Policy implements Handle.
func (cl *Client) Policy(ctx context.Context) (replica.Policy, error) {
	x := &exchange.ReadPolicy{Stale: exchange.IsStale(ctx)}
	err := cl.Perform(ctx, x, exchange.ModeOf(x.Stale))
	return x.Policy, err
}

// Page describes a page without its items; see the type of package collections.
type Page struct {
	More            bool
	Next            int
	Cursor          string
	Version, Resume groups.Index
}
