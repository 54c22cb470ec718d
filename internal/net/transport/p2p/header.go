package p2p

import (
	"io"
	"time"

	"github.com/libp2p/go-libp2p/core/network"
)

// Over TCP, the header of a stream can wait behind the data of other streams. The wait for it therefore restarts if the
// connection has delivered headerProgress bytes, which is far more than its heartbeats.
const (
	headerTimeout     = 5 * time.Second
	headerProgress    = 32 << 10
	maxHeaderRestarts = 11
)

// awaitHeader reads the protocol name of an inbound stream within the time limit.
func (c *conn) awaitHeader(raw network.Stream) (string, error) {
	r := &headerReader{raw: raw, conn: c}
	r.startWait()
	defer raw.SetReadDeadline(time.Time{})
	return readHeader(r)
}

// headerReader applies the time limit of the header to the reads of a stream.
type headerReader struct {
	raw       network.Stream
	conn      *conn
	restarts  int
	bytesRead int64 // the connection's count at the start of the current wait
}

func (r *headerReader) startWait() {
	r.bytesRead = r.conn.bytesRead()
	r.raw.SetReadDeadline(time.Now().Add(headerTimeout))
}

func (r *headerReader) Read(b []byte) (int, error) {
	for {
		n, err := r.raw.Read(b)
		if n > 0 || !isTimeout(err) || r.restarts == maxHeaderRestarts || r.conn.bytesRead()-r.bytesRead < headerProgress {
			return n, err
		}
		r.restarts++
		r.startWait()
	}
}

// bytesRead returns the bytes that have arrived over TCP. It is zero for QUIC, whose streams do not wait for each other.
func (c *conn) bytesRead() int64 {
	if c.activity == nil {
		return 0
	}
	return c.activity.bytesRead.Load()
}

func readHeader(r io.Reader) (string, error) {
	var size [1]byte
	if _, err := io.ReadFull(r, size[:]); err != nil {
		return "", err
	}
	name := make([]byte, size[0])
	if _, err := io.ReadFull(r, name); err != nil {
		return "", err
	}
	return string(name), nil
}
