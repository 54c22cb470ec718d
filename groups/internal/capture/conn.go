// Package capture implements the protocols that save the states of several groups at one point in time.
// docs/decisions/0026-consistent-backups.md explains the algorithm.
//
// The process that writes a backup has a session with each node that provides states, and such a node has a session with
// the leader of each of its groups. Both kinds of session send one [Request] at a time. A response is a sequence of
// data frames and a final frame. A frame is its kind (1 byte), its length (4 bytes, big endian) and its content.
//
// Its tests are in groups/backup.
package capture

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/internal/policy/timeouts"
)

// Frame kinds.
const (
	frameRequest byte = iota + 1
	frameData
	frameDone    // the content is an error message, or empty
	frameDamaged // like frameDone, for an error that wraps ErrDamaged
)

const (
	frameHeaderSize = 1 + 4
	dataFrameSize   = 256 << 10
	maxFrameSize    = 4 << 20
	maxResultSize   = 256 << 20 // of a response in JSON

	responseTimeout = 2 * time.Minute // for the next frame of a response
	writeTimeout    = timeouts.BackupReceiver
)

// ErrDamaged reports that no member has an intact copy of a part.
var ErrDamaged = errors.New("no intact copy exists")

// RemoteError is an error that the handler of a request returned. The session remains usable.
type RemoteError struct {
	text    string
	damaged bool
}

func (e *RemoteError) Error() string { return e.text }

// Is matches ErrDamaged.
func (e *RemoteError) Is(target error) bool { return e.damaged && target == ErrDamaged }

func writeFrame(c node.Conn, kind byte, content []byte) error {
	c.SetWriteDeadline(time.Now().Add(writeTimeout))
	_, err := c.Write(binary.BigEndian.AppendUint32([]byte{kind}, uint32(len(content))))
	if err == nil && len(content) > 0 {
		_, err = c.Write(content)
	}
	return err
}

// readFrame reads a frame into *buf, which it grows as needed.
func readFrame(c node.Conn, timeout time.Duration, buf *[]byte) (kind byte, content []byte, err error) {
	c.SetReadDeadline(time.Now().Add(timeout))
	var head [frameHeaderSize]byte
	if _, err := io.ReadFull(c, head[:]); err != nil {
		return 0, nil, err
	}
	size := binary.BigEndian.Uint32(head[1:])
	if size > maxFrameSize {
		return 0, nil, errors.New("frame too large")
	}
	if cap(*buf) < int(size) {
		*buf = make([]byte, size)
	}
	content = (*buf)[:size]
	_, err = io.ReadFull(c, content)
	return head[0], content, err
}

// Handler executes a request. It writes the response to w, or returns a result that is sent as JSON.
type Handler func(ctx context.Context, req *Request, w io.Writer) (result any, err error)

// Serve handles requests until ctx is done, the connection fails, or no request arrives within idle. It then cancels
// the handler's context and closes the connection.
func Serve(ctx context.Context, c node.Conn, idle time.Duration, handle Handler) {
	var reader sync.WaitGroup
	defer reader.Wait()
	defer c.Close()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	context.AfterFunc(ctx, func() { c.Close() })
	requests := make(chan *Request)
	reader.Go(func() {
		defer cancel()
		var buf []byte
		for {
			req := new(Request)
			kind, content, err := readFrame(c, idle, &buf)
			if err != nil || kind != frameRequest || json.Unmarshal(content, req) != nil {
				return
			}
			select {
			case requests <- req:
			case <-ctx.Done():
				return
			}
		}
	})
	for {
		select {
		case req := <-requests:
			if respond(ctx, c, req, handle) != nil {
				return
			}
		case <-ctx.Done():
			return
		}
	}
}

func respond(ctx context.Context, c node.Conn, req *Request, handle Handler) error {
	result, err := handle(ctx, req, dataWriter{c})
	if err == nil && result != nil {
		err = json.NewEncoder(dataWriter{c}).Encode(result)
	}
	switch {
	case err == nil:
		return writeFrame(c, frameDone, nil)
	case errors.Is(err, ErrDamaged):
		return writeFrame(c, frameDamaged, []byte(err.Error()))
	}
	return writeFrame(c, frameDone, []byte(err.Error()))
}

// dataWriter writes data frames.
type dataWriter struct{ conn node.Conn }

func (w dataWriter) Write(p []byte) (n int, err error) {
	for n < len(p) {
		chunk := p[n:min(len(p), n+dataFrameSize)]
		if err := writeFrame(w.conn, frameData, chunk); err != nil {
			return n, err
		}
		n += len(chunk)
	}
	return n, nil
}

// Client sends the requests of a session. It is not safe for concurrent use.
type Client struct {
	conn   node.Conn
	buf    []byte
	server sync.WaitGroup // see Pipe
}

// NewClient returns a client that owns the connection.
func NewClient(c node.Conn) *Client { return &Client{conn: c} }

// Pipe returns a client of a server in this process. serve runs in a goroutine that Close waits for.
func Pipe(serve func(node.Conn)) *Client {
	near, far := net.Pipe()
	c := NewClient(near)
	c.server.Go(func() { serve(far) })
	return c
}

// Close ends the session.
func (c *Client) Close() {
	c.conn.Close()
	c.server.Wait()
}

// Copy sends a request and writes the response to w. Any error other than a *RemoteError ends the session.
func (c *Client) Copy(ctx context.Context, req Request, w io.Writer) error {
	defer context.AfterFunc(ctx, func() { c.conn.Close() })()
	failure, err := c.exchange(req, w)
	switch {
	case ctx.Err() != nil:
		err = context.Cause(ctx)
	case errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF):
		err = errors.New("the node has closed the connection")
	case failure != nil:
		return failure
	}
	if err != nil {
		c.conn.Close()
	}
	return err
}

func (c *Client) exchange(req Request, w io.Writer) (*RemoteError, error) {
	encoded, err := json.Marshal(req)
	if err == nil {
		err = writeFrame(c.conn, frameRequest, encoded)
	}
	for err == nil {
		kind, content, failed := readFrame(c.conn, responseTimeout, &c.buf)
		switch {
		case failed != nil:
			return nil, failed
		case kind == frameData:
			_, err = w.Write(content)
		case len(content) == 0:
			return nil, nil
		default:
			return &RemoteError{string(content), kind == frameDamaged}, nil
		}
	}
	return nil, err
}

// Call is like Copy, and decodes the response into result.
func (c *Client) Call(ctx context.Context, req Request, result any) error {
	var response resultBuffer
	if err := c.Copy(ctx, req, &response); err != nil {
		return err
	}
	return json.Unmarshal(response.data.Bytes(), result)
}

// Results is like Call for a request whose response is one Result per group. An error becomes the Problem of each.
func (c *Client) Results(ctx context.Context, req Request) []Result {
	var results []Result
	err := c.Call(ctx, req, &results)
	if err == nil && len(results) != len(req.Groups) {
		err = fmt.Errorf("received %d results for %d groups", len(results), len(req.Groups))
	}
	if err != nil {
		return Failed(len(req.Groups), err)
	}
	return results
}

// resultBuffer is a buffer of limited size.
type resultBuffer struct{ data bytes.Buffer }

func (b *resultBuffer) Write(p []byte) (int, error) {
	if b.data.Len()+len(p) > maxResultSize {
		return 0, errors.New("response too large")
	}
	return b.data.Write(p)
}
