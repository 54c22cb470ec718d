package snap

import (
	"math"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
)

// Protocol is the protocol of the streams that carry snapshots. A stream belongs to one fetch. The side that opened it
// sends requests, possibly several at once, and the other side responds in order. Each message is one frame:
//
//	request    group:32 root:32 item:uvarint range    item is 0 for the manifest and n+1 for chunk n
//	range      hash:32 offset:uvarint length:uvarint  optional; requests a range of a part instead of the item
//	response   status:byte data                       data is present only with StatusOK
//
// Only members whose state has parts send a range, so releases without parts never receive one.
const Protocol = "groups-state/1"

// MaxFrameSize limits the body of a frame, in bytes.
const MaxFrameSize = max(MaxManifestSize, MaxChunkSize) + 64

// Status is the status code of a response.
type Status byte

const (
	StatusOK       Status = iota // the requested data follows
	StatusNotReady               // a snapshot is still being written, or the part is damaged
	StatusNotFound               // there is no snapshot with that root, or no part with that hash
	StatusRejected               // the requester is not a bonded member
)

// Request selects the manifest or one chunk.
type Request struct {
	Manifest bool
	Chunk    int
}

// RequestFrame is a Request on the wire, with the group and the root of the snapshot.
type RequestFrame struct {
	Group id.ID
	Root  id.ID
	Request
	Part PartRange // replaces Request unless its hash is zero
}

// PartRange selects bytes of a part.
type PartRange struct {
	Hash   id.ID
	Offset int64
	Length int
}

// Fields implements [wirefmt.Message].
func (f *RequestFrame) Fields(c *wirefmt.Coder) {
	c.Array(f.Group[:])
	c.Array(f.Root[:])
	item := 0
	if !f.Manifest {
		item = f.Chunk + 1
	}
	wirefmt.Int(c, &item, math.MaxInt32)
	if !c.Writes() {
		f.Request = Request{Manifest: item == 0, Chunk: max(item-1, 0)}
	}
	if c.Writes() && f.Part.Hash.IsZero() || !c.Writes() && c.Remaining() == 0 {
		return
	}
	c.Array(f.Part.Hash[:])
	wirefmt.Int(c, &f.Part.Offset, maxPartSize)
	wirefmt.Int(c, &f.Part.Length, MaxChunkSize)
	if f.Part.Hash.IsZero() {
		c.Fail("a part without a hash")
	}
}
