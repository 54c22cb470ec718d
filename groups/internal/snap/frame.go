package snap

import (
	"math"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/wirefmt"
)

// Protocol is the protocol of the streams that carry snapshots. A stream belongs to one fetch. The side that opened it
// sends one request at a time, and the other side responds. Each message is one frame:
//
//	request    group:32 root:32 part:uvarint      part is 0 for the manifest and n+1 for chunk n
//	response   status:byte data                   data is present only with StatusOK
const Protocol = "groups-state/1"

// MaxFrameSize limits the body of a frame, in bytes.
const MaxFrameSize = max(MaxManifestSize, MaxChunkSize) + 64

// Status is the status code of a response.
type Status byte

const (
	StatusOK       Status = iota // the requested data follows
	StatusNotReady               // a snapshot is still being written; retry soon
	StatusNotFound               // there is no snapshot with that root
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
}

// Fields implements [wirefmt.Message].
func (f *RequestFrame) Fields(c *wirefmt.Cursor) {
	c.Array(f.Group[:])
	c.Array(f.Root[:])
	part := 0
	if !f.Manifest {
		part = f.Chunk + 1
	}
	if wirefmt.Int(c, &part, math.MaxInt32); !c.Writes() {
		f.Request = Request{Manifest: part == 0, Chunk: max(part-1, 0)}
	}
}
