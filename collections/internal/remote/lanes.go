package remote

import (
	"sync"

	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/node"
)

// lanes are the lanes of one session in one direction. Small calls have their own lane, so that they do not wait for the
// session's bulk data. Chunks, and the responses that follow them, use the lane streams, unless they are [Bulk].
type lanes struct{ small, large, streams, bulk link.Lane }

// Bulk is implemented by chunks that may stand for large responses. Those have their own lane, so that they delay neither a
// watch nor other calls.
type Bulk interface{ IsBulk() bool }

// forChunk returns the lane of a chunk.
func (ls *lanes) forChunk(chunk any) link.Lane {
	if b, ok := chunk.(Bulk); ok && b.IsBulk() {
		return ls.bulk
	}
	return ls.streams
}

func newLanes(w *link.Writer, session uint64) lanes {
	return lanes{w.Lane(4 * session), w.Lane(4*session + 1), w.Lane(4*session + 2), w.Lane(4*session + 3)}
}

// writerConfig returns the configuration for either side of a link.
func writerConfig(n *node.Node, maxFrame int) link.WriterConfig {
	return link.WriterConfig{MaxFrame: maxFrame, SharedBacklog: n.MemoryLimit.Buffer(link.DefaultSharedBacklog), Coalesce: true, Split: true}
}

// isLarge reports whether a frame belongs in the large lane. Other frames are never split.
func isLarge(frame []byte) bool { return len(frame) > link.MinQuantum }

var frameBuffers = sync.Pool{New: func() any { return new([]byte) }}

// tryAppend chooses the lane for a frame by its size, and appends the frame unless that lane is full.
func (ls *lanes) tryAppend(encode func([]byte) []byte) (lane link.Lane, ok bool) {
	frame := frameBuffers.Get().(*[]byte)
	defer frameBuffers.Put(frame)
	*frame, lane = encode((*frame)[:0]), ls.small
	if isLarge(*frame) {
		lane = ls.large
	}
	return lane, lane.TryAppend(func(dst []byte) []byte { return append(dst, *frame...) })
}

func (ls *lanes) backlogged() bool {
	return ls.small.Backlogged() || ls.large.Backlogged() || ls.streams.Backlogged() || ls.bulk.Backlogged()
}

func (ls *lanes) discard() {
	ls.small.Discard()
	ls.large.Discard()
	ls.streams.Discard()
	ls.bulk.Discard()
}
