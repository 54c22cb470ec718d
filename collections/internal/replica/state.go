package replica

import (
	"errors"
	"io"
	"iter"
	"math"

	"github.com/mosaik-go/mosaik/internal/wirefmt"
)

// Frozen is an immutable copy of a collection at one version. It is safe for concurrent use.
type Frozen struct {
	Replica
}

// Freeze returns an immutable copy, in constant time. It must not be called concurrently with itself or with
// Apply.
func (r *Replica) Freeze() *Frozen {
	f := &Frozen{Replica{kind: r.kind, at: r.at, begun: r.begun, changed: r.changed, token: r.token, size: r.size, quota: r.quota, schema: r.schema, rows: r.rows.frozen(), history: r.history, line: r.line}}
	f.schema.Types = f.schema.Types[:len(r.schema.Types):len(r.schema.Types)]
	return f
}

// Rows returns the rows in order, as the changes that would create them.
func (f *Frozen) Rows() iter.Seq[Change] { return f.creations() }

func (r *Replica) creations() iter.Seq[Change] {
	return func(yield func(Change) bool) {
		switch rows := r.rows.(type) {
		case *Table:
			for r := range rows.Range("", "") {
				if !yield(Change{What: WasPut, Key: r.Key, New: r.Value, Expires: r.Expires}) {
					return
				}
			}
		case *Queue:
			for r := range rows.Ascend() {
				if !yield(Change{What: WasPut, Key: r.Key, Rank: r.Rank, New: r.Value}) {
					return
				}
			}
		case *List:
			for i, v := range rows.All() {
				if !yield(Change{What: WasInserted, At: i, New: v}) {
					return
				}
			}
		}
	}
}

// Versions of the format of states. A state is written in the lowest version that can hold it, so that earlier programs
// can read it.
const (
	stateV1 uint8 = 1
	stateV2 uint8 = 2 // after the rows: the jobs of a queue, then the line
	stateV3 uint8 = 3 // after the line: the quota
)

// WriteTo writes the collection. Equal collections are written as equal bytes.
func (f *Frozen) WriteTo(to io.Writer) (int64, error) { return wirefmt.Write(to, &f.Replica) }

// Restore reads the output of WriteTo into an empty collection.
func (r *Replica) Restore(from io.Reader) error {
	err := wirefmt.Read(from, r)
	if errors.Is(err, wirefmt.ErrMalformed) {
		return errDamaged
	}
	r.changes.floor = r.at.Version
	for c := range r.creations() {
		r.account(&c)
	}
	return err
}

// Fields implements [wirefmt.Message]. They are those of a state.
func (r *Replica) Fields(c *wirefmt.Cursor) {
	version, kind := stateV1, r.kind
	if q, ok := r.rows.(*Queue); ok && q.jobs.count > 0 || len(r.line) > 0 {
		version = stateV2
	}
	if r.quota != 0 {
		version = stateV3
	}
	wirefmt.Uint(c, &version)
	if wirefmt.Uint(c, &kind); version < stateV1 || version > stateV3 || kind != r.kind {
		c.Fail("version %d of kind %d", version, kind)
	}
	wirefmt.Uint(c, &r.at.Version)
	moment(c, &r.at.Time)
	moment(c, &r.begun)
	wirefmt.Uint(c, &r.changed)
	wirefmt.Uint(c, &r.token)
	r.schema.fields(c)
	if r.rows.fields(c); version == stateV1 {
		return
	}
	if q, ok := r.rows.(*Queue); ok {
		q.jobFields(c)
	}
	if r.lineFields(c); version >= stateV3 {
		wirefmt.Int(c, &r.quota, math.MaxInt64)
	}
}

// moment is a time of the group, or zero.
func moment(c *wirefmt.Cursor, v *int64) { wirefmt.Int(c, v, math.MaxInt64) }

// textMost is the maximum length of a key or a value, in bytes. A command cannot hold a longer one.
const textMost = 2 << 20

func (v *Value) fields(c *wirefmt.Cursor) {
	if wirefmt.Uint(c, &v.Type); v.Type > typesMost {
		c.Fail("type %d", v.Type)
	}
	c.Text(&v.Data, textMost)
}
