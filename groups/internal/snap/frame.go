package snap

import (
	"math"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/wirefmt"
)

// Protocol is the protocol of the streams on which state travels. A stream belongs to one fetch: the side that opened it
// asks, the other answers, one question at a time, each in one frame.
//
//	question   group:32 root:32 what:uvarint      what: 0 the manifest, n+1 chunk n
//	answer     reply:byte bytes                   the bytes of what was asked for, if reply is Here
const Protocol = "groups-state/1"

// FrameMost bounds the body of a frame.
const FrameMost = max(ManifestMost, ChunkMost) + 64

// Reply says what a member answers to a question.
type Reply byte

const (
	Here    Reply = iota // the bytes follow
	NotYet               // it is being written: ask again soon
	Unknown              // there is no snapshot with that root here
	Refused              // the asker is not known as a member here, or asks too much at once
)

// Request is what is asked for: the manifest, or a chunk.
type Request struct {
	Manifest bool
	Chunk    int
}

// Question is a request with whose state it is about.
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
