package p2p

import (
	"context"
	"net"
	"sync"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/sec"
)

const (
	maxTLSRecord       = 16 << 10              // payload bytes in one TLS record
	coalesceBufferSize = maxMuxerFrame + 2<<10 // fits the largest yamux frame as TLS records, even as small records
)

// coalescingTransport wraps a secure transport so that each Write makes one system call. On its own, crypto/tls makes
// one system call per record.
//
// Reads are not buffered. A 64 KiB read buffer gains less than 5%, because crypto/tls often reads 32 KiB at once, and
// it costs a copy and memory for each connection.
type coalescingTransport struct{ sec.SecureTransport }

func (t coalescingTransport) SecureInbound(ctx context.Context, insecure net.Conn, p peer.ID) (sec.SecureConn, error) {
	return secureCoalesced(insecure, func(c net.Conn) (sec.SecureConn, error) { return t.SecureTransport.SecureInbound(ctx, c, p) })
}

func (t coalescingTransport) SecureOutbound(ctx context.Context, insecure net.Conn, p peer.ID) (sec.SecureConn, error) {
	return secureCoalesced(insecure, func(c net.Conn) (sec.SecureConn, error) { return t.SecureTransport.SecureOutbound(ctx, c, p) })
}

func secureCoalesced(insecure net.Conn, secure func(net.Conn) (sec.SecureConn, error)) (sec.SecureConn, error) {
	raw := &coalescer{Conn: insecure, read: insecure.Read, write: limitUnsent(insecure)}
	c, err := secure(raw)
	if err != nil {
		return nil, err
	}
	if path, ok := insecure.(*circuitConn); ok {
		if err := path.bindKey(c); err != nil {
			c.Close()
			return nil, err
		}
	}
	raw.read = socketReader(insecure) // only now, because a pipelinedConn must see the first bytes
	return &coalescedConn{SecureConn: c, raw: raw}, nil
}

// coalescedConn is a secure connection on top of a coalescer.
type coalescedConn struct {
	sec.SecureConn
	raw     *coalescer
	writeMu sync.Mutex // held during Write and Close
}

// Write returns once all of b has been passed to the socket. After a failure, the number of bytes written is unknown
// and all later writes fail.
func (c *coalescedConn) Write(b []byte) (int, error) {
	c.writeMu.Lock()
	defer c.writeMu.Unlock()
	if len(b) <= maxTLSRecord {
		return c.SecureConn.Write(b)
	}
	c.raw.cork()
	n, err := c.SecureConn.Write(b)
	if failed := c.raw.uncork(); failed != nil {
		return 0, failed
	}
	return n, err
}

// Close sends the TLS close_notify alert and closes the connection. If a Write is in progress, it might be blocked, so
// Close skips the alert and interrupts the Write, as crypto/tls does.
func (c *coalescedConn) Close() error {
	if !c.writeMu.TryLock() {
		return c.raw.Conn.Close()
	}
	defer c.writeMu.Unlock()
	return c.SecureConn.Close()
}

// coalescer is the connection below TLS. It buffers writes between cork and uncork. At other times, such as during the
// handshake, it passes them through.
type coalescer struct {
	net.Conn
	read func([]byte) (int, error) // reads from Conn

	mu    sync.Mutex                // held while writing; guards the following fields
	write func([]byte) (int, error) // writes to Conn
	buf   *[]byte                   // pooled buffer of pending bytes; nil unless corked
	err   error                     // error of a failed flush; fails all later writes, because the stream has a gap
}

var coalesceBuffers = sync.Pool{New: func() any {
	b := make([]byte, 0, coalesceBufferSize)
	return &b
}}

func (c *coalescer) Read(b []byte) (int, error) { return c.read(b) }

func (c *coalescer) cork() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.buf = coalesceBuffers.Get().(*[]byte)
}

// uncork flushes and releases the buffer. It returns the error of this flush or an earlier flush.
func (c *coalescer) uncork() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.flush()
	coalesceBuffers.Put(c.buf)
	c.buf = nil
	return c.err
}

// flush writes the buffer, unless an earlier flush has failed.
func (c *coalescer) flush() {
	if len(*c.buf) > 0 && c.err == nil {
		_, c.err = c.write(*c.buf)
	}
	*c.buf = (*c.buf)[:0]
}

func (c *coalescer) Write(b []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.buf != nil && len(*c.buf)+len(b) > coalesceBufferSize {
		c.flush()
	}
	switch {
	case c.err != nil:
		return 0, c.err
	case c.buf == nil || len(b) > coalesceBufferSize:
		return c.write(b)
	}
	*c.buf = append(*c.buf, b...)
	return len(b), nil
}
