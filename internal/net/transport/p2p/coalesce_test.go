package p2p

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	mathrand "math/rand/v2"
	"net"
	"os"
	"sync"
	"testing"
	"time"

	"github.com/libp2p/go-libp2p/core/crypto"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/sec"
	libp2ptls "github.com/libp2p/go-libp2p/p2p/security/tls"
)

// recordingConn is a connection that records each write.
type recordingConn struct {
	net.Conn // receives the forwarded calls; may be nil

	mu       sync.Mutex
	calls    [][]byte
	capacity int // bytes after which writes fail; negative for no limit
	err      error
}

func (c *recordingConn) Write(b []byte) (int, error) {
	if n, err := c.record(b); err != nil || c.Conn == nil {
		return n, err
	}
	return c.Conn.Write(b)
}

func (c *recordingConn) record(b []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	n, err := len(b), error(nil)
	if c.capacity >= 0 && n > c.capacity {
		n, err = c.capacity, c.err
	}
	if c.capacity > 0 {
		c.capacity -= n
	}
	c.calls = append(c.calls, bytes.Clone(b[:n]))
	return n, err
}

func (c *recordingConn) Close() error {
	if c.Conn != nil {
		return c.Conn.Close()
	}
	return nil
}

// written returns and clears the recorded writes.
func (c *recordingConn) written() [][]byte {
	c.mu.Lock()
	defer c.mu.Unlock()
	calls := c.calls
	c.calls = nil
	return calls
}

// fakeTLS stands in for TLS. It prefixes each record with one byte.
type fakeTLS struct {
	sec.SecureConn // nil
	raw            net.Conn
	between        func() // called after each record
	closed         bool
}

func (t *fakeTLS) Write(b []byte) (int, error) {
	n := 0
	for len(b) > 0 {
		part := b[:min(len(b), maxTLSRecord)]
		if _, err := t.raw.Write(append([]byte{'r'}, part...)); err != nil {
			return n, err
		}
		n, b = n+len(part), b[len(part):]
		if t.between != nil {
			t.between()
		}
	}
	return n, nil
}

func (t *fakeTLS) Close() error {
	t.closed = true
	t.raw.Write([]byte("bye"))
	return t.raw.Close()
}

func coalesceFake(s net.Conn) (*coalescedConn, *fakeTLS) {
	fake := new(fakeTLS)
	c, _ := secureCoalesced(s, func(raw net.Conn) (sec.SecureConn, error) {
		fake.raw = raw
		return fake, nil
	})
	return c.(*coalescedConn), fake
}

func asRecords(b []byte) []byte {
	var s recordingConn
	s.capacity = -1
	(&fakeTLS{raw: &s}).Write(b)
	return bytes.Join(s.written(), nil)
}

func randomBytes(n int) []byte {
	b := make([]byte, n)
	rand.Read(b)
	return b
}

func TestCoalesceWritesOnce(t *testing.T) {
	for _, c := range []struct{ size, calls int }{
		{0, 0}, {1, 1}, {maxTLSRecord, 1}, {maxTLSRecord + 1, 1}, {3 * maxTLSRecord, 1}, {64 << 10, 1},
		{coalesceBufferSize - 5, 1}, {coalesceBufferSize, 2}, // five records
		{1 << 20, 16}, // four records at a time
	} {
		t.Run(fmt.Sprint(c.size), func(t *testing.T) {
			s := &recordingConn{capacity: -1}
			conn, _ := coalesceFake(s)
			for range 2 {
				b := randomBytes(c.size)
				if n, err := conn.Write(b); n != len(b) || err != nil {
					t.Fatalf("Write = %d, %v", n, err)
				}
				calls := s.written()
				if len(calls) != c.calls {
					t.Errorf("%d calls, want %d", len(calls), c.calls)
				}
				if !bytes.Equal(bytes.Join(calls, nil), asRecords(b)) {
					t.Error("the socket received wrong data")
				}
				if conn.raw.buf != nil {
					t.Error("an idle connection holds a buffer")
				}
			}
		})
	}
}

