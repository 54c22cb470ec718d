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
const FrameMost = max(ManifestMost, ChunkMost) + 64

// Status is the status code of a response.
type Reply byte

const (
	Here    Reply = iota // the requested data follows
	NotYet               // a snapshot is still being written; retry soon
	Unknown              // there is no snapshot with that root
	Refused              // the requester is not a bonded member
)

// Request selects the manifest or one chunk.
type Request struct {
	Manifest bool
	Chunk    int
}

// RequestFrame is a Request on the wire, with the group and the root of the snapshot.
type Question struct {
	Group id.ID
	Root  id.ID
	Request
}

// Fields implements [wirefmt.Message].
func (q *Question) Fields(c *wirefmt.Cursor) {
	c.Array(q.Group[:])
	c.Array(q.Root[:])
	what := 0
	if !q.Manifest {
		what = q.Chunk + 1
	}
	if wirefmt.Int(c, &what, math.MaxInt32); !c.Writes() {
		q.Request = Request{Manifest: what == 0, Chunk: max(what-1, 0)}
	}
}
