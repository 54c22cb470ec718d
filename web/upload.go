package web

import (
	"bytes"
	"context"
	"io"
	"net/http"
	"time"
)

const (
	// uploadPart is the number of bytes that a client must send within each upload timeout.
	uploadPart = 128 << 10
	// uploadChunk is the unit in which a body is buffered, in bytes.
	uploadChunk = 32 << 10
	// uploadTurn is the time after which an incomplete upload tries to return its reservation.
	uploadTurn = time.Second
)

// upload receives a large request body.
//
// It buffers the body as read-ahead and reserves memory when the body is complete, so a slow client holds only what it has
// sent. If half of the read-ahead is in use, it reserves memory for the whole body before it continues. Read-ahead never
// delays a reservation, so partial uploads cannot deadlock.
type upload struct {
	budget  *budget
	use     memoryUse
	limits  *limits
	request *http.Request
	control *http.ResponseController
	in      io.Reader

	chunks    [][]byte
	complete  bool
	received  int // bytes in chunks
	partStart int // value of received when the deadlines were set
	readAhead int // bytes that count toward budget.readAhead
}

// receive returns the body, of which start has already been read, and a function that releases its memory.
func (u *upload) receive(start []byte) (body []byte, free func(), err error) {
	u.chunks, u.received = [][]byte{start}, len(start)
	defer u.releaseReadAhead()
	for {
		err = u.readWhile(func() bool { return u.addReadAhead(uploadChunk, u.budget.limit/4) })
		if err != nil {
			return nil, nil, err
		}
		memory := u.budget.request(u.use, bodyCopies*u.size())
		err = u.await(memory)
		if err == nil {
			err = u.readReserved()
		}
		if err == nil && u.complete {
			memory.resize(min(bodyCopies*u.received, u.budget.limit/2)) // The request may need the other half for a list.
			return bytes.Join(u.chunks, nil), memory.release, nil
		}
		memory.release()
		if err != nil {
			return nil, nil, err
		}
	}
}

// size returns the size of the body in bytes, or its limit if the size is unknown.
func (u *upload) size() int {
	switch {
	case u.complete:
		return u.received
	case u.request.ContentLength < int64(u.received):
		return int(u.limits.body)
	}
	return int(u.request.ContentLength)
}

// await waits until memory is granted. With HTTP/2, it keeps reading, and fails if the read-ahead is full. The requests of
// a connection share one flow-control window, so a request that stopped reading would block the others, including those
// whose memory it is waiting for.
func (u *upload) await(memory *reservation) error {
	if memory.isGranted() {
		return nil
	}
	timeout := u.limits.uploadTimeout / 2
	if u.request.ProtoMajor < 2 { // With HTTP/2, an expired deadline would reset the stream.
		timeout *= time.Duration(u.limits.bodyWaits)
	}
	ctx, cancel := context.WithTimeout(u.request.Context(), timeout)
	defer cancel()
	if u.request.ProtoMajor < 2 {
		_, _ = u.control.SetReadDeadline(time.Time{}), u.control.SetWriteDeadline(time.Time{}) // The wait does not count against the client.
		defer u.restartDeadlines()
		return memory.wait(ctx)
	}
	waiting := func() bool { return !memory.isGranted() && ctx.Err() == nil }
	err := u.readWhile(func() bool { return waiting() && u.addReadAhead(uploadChunk, u.budget.hardLimit()/2) })
	if err != nil {
		return err
	}
	if !u.complete && waiting() {
		return u.budget.errNoMemory()
	}
	return memory.wait(ctx)
}

// readReserved reads while the upload has a reservation. After uploadTurn, it moves an incomplete body back to the
// read-ahead as soon as all of it would fit.
func (u *upload) readReserved() error {
	u.releaseReadAhead()
	start := time.Now()
	return u.readWhile(func() bool {
		remaining := u.size() - u.received
		return time.Since(start) < uploadTurn || !u.addReadAhead(u.received, u.budget.limit/4-remaining)
	})
}

// readWhile reads until the body is complete, or admit rejects the next chunk.
func (u *upload) readWhile(admit func() bool) error {
	for !u.complete && admit() {
		chunk, size := make([]byte, uploadChunk), 0
		for size < len(chunk) && !u.complete { // io.ReadFull would not distinguish the last chunk from a truncated body.
			n, err := u.in.Read(chunk[size:])
			if err != nil && err != io.EOF {
				return bodyError(err, u.limits)
			}
			size, u.complete = size+n, err == io.EOF
		}
		u.chunks = append(u.chunks, chunk[:size])
		u.received += size
		if u.received-u.partStart >= uploadPart {
			u.restartDeadlines()
		}
	}
	return nil
}

// restartDeadlines gives the client the upload timeout for the next part. If deadlines are unsupported, the server's
// timeouts apply.
func (u *upload) restartDeadlines() {
	u.partStart = u.received
	deadline := time.Now().Add(u.limits.uploadTimeout)
	if !u.complete { // After the end of the body, a read deadline would cancel the request.
		_ = u.control.SetReadDeadline(deadline)
	}
	_ = u.control.SetWriteDeadline(deadline.Add(u.limits.writeTimeout))
}

// addReadAhead counts size bytes as read-ahead. It returns false if the total of all uploads would exceed limit.
func (u *upload) addReadAhead(size, limit int) bool {
	for {
		total := u.budget.readAhead.Load()
		if total+int64(size) > int64(limit) {
			return false
		}
		added := u.budget.readAhead.CompareAndSwap(total, total+int64(size))
		if added {
			u.readAhead += size
			return true
		}
	}
}

func (u *upload) releaseReadAhead() {
	u.budget.readAhead.Add(-int64(u.readAhead))
	u.readAhead = 0
}
