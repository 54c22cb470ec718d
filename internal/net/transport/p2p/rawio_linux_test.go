//go:build !race && !msan && !asan

package p2p

import (
	"bytes"
	"crypto/rand"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
)

// acceptFrom calls dial with a loopback address, and returns the connection that arrives there.
func acceptFrom(t *testing.T, dial func(addr string)) *net.TCPConn {
	t.Helper()
	ln, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	dial(ln.Addr().String())
	ln.SetDeadline(time.Now().Add(proctest.Timeout))
	c, err := ln.AcceptTCP()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}

func dialSocket(t *testing.T, addr string) *net.TCPConn {
	t.Helper()
	c, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c.(*net.TCPConn)
}

func socketPair(t *testing.T) (a, b *net.TCPConn) {
	t.Helper()
	b = acceptFrom(t, func(addr string) { a = dialSocket(t, addr) })
	return a, b
}

// The socket's buffer is smaller than the larger writes, so these are partial or find it full.
func TestRawIOKeepsAllBytes(t *testing.T) {
	t.Parallel()
	a, b := socketPair(t)
	a.SetWriteBuffer(64 << 10)
	want := make([]byte, 4<<20-1)
	rand.Read(want)
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() {
		defer a.Close()
		write := socketWriter(a)
		for rest, size := want, 2<<20; size > 0; rest, size = rest[size:], size/2 {
			if n, err := write(rest[:size]); n != size || err != nil {
				t.Errorf("wrote %d of %d bytes: %v", n, size, err)
			}
		}
	})
	got, err := io.ReadAll(&coalescer{read: socketReader(b)})
	b.Close()
	if err != nil || !bytes.Equal(got, want) {
		t.Errorf("read %d bytes that differ from the %d written: %v", len(got), len(want), err)
	}
}

// A read and a write return the same errors as in package net, whether the fault precedes the read or interrupts it.
func TestRawIOFailsLikePackageNet(t *testing.T) {
	t.Parallel()
	type operation = func([]byte) (int, error)
	result := func(c net.Conn, op operation) string {
		n, err := op(make([]byte, 1))
		text := fmt.Sprintf("%d, %T, %v", n, err, err)
		return strings.ReplaceAll(text, c.LocalAddr().String()+"->"+c.RemoteAddr().String(), "own->peer")
	}
	for name, fault := range map[string]func(own, peer *net.TCPConn){
		"closed":   func(own, _ *net.TCPConn) { own.Close() },
		"shutdown": func(own, peer *net.TCPConn) { own.CloseWrite(); peer.CloseWrite() },
		"reset":    func(_, peer *net.TCPConn) { peer.SetLinger(0); peer.Close() },
		"deadline": func(own, _ *net.TCPConn) { own.SetDeadline(time.Now()); own.Read(make([]byte, 1)) },
	} {
		own, peer := socketPair(t)
		fault(own, peer)
		wantRead, wantWrite := result(own, own.Read), result(own, own.Write)

		for _, mode := range []struct{ raw, interrupt bool }{{false, false}, {false, true}, {true, false}, {true, true}} {
			own, peer := socketPair(t)
			var faulting sync.WaitGroup
			calls := 0
			read := socketReaderWith(own, func(time.Duration) bool {
				calls++
				if mode.interrupt && calls == 1 {
					faulting.Go(func() { fault(own, peer) }) // Close blocks until the read returns.
				}
				return mode.raw
			})
			write := socketWriter(own)
			if !mode.interrupt {
				fault(own, peer)
			}
			// A reader that bypasses its own system call would never start the fault.
			watchdog := time.AfterFunc(testTimeout, func() { own.Close() })
			gotRead := result(own, read)
			watchdog.Stop()
			faulting.Wait()
			if mode.interrupt && calls == 0 {
				t.Fatalf("%s, %+v: the reader made no system call of its own", name, mode)
			}
			if gotRead != wantRead {
				t.Errorf("%s, %+v: the read returned %q, want %q", name, mode, gotRead, wantRead)
			}
			if got := result(own, write); got != wantWrite {
				t.Errorf("%s, %+v: the write returned %q, want %q", name, mode, got, wantWrite)
			}
		}
	}
}

func TestOnlyBusySocketsReadRaw(t *testing.T) {
	t.Parallel()
	var interval readInterval
	for _, step := range []struct {
		at         time.Duration // in intervals
		reads, raw int
	}{
		{at: 0, reads: busyReads - 1},
		{at: 1, reads: busyReads},
		{at: 2, reads: busyReads, raw: busyReads - 1},
		{at: 3, reads: 2, raw: 1},
		{at: 4, reads: busyReads},
		{at: 6, reads: busyReads}, // after a pause
	} {
		raw := 0
		for range step.reads {
			if interval.allowsRaw(step.at * rawInterval) {
				raw++
			}
		}
		if raw != step.raw {
			t.Errorf("interval %d: %d raw reads, want %d", step.at, raw, step.raw)
		}
	}
}

// A message on a busy socket starts a computation in a process with one processor and no timers. Other goroutines still run.
func TestRawReadsKeepPreemption(t *testing.T) {
	const addrEnv, compute = "MOSAIK_P2P_TEST_ECHO", 0
	message := make([]byte, 1)
	if addr := os.Getenv(addrEnv); addr != "" {
		c := dialSocket(t, addr)
		for read, write := socketReader(c), socketWriter(c); ; write(message) {
			if _, err := read(message); err != nil {
				return
			}
			if message[0] == compute {
				var preempted atomic.Bool
				go preempted.Store(true)
				for !preempted.Load() {
				}
			}
		}
	}
	t.Parallel()
	c := acceptFrom(t, func(addr string) {
		cmd := proctest.Self(addrEnv+"="+addr, "GOMAXPROCS=1")
		cmd.Args = append(cmd.Args, "-test.run=^"+t.Name()+"$")
		proctest.Start(t, cmd)
	})
	exchange := func(kind byte) {
		c.SetDeadline(time.Now().Add(20 * time.Second)) // without a timer, the monitor thread sleeps for a minute
		c.Write([]byte{kind})
		if _, err := c.Read(message); err != nil {
			t.Fatalf("no response to message %d: %v", kind, err)
		}
	}
	for range 8 {
		for start := time.Now(); time.Since(start) < 5*rawInterval/2; {
			exchange(compute + 1)
		}
		exchange(compute)
	}
}