func TestCoalescePreservesOrder(t *testing.T) {
	s := &recordingConn{capacity: -1}
	conn, fake := coalesceFake(s)
	at := func(want string) {
		t.Helper()
		if got := string(bytes.Join(s.written(), nil)); got != want {
			t.Fatalf("the socket got %q, want %q", got, want)
		}
	}
	alert := func(text string) {
		t.Helper()
		if n, err := conn.raw.Write([]byte(text)); n != len(text) || err != nil {
			t.Fatalf("Write = %d, %v", n, err)
		}
	}
	alert("hello")
	at("hello")

	// A TLS alert that is sent during a Write keeps its position and is coalesced with the Write.
	first := true
	fake.between = func() {
		if first {
			alert("alert")
			at("")
		}
		first = false
	}
	b := randomBytes(maxTLSRecord + 10)
	if _, err := conn.Write(b); err != nil {
		t.Fatal(err)
	}
	at(string(asRecords(b[:maxTLSRecord])) + "alert" + string(asRecords(b[maxTLSRecord:])))

	alert("alert")
	at("alert")
	long := randomBytes(coalesceBufferSize + 1)
	alert(string(long))
	at(string(long))

	conn.raw.cork() // The order also holds for a write that is larger than the buffer.
	alert("first")
	alert(string(long))
	alert("last")
	at("first" + string(long))
	if err := conn.raw.uncork(); err != nil {
		t.Fatal(err)
	}
	at("last")
	if err := conn.Close(); err != nil || !fake.closed {
		t.Fatalf("Close = %v, graceful: %v", err, fake.closed)
	}
	at("bye")
}

func TestCoalesceErrorIsPermanent(t *testing.T) {
	broken := errors.New("broken")
	// Fail during the first or the second flush.
	for _, takes := range []int{0, 1, 40_000, 64<<10 + 3, 64<<10 + 4 + 10} {
		t.Run(fmt.Sprint(takes), func(t *testing.T) {
			s := &recordingConn{capacity: takes, err: broken}
			conn, _ := coalesceFake(s)
			b := randomBytes(100_000)
			if n, err := conn.Write(b); n != 0 || err != broken {
				t.Fatalf("Write = %d, %v", n, err)
			}
			if got := bytes.Join(s.written(), nil); !bytes.Equal(got, asRecords(b)[:takes]) {
				t.Errorf("the socket received wrong data, %d bytes", len(got))
			}
			s.capacity = -1 // No data may follow the gap, even if the socket would accept it.
			for _, size := range []int{1, maxTLSRecord, maxTLSRecord + 1, 100_000} {
				if _, err := conn.Write(b[:size]); err != broken {
					t.Errorf("a later Write of %d: %v", size, err)
				}
			}
			if _, err := conn.raw.Write([]byte("alert")); err != broken {
				t.Errorf("a later alert: %v", err)
			}
			if calls := s.written(); len(calls) > 0 {
				t.Errorf("%d writes after the failed write", len(calls))
			}
		})
	}
}

