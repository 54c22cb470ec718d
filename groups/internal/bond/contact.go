package bond

import (
	"encoding/binary"
	"math"
	"time"

	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
)

// A message from a peer shows only that one direction of the link works. An echo shows that both do, once for all groups on
// the link. It is a ping with trailing bytes, so a peer that does not support echoes ignores it.

// minEchoInterval limits the echo requests on one link.
const minEchoInterval = 250 * time.Millisecond

// Never is the age of a contact that has not happened.
const Never = time.Duration(math.MaxInt64)

// echoFrame is an echo request or its response.
type echoFrame struct {
	response bool
	sentAt   time.Duration // time of the request since its sender opened the link
}

func (f echoFrame) append(dst []byte) []byte {
	var response byte
	if f.response {
		response = 1
	}
	return binary.AppendUvarint(append(pingFrame{}.append(dst), 0, response), uint64(f.sentAt))
}

// onPing handles the body of a ping. It does nothing if the ping is not an echo. It ignores trailing bytes, which later versions
// may add.
func (x *mux) onPing(body []byte) error {
	if len(body) == 0 {
		return nil
	}
	var unused, response uint32
	var sentAt uint64
	c := wirefmt.From(body)
	wirefmt.Uint(&c, &unused)
	if c.Err() != nil {
		return c.Err()
	}
	wirefmt.Uint(&c, &response)
	wirefmt.Uint(&c, &sentAt)
	switch {
	case c.Err() != nil:
	case response == 0:
		x.TryAppend(echoFrame{response: true, sentAt: time.Duration(sentAt)}.append)
	case response == 1 && sentAt <= uint64(x.echoRequested.Load()):
		x.echoAnswered.Store(int64(sentAt))
	}
	return nil
}

// Echo returns the time since this node sent the latest echo request to which the peer has responded, or [Never]. It also
// sends another request without blocking, so a caller that repeats the call gets about the interval between its calls.
func (b *Bond) Echo() time.Duration {
	if !b.isUp.Load() {
		return Never
	}
	x := b.mux
	now, last := time.Since(x.Since), x.echoRequested.Load()
	if now-time.Duration(last) >= minEchoInterval && x.echoRequested.CompareAndSwap(last, int64(now)) {
		x.TryAppend(echoFrame{sentAt: now}.append)
	}
	answered := time.Duration(x.echoAnswered.Load())
	if answered == 0 {
		return Never
	}
	return max(now-answered, 0)
}

// markHeard records that a message, a pulse or the response to a pulse has arrived.
func (b *Bond) markHeard() { b.heardAt.Store(b.mesh.parked.turn.Load()) }

// SilentTicks returns the number of ticks since the peer last sent anything on this bond.
func (b *Bond) SilentTicks() int {
	pb := &b.mesh.parked
	pb.mu.Lock()
	defer pb.mu.Unlock()
	heard := max(int(b.heardAt.Load()), b.lastHeard)
	if p := parkedAt(pb.byLink[b.mux], b.in); p != nil && p.bond == b {
		heard = max(heard, p.LastHeard)
	}
	return int(pb.turn.Load()) - heard
}
