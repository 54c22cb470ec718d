package transfer

import (
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/net/transport"
)

// A response may take any time as long as it advances. These limits keep one source from blocking a fetch.
const (
	readTimeout = 15 * time.Second // for the next link.MinQuantum bytes
	maxSlowdown = 16               // factor by which a source may be slower than another after readTimeout
)

var errSlowSource = errors.New("is much slower than another member")

// progressReader reads one response. It counts the bytes, and extends the stream's deadline while they arrive.
type progressReader struct {
	stream   transport.Stream
	received *atomic.Int64
	node     *atomic.Int64 // see Driver.NodeReceived
	fastest  *fastestSource
	start    time.Time

	bytes    int
	extended int // value of bytes when the deadline was last set
}

func (r *progressReader) Read(b []byte) (int, error) {
	if r.bytes-r.extended >= link.MinQuantum {
		r.extended = r.bytes
		r.stream.SetReadDeadline(time.Now().Add(readTimeout))
		slow := time.Since(r.start) >= readTimeout && r.fastest.takeOver(r.stream.Peer(), r.rate())
		if slow {
			return 0, errSlowSource
		}
	}
	n, err := r.stream.Read(b)
	if r.bytes >= responseHeaderSize { // readResponse reads the header separately
		r.received.Add(int64(n))
		r.node.Add(int64(n))
	}
	r.bytes += n
	return n, err
}

// rate returns the bytes per second since the wait for the response began.
func (r *progressReader) rate() float64 {
	return float64(r.bytes) / max(time.Since(r.start), time.Microsecond).Seconds()
}

// fastestSource records the fastest response of a fetch. It is safe for concurrent use.
type fastestSource struct {
	mu   sync.Mutex
	peer id.PeerID
	rate float64 // bytes per second
}

func (f *fastestSource) record(peer id.PeerID, rate float64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if rate > f.rate {
		f.peer, f.rate = peer, rate
	}
}

// takeOver reports whether a request to peer should move to a faster source. If so, it discards the recorded rate,
// because that source may have failed or slowed down too.
func (f *fastestSource) takeOver(peer id.PeerID, rate float64) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if peer == f.peer || f.rate <= maxSlowdown*rate {
		return false
	}
	f.rate = 0
	return true
}
