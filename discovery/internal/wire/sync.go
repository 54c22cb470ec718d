package wire

import (
	"cmp"
	"math/bits"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
)

// PrefixSize is the number of bytes of a peer ID that identify the peer in a sync.
const PrefixSize = 8

// Prefix holds the first bytes of a peer ID.
type Prefix [PrefixSize]byte

// PrefixOf returns the prefix of a peer ID.
func PrefixOf(p id.PeerID) Prefix { return Prefix(p[:PrefixSize]) }

// Salt makes the digests of one sync unpredictable, so that a peer cannot craft entries whose hashes cancel out.
type Salt [16]byte

// Open is the first frame of a sync.
type Open struct {
	Salt Salt
	// Step is the granularity at which heartbeat times are compared, in milliseconds.
	Step int64
	// Digests holds one hash per bucket. Its length is a power of two, at least 16.
	Digests []uint64
	// Self is the sender's entry. It is empty if the sender is unlisted or a neighbor of the receiver.
	Self Update
}

// Row summarizes one side's state of a peer, without the entry's content.
type Row struct {
	Prefix Prefix
	Start  int64
	// Update is the entry's update time. It is zero if the peer has departed.
	Update int64
	// LastAlive is the time of the latest heartbeat, update or departure, according to the peer's clock.
	LastAlive int64
	Departed  bool
	// Check distinguishes entries that have the same version but different content.
	Check uint32
	// Age is the same as [Update.Age].
	Age int64
}

// Rows holds the responder's rows for the buckets whose digests differ. A frame has at most MaxRows rows. Buckets is
// strictly ascending and is set only in the first frame.
type Rows struct {
	Buckets []uint32
	Rows    []Row
}

// Prefixes requests the full state of some peers, and only the latest heartbeat of other peers.
type Prefixes struct{ Entries, Heartbeats []Prefix }

// Append implements [Frame].
func (o *Open) Append(dst []byte) []byte { return wirefmt.Append(append(dst, frameOpen), o) }

// Fields implements [wirefmt.Message].
func (o *Open) Fields(c *wirefmt.Coder) {
	c.Array(o.Salt[:])
	millis(c, &o.Step)
	if o.Step == 0 {
		c.Fail("step is zero")
	}
	buckets := uint8(bits.TrailingZeros(uint(len(o.Digests))))
	wirefmt.Uint(c, &buckets)
	if !c.Writes() {
		n := 1 << min(buckets, 31)
		if n < minBuckets || n > MaxBuckets || 8*n > c.Remaining() {
			c.Fail("invalid bucket count %d", n)
			return
		}
		o.Digests = make([]uint64, n)
	}
	for i := range o.Digests {
		c.Fixed64(&o.Digests[i])
	}
	if o.Self.Entry == nil && c.Remaining() == 0 {
		return
	}
	o.Self.Fields(c)
	if o.Self.Entry == nil {
		c.Fail("open frame with an update that is not an entry")
	}
}

// minRow is the minimum encoded size of a row: prefix, start, update, alive, flag, check and age.
const minRow = PrefixSize + 3 + 1 + 4 + 1

// Append implements [Frame].
func (rs *Rows) Append(dst []byte) []byte { return wirefmt.Append(append(dst, frameRows), rs) }

// Fields implements [wirefmt.Message].
func (rs *Rows) Fields(c *wirefmt.Coder) {
	wirefmt.List(c, &rs.Buckets, MaxBuckets, 1, func(b *uint32, c *wirefmt.Coder) {
		wirefmt.Uint(c, b)
		if *b >= MaxBuckets {
			c.Fail("bucket %d out of range", *b)
		}
	})
	wirefmt.Ascending(c, rs.Buckets, cmp.Compare)
	wirefmt.List(c, &rs.Rows, MaxRows, minRow, func(row *Row, c *wirefmt.Coder) {
		c.Array(row.Prefix[:])
		millis(c, &row.Start)
		millis(c, &row.Update)
		millis(c, &row.LastAlive)
		c.Bool(&row.Departed)
		c.Fixed32(&row.Check)
		millis(c, &row.Age)
	})
}

// Append implements [Frame].
func (p *Prefixes) Append(dst []byte) []byte { return wirefmt.Append(append(dst, framePrefixes), p) }

// Fields implements [wirefmt.Message].
func (p *Prefixes) Fields(c *wirefmt.Coder) {
	for _, list := range []*[]Prefix{&p.Entries, &p.Heartbeats} {
		wirefmt.List(c, list, MaxRows, PrefixSize, func(x *Prefix, c *wirefmt.Coder) { c.Array(x[:]) })
	}
}
