package wire

import (
	"cmp"
	"math/bits"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/wirefmt"
)

// PrefixSize is how much of a peer id a sync uses to name a peer.
const PrefixSize = 8

// Prefix is the beginning of a peer id.
type Prefix [PrefixSize]byte

// PrefixOf returns the prefix of a peer id.
func PrefixOf(p id.PeerID) Prefix { return Prefix(p[:PrefixSize]) }

// Salt makes the digests of one sync unpredictable, so that no peer can prepare entries that cancel out in them.
type Salt [16]byte

// Open begins a sync. Digests has a power of two of elements, at least 16.
type Open struct {
	Salt    Salt
	Step    int64 // of the times of beats, milliseconds: smaller differences do not count
	Digests []uint64
	Self    Update // the sender's own entry; without an entry from a node that is not to be listed
}

// Row is what one side knows of a peer, without the content.
type Row struct {
	Prefix   Prefix
	Start    int64
	Update   int64 // zero when departed
	Alive    int64 // latest sign of life, or the time of the departure, by the peer's clock
	Departed bool
	Check    uint32 // of the content, tells apart what has equal versions
	Age      int64  // as in an [Update]
}

// Rows is all that the answering side has in buckets whose digests differ. Frames are at most MaxRows long; Buckets, in
// strictly ascending order, is only in the first one.
type Rows struct {
	Buckets []uint32
	Rows    []Row
}

// Prefixes asks for what the other side knows of peers: all of it, or only the latest beat.
type Prefixes struct{ Entries, Beats []Prefix }

// Append implements [Frame].
func (o *Open) Append(dst []byte) []byte { return wirefmt.Append(append(dst, frameOpen), o) }

// Fields implements [wirefmt.Message].
func (o *Open) Fields(c *wirefmt.Cursor) {
	c.Array(o.Salt[:])
	if moment(c, &o.Step); o.Step == 0 {
		c.Fail("a step of zero")
	}
	buckets := uint8(bits.TrailingZeros(uint(len(o.Digests))))
	wirefmt.Uint(c, &buckets)
	if !c.Writes() {
		n := 1 << min(buckets, 31)
		if n < minBuckets || n > MaxBuckets || 8*n > c.Left() {
			c.Fail("%d buckets", n)
			return
		}
		o.Digests = make([]uint64, n)
	}
	for i := range o.Digests {
		c.Fixed64(&o.Digests[i])
	}
	if o.Self.Entry == nil && c.Left() == 0 {
		return
	}
	if o.Self.Fields(c); o.Self.Entry == nil {
		c.Fail("a sync that begins without an entry")
	}
}

// minRow is the least size of a row: prefix, start, update, alive, flag, check, age.
const minRow = PrefixSize + 3 + 1 + 4 + 1

// Append implements [Frame].
func (rs *Rows) Append(dst []byte) []byte { return wirefmt.Append(append(dst, frameRows), rs) }

// Fields implements [wirefmt.Message].
func (rs *Rows) Fields(c *wirefmt.Cursor) {
	wirefmt.List(c, &rs.Buckets, MaxBuckets, 1, func(b *uint32, c *wirefmt.Cursor) {
		if wirefmt.Uint(c, b); *b >= MaxBuckets {
			c.Fail("bucket %d", *b)
		}
	})
	wirefmt.Ascending(c, rs.Buckets, cmp.Compare)
	wirefmt.List(c, &rs.Rows, MaxRows, minRow, func(row *Row, c *wirefmt.Cursor) {
		c.Array(row.Prefix[:])
		moment(c, &row.Start)
		moment(c, &row.Update)
		moment(c, &row.Alive)
		c.Bool(&row.Departed)
		c.Fixed32(&row.Check)
		moment(c, &row.Age)
	})
}

// Append implements [Frame].
func (p *Prefixes) Append(dst []byte) []byte { return wirefmt.Append(append(dst, framePrefixes), p) }

// Fields implements [wirefmt.Message].
func (p *Prefixes) Fields(c *wirefmt.Cursor) {
	for _, list := range []*[]Prefix{&p.Entries, &p.Beats} {
		wirefmt.List(c, list, MaxRows, PrefixSize, func(x *Prefix, c *wirefmt.Cursor) { c.Array(x[:]) })
	}
}
