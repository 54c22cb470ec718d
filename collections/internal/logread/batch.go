package logread

import (
	"math"
	"slices"
	"sync"

	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/base/sizelimit"
	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
	"github.com/mosaik-go/mosaik/internal/bridge/clientopt"
)

const (
	// A reader's batches grow from minBatch to MaxBatch bytes. A batch can exceed its size by one record.
	minBatch = 64 << 10
	MaxBatch = 1 << 20
	// MaxResponse limits the records in a response, in bytes.
	MaxResponse = 2 * sizelimit.Max
)

// Batch reads a batch of items.
type Batch struct {
	From     Position // an offset
	To       uint64
	MaxBytes int

	// Start is the offset of the first item to deliver. It is above From if items were trimmed.
	Start uint64
	// Diverged reports that the item before From is not the one that the reader has seen.
	Diverged bool
	// Records may include items before Start and from the offset To on.
	Records replica.Records
	Types   []string

	// buffer holds Records if they were read from a part, and is otherwise nil.
	buffer *[]byte
}

// buffers holds the buffers of batches that were released.
var buffers = sync.Pool{New: func() any { return new([]byte) }}

// release lets another batch reuse the memory of Records, which must not be used afterwards.
func (x *Batch) release() {
	if x.buffer != nil {
		buffers.Put(x.buffer)
	}
	x.buffer, x.Records = nil, nil
}

// RequestFields encodes or decodes the request.
func (x *Batch) RequestFields(c *wirefmt.Coder) {
	x.From.Fields(c)
	wirefmt.Uint(c, &x.To)
	wirefmt.Int(c, &x.MaxBytes, MaxBatch)
}

// ResponseFields encodes or decodes the response.
func (x *Batch) ResponseFields(c *wirefmt.Coder) {
	wirefmt.Uint(c, &x.Start)
	c.Bool(&x.Diverged)
	c.Bytes((*[]byte)(&x.Records), MaxResponse)
	TypeListFields(c, &x.Types)
}

// TypeListFields encodes or decodes the versions of the value type.
func TypeListFields(c *wirefmt.Coder, types *[]string) {
	wirefmt.List(c, types, math.MaxUint16, 1, func(t *string, c *wirefmt.Coder) { c.Text(t, groups.MaxCallBytes) })
}

// Fill sets the response.
func (x *Batch) Fill(v *View) (err error) {
	from := max(x.From.Offset, 1)
	x.Start, x.Records, x.Types = from, nil, v.Types
	if from > v.Next() {
		x.Diverged = x.From.Time != 0 || v.rolledBack
		return nil
	}
	if x.Diverged, err = v.diverges(x.From); err != nil || x.Diverged {
		return err
	}
	if x.Start, err = v.Retained(v.Read, from, v.Now); err == nil && x.Start < min(x.To, v.Next()) {
		x.Records, err = v.Records(func(key uint64, position, size int) ([]byte, error) {
			if err := clientopt.Reserve(v.ctx, size, clientopt.Unread); err != nil {
				return nil, err
			}
			if x.buffer == nil {
				x.buffer = buffers.Get().(*[]byte)
			}
			*x.buffer = slices.Grow((*x.buffer)[:0], size)[:size]
			return *x.buffer, v.fill(key, *x.buffer, int64(position))
		}, x.Start, x.To, x.MaxBytes)
	}
	return err
}
