package p2p

import (
	"encoding/binary"
	"math"
	"reflect"
	"runtime"
	"runtime/debug"
	"strings"
	"sync"

	"github.com/libp2p/go-yamux/v5"
)

// When yamux doubles the receive window of a stream, its window update announces only the growth, and omits the half window that
// the reader has just consumed. After a few doublings the sender lacks half of the window, which is the amount that triggers the
// next update, so it waits for a whole round trip after every half window. creditRepair adds the omitted bytes to the update.
//
// The update for a doubling equals the previous window. Any other update is at most half a window plus one frame, because a read
// takes one frame at a time. A larger update means that yamux has been fixed, and ends the repairs.

// The only release of yamux for which the repair is known to be safe. A program can select any other, where a wrong repair would
// overrun the window and close the connection.
const (
	muxerModule  = "github.com/libp2p/go-yamux/v5"
	muxerVersion = "v5.1.0"
)

// muxerLosesCredit reports whether the program is known to contain that release.
var muxerLosesCredit = sync.OnceValue(func() bool {
	if build, ok := debug.ReadBuildInfo(); ok {
		for _, m := range build.Deps {
			if m.Path == muxerModule {
				return m.Version == muxerVersion && m.Replace == nil
			}
		}
	}
	// A test binary lists no modules, but the paths of the module cache contain the version.
	pc := reflect.ValueOf(yamux.Client).Pointer()
	file, _ := runtime.FuncForPC(pc).FileLine(pc)
	return strings.Contains(file, muxerModule+"@"+muxerVersion+"/")
})

// The layout of a window update.
const (
	muxerTypeWindowUpdate = 1
	muxerFlagsOffset      = 2
	muxerStreamOffset     = 4
	muxerLengthOffset     = 8
)

const (
	initialMuxerWindow = 256 << 10
	maxGrownStreams    = 1024
)

// creditRepair corrects the window updates of one connection. It is owned by the send loop of yamux.
type creditRepair struct {
	windows map[uint32]uint32 // by stream, if it has grown
	// forgotten is the highest stream of each side whose window may be unknown. The dialer's streams are odd.
	forgotten [2]uint32
}

// repair modifies an outgoing frame if it is the update for a doubling.
func (r *creditRepair) repair(frame []byte) {
	if len(frame) != muxerHeaderSize || frame[muxerTypeOffset] != muxerTypeWindowUpdate || binary.BigEndian.Uint16(frame[muxerFlagsOffset:]) != 0 {
		return
	}
	stream, update := binary.BigEndian.Uint32(frame[muxerStreamOffset:]), binary.BigEndian.Uint32(frame[muxerLengthOffset:])
	window := max(r.windows[stream], initialMuxerWindow)
	switch {
	case !muxerLosesCredit(), stream <= r.forgotten[stream%2]:
	case update > window:
		r.windows, r.forgotten = nil, [2]uint32{math.MaxUint32, math.MaxUint32}
	case update == window:
		binary.BigEndian.PutUint32(frame[muxerLengthOffset:], update+window/2)
		r.record(stream, 2*window)
	}
}

// record stores the window of a stream. Closed streams are not known here, so a full table is cleared.
func (r *creditRepair) record(stream, window uint32) {
	if r.windows == nil {
		r.windows = make(map[uint32]uint32)
	}
	r.windows[stream] = window
	if len(r.windows) > maxGrownStreams {
		for s := range r.windows {
			r.forgotten[s%2] = max(r.forgotten[s%2], s)
		}
		r.windows = nil
	}
}