// securePair returns both ends of a coalescing TLS connection over TCP, and the dialer's socket.
func securePair(t *testing.T) (dialer, acceptor sec.SecureConn, s *recordingConn) {
	t.Helper()
	type end struct {
		transport sec.SecureTransport
		id        peer.ID
	}
	newEnd := func() end {
		key, err := crypto.UnmarshalEd25519PrivateKey(keyOf(rand.Text()))
		if err != nil {
			t.Fatal(err)
		}
		tr, err := libp2ptls.New(libp2ptls.ID, key, nil)
		if err != nil {
			t.Fatal(err)
		}
		self, _ := peer.IDFromPrivateKey(key)
		return end{coalescingTransport{tr}, self}
	}
	a, b := newEnd(), newEnd()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	var wg sync.WaitGroup
	wg.Go(func() {
		c, err := ln.Accept()
		if err != nil {
			t.Error(err)
			return
		}
		if acceptor, err = b.transport.SecureInbound(ctx, c, a.id); err != nil {
			t.Error(err)
		}
	})
	c, err := net.Dial("tcp", ln.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	s = &recordingConn{Conn: c, capacity: -1}
	dialer, err = a.transport.SecureOutbound(ctx, s, b.id)
	wg.Wait()
	if err != nil || t.Failed() {
		t.Fatal("secure:", err)
	}
	t.Cleanup(func() {
		dialer.Close()
		acceptor.Close()
	})
	return dialer, acceptor, s
}

// A yamux frame takes one system call with real TLS, both with the small records at the start of a connection and
// later.
func TestCoalesceWithTLS(t *testing.T) {
	a, b, s := securePair(t)
	s.written()
	for i := range 10 {
		sent, got := randomBytes(64<<10), make([]byte, 64<<10)
		if n, err := a.Write(sent); n != len(sent) || err != nil {
			t.Fatalf("Write = %d, %v", n, err)
		}
		if calls := len(s.written()); calls != 1 {
			t.Errorf("%d calls for write %d", calls, i)
		}
		b.SetReadDeadline(time.Now().Add(testTimeout))
		if _, err := io.ReadFull(b, got); err != nil || !bytes.Equal(got, sent) {
			t.Fatalf("write %d arrived damaged, or %v", i, err)
		}
	}
	if err := a.Close(); err != nil {
		t.Fatal(err)
	}
	if n, err := b.Read(make([]byte, 1)); n != 0 || err != io.EOF {
		// It must not be io.ErrUnexpectedEOF, because TLS has sent close_notify.
		t.Errorf("Read after Close = %d, %v", n, err)
	}
	if _, err := a.Write([]byte{1}); !errors.Is(err, net.ErrClosed) {
		t.Errorf("Write after Close: %v", err)
	}
}

// With several concurrent writers on both ends, the bytes of each Write stay contiguous.
func TestCoalesceConcurrentWrites(t *testing.T) {
	const writers, writes = 3, 60
	a, b, _ := securePair(t)
	var wg sync.WaitGroup
	for _, c := range []sec.SecureConn{a, b} {
		c.SetDeadline(time.Now().Add(testTimeout))
		for w := range writers {
			wg.Go(func() {
				for range writes {
					size := 1 + mathrand.IntN(40<<(2*mathrand.IntN(7))) // up to 160 KiB
					out := append([]byte{byte(w), byte(size >> 16), byte(size >> 8), byte(size)}, bytes.Repeat([]byte{byte(w)}, size)...)
					if n, err := c.Write(out); n != len(out) || err != nil {
						t.Errorf("Write of %d = %d, %v", len(out), n, err)
						return
					}
				}
			})
		}
		wg.Go(func() {
			for range writers * writes {
				var head [4]byte
				if _, err := io.ReadFull(c, head[:]); err != nil {
					t.Error(err)
					return
				}
				body := make([]byte, int(head[1])<<16|int(head[2])<<8|int(head[3]))
				if _, err := io.ReadFull(c, body); err != nil {
					t.Error(err)
					return
				}
				if len(bytes.Trim(body, string(head[:1]))) > 0 {
					t.Error("writes are interleaved")
					return
				}
			}
		})
	}
	wg.Wait()
}

// fill writes until a write fails. The other end must not read.
func fill(c net.Conn, size int) error {
	b := make([]byte, size)
	for {
		if _, err := c.Write(b); err != nil {
			return err
		}
	}
}

func TestCoalesceWriteDeadline(t *testing.T) {
	t.Parallel()
	for _, size := range []int{1 << 10, 64 << 10, 1 << 20} {
		t.Run(fmt.Sprint(size), func(t *testing.T) {
			a, _, _ := securePair(t)
			a.SetWriteDeadline(time.Now().Add(200 * time.Millisecond))
			if err := fill(a, size); !os.IsTimeout(err) {
				t.Fatalf("Write = %v", err)
			}
			a.SetWriteDeadline(time.Time{})
			if _, err := a.Write(make([]byte, size)); !os.IsTimeout(err) {
				t.Errorf("a later Write: %v", err)
			}
		})
	}
	t.Run("past", func(t *testing.T) {
		a, _, s := securePair(t)
		s.written()
		a.SetWriteDeadline(time.Now().Add(-time.Second))
		if _, err := a.Write(make([]byte, 64<<10)); !os.IsTimeout(err) {
			t.Errorf("Write = %v", err)
		}
	})
}

// Close does not wait for a blocked Write, and does not send close_notify after it.
func TestCoalesceCloseDuringWrite(t *testing.T) {
	for _, size := range []int{1 << 10, 64 << 10, 1 << 20} {
		t.Run(fmt.Sprint(size), func(t *testing.T) {
			local, remote := net.Pipe() // The other end is never read.
			defer remote.Close()
			s := &recordingConn{Conn: local, capacity: -1}
			conn, fake := coalesceFake(s)
			failed := make(chan error, 1)
			go func() { failed <- fill(conn, size) }()
			eventually(t, "the Write is in progress", func() bool { return len(s.written()) > 0 })
			if err := conn.Close(); err != nil || fake.closed {
				t.Errorf("Close = %v, sent close_notify: %v", err, fake.closed)
			}
			if err := <-failed; !errors.Is(err, io.ErrClosedPipe) {
				t.Errorf("Write = %v", err)
			}
			if _, err := conn.Write(make([]byte, size)); !errors.Is(err, io.ErrClosedPipe) {
				t.Errorf("a later Write: %v", err)
			}
		})
	}
	t.Run("TLS", func(t *testing.T) {
		a, _, s := securePair(t)
		s.written()
		failed := make(chan error, 1)
		go func() { failed <- fill(a, 64<<10) }()
		eventually(t, "Writes are in progress", func() bool { return len(s.written()) > 0 })
		a.Close()
		if err := <-failed; !errors.Is(err, net.ErrClosed) {
			t.Errorf("Write = %v", err)
		}
		if _, err := a.Write([]byte{1}); !errors.Is(err, net.ErrClosed) {
			t.Errorf("a later Write: %v", err)
		}
	})
}
