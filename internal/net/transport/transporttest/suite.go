// Package transporttest is the conformance suite for transport.Host. Every implementation runs it, so that code behaves
// the same on the simulated and on the real network.
package transporttest

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/net/transport"
)

// waitTimeout limits every wait in the suite. It is generous because the suite also runs with the race detector on busy
// hosts.
const waitTimeout = time.Minute

// crashDetectionTimeout limits the time to detect a silent peer with the default heartbeat settings. The documented
// limit is 7 s; the rest is slack for busy hosts.
const crashDetectionTimeout = 45 * time.Second

// Opener is the constructor of a transport.
type Opener func(transport.Config) (transport.Host, error)

// Run runs the suite. It opens hosts on loopback and closes them.
func Run(t *testing.T, open Opener) {
	for _, c := range []struct {
		name string
		run  func(*testing.T, *fixture)
	}{
		{"identity", testIdentity},
		{"connect", testConnect},
		{"connect concurrently", testConnectConcurrently},
		{"connect errors", testConnectErrors},
		{"identify", testIdentify},
		{"echo", testEcho},
		{"lazy open", testLazyOpen},
		{"half close", testHalfClose},
		{"graceful stream close", testGracefulStreamClose},
		{"read deadline", testReadDeadline},
		{"write deadline", testWriteDeadline},
		{"abort reaches both sides", testAbort},
		{"abort wakes pending calls", testAbortPending},
		{"unused stream", testUnusedStream},
		{"unknown protocol", testUnknownProtocol},
		{"handler replaced and removed", testHandlerReplaced},
		{"thousand streams", testThousandStreams},
		{"stalled reader", testStalledReader},
		{"foreign network", testForeignNetwork},
		{"other versions", testOtherVersions},
		{"wrong secret", testWrongSecret},
		{"right secret", testRightSecret},
		{"change of secret", testFormerSecret},
		{"optional secret", testOptionalSecret},
		{"disconnect", testDisconnect},
		{"process exit", testReportExit},
		{"ban", testBan},
		{"newer incarnation", testNewerIncarnation},
		{"older incarnation", testOlderIncarnation},
		{"newer incarnation has exited", testNewerIncarnationExited},
		{"supersede", testSupersede},
		{"clock was ahead", testClockWasAhead},
		{"forget", testForget},
		{"events", testEvents},
		{"watch cancel", testWatchCancel},
		{"close waits for handlers", testCloseWaits},
		{"close announces shutdown", testCloseAnnouncesShutdown},
		{"close lets others read", testCloseLetsOthersRead},
		{"use after close", testUseAfterClose},
		{"kill is noticed", testKill},
		{"reconnect after crash", testReconnect},
		{"rtt", testRTT},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			c.run(t, &fixture{t: t, open: open, network: id.Random()})
		})
	}
}

// fixture opens the hosts of one test, on a separate network.
type fixture struct {
	t       *testing.T
	open    Opener
	network id.ID
}

// host opens a host with a new identity.
func (f *fixture) host(change ...func(*transport.Config)) transport.Host {
	f.t.Helper()
	cfg := transport.Config{Network: f.network, Key: f.newKey(), Reach: transport.ReachHost}
	for _, c := range change {
		c(&cfg)
	}
	h, err := f.open(cfg)
	if err != nil {
		f.t.Fatalf("open host: %v", err)
	}
	f.t.Cleanup(func() { h.Close() })
	return h
}

func withKey(k ed25519.PrivateKey) func(*transport.Config) {
	return func(c *transport.Config) { c.Key = k }
}

func withSecret(s string) func(*transport.Config) {
	return func(c *transport.Config) { c.Secret = s }
}

// newKey returns a key that several hosts can share.
func (f *fixture) newKey() ed25519.PrivateKey {
	_, key, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		f.t.Fatal(err)
	}
	return key
}

// pair opens two hosts and connects the first to the second.
func (f *fixture) pair() (from, to transport.Host) {
	f.t.Helper()
	from, to = f.host(), f.host()
	f.connect(from, to)
	return from, to
}

// connect dials and waits until both sides are connected.
func (f *fixture) connect(from, to transport.Host) {
	f.t.Helper()
	if err := f.dial(from, to); err != nil {
		f.t.Fatalf("connect: %v", err)
	}
	f.eventually("both sides are connected", func() bool {
		return from.Connected(to.ID()) && to.Connected(from.ID())
	})
}

// dial connects, and retries if the dial or the hello timed out on a busy host.
func (f *fixture) dial(from, to transport.Host) error {
	for start := time.Now(); ; {
		err := from.Connect(f.ctx(), to.Addr())
		slow := errors.Is(err, transport.ErrUnreachable) || link.CodeOf(err) == link.CodeTimeout
		if err == nil || !slow || time.Since(start) > waitTimeout {
			return err
		}
	}
}

func (f *fixture) ctx() context.Context {
	ctx, cancel := context.WithTimeout(f.t.Context(), waitTimeout)
	f.t.Cleanup(cancel)
	return ctx
}

// stream opens a stream.
func (f *fixture) stream(from, to transport.Host, protocol string) transport.Stream {
	f.t.Helper()
	s, err := from.Open(f.ctx(), to.ID(), protocol)
	if err != nil {
		f.t.Fatalf("open %s: %v", protocol, err)
	}
	f.t.Cleanup(func() { s.Abort(link.CodeCancelled) })
	return s
}

// handleEcho registers a handler that echoes each stream of the protocol.
func handleEcho(h transport.Host, protocol string) {
	h.Handle(protocol, func(s transport.Stream) {
		defer s.Close()
		io.Copy(s, s)
	})
}

// handleSilent registers a handler that passes streams to the returned channel and holds them until the test finishes.
func (f *fixture) handleSilent(h transport.Host, protocol string) <-chan transport.Stream {
	accepted := make(chan transport.Stream, 16)
	done := make(chan struct{})
	f.t.Cleanup(func() { close(done) }) // runs before the host is closed
	h.Handle(protocol, func(s transport.Stream) {
		defer s.Abort(link.CodeCancelled)
		select {
		case accepted <- s:
		case <-done:
		}
		<-done
	})
	return accepted
}

// ends opens a stream to a silent handler, writes a byte, and returns both ends.
func (f *fixture) ends(from, to transport.Host, protocol string) (local, remote transport.Stream) {
	f.t.Helper()
	accepted := f.handleSilent(to, protocol)
	local = f.stream(from, to, protocol)
	f.write(local, []byte("x"))
	return local, receive(f, "the handler gets the stream", accepted)
}

func (f *fixture) write(s transport.Stream, data []byte) {
	f.t.Helper()
	if _, err := s.Write(data); err != nil {
		f.t.Fatalf("write: %v", err)
	}
}

// echo sends text on a new stream and checks the response.
func (f *fixture) echo(from, to transport.Host, protocol, text string) {
	f.t.Helper()
	if err := echo(f.ctx(), from, to, protocol, text); err != nil {
		f.t.Fatal(err)
	}
}

func echo(ctx context.Context, from, to transport.Host, protocol, text string) error {
	s, err := from.Open(ctx, to.ID(), protocol)
	if err != nil {
		return fmt.Errorf("open: %w", err)
	}
	defer s.Close()
	deadline, _ := ctx.Deadline()
	if err := errors.Join(s.SetReadDeadline(deadline), s.SetWriteDeadline(deadline)); err != nil {
		return fmt.Errorf("set deadlines: %w", err)
	}
	// A large message does not fit into the buffers of both directions, so write and read concurrently.
	wrote := make(chan error, 1)
	go func() {
		_, err := io.WriteString(s, text)
		wrote <- errors.Join(err, s.CloseWrite())
	}()
	got, err := io.ReadAll(s)
	if err := errors.Join(err, <-wrote); err != nil {
		return fmt.Errorf("exchange: %w", err)
	}
	if string(got) != text {
		return fmt.Errorf("echo of %d bytes came back as %d other bytes", len(text), len(got))
	}
	return nil
}

// eventually waits until the condition holds.
func (f *fixture) eventually(what string, cond func() bool) {
	f.t.Helper()
	f.within(waitTimeout, what, cond)
}

func (f *fixture) within(limit time.Duration, what string, cond func() bool) {
	f.t.Helper()
	for start := time.Now(); !cond(); time.Sleep(5 * time.Millisecond) {
		if time.Since(start) > limit {
			f.t.Fatalf("not within %v: %s", limit, what)
		}
	}
}

// receive waits for a value on a channel.
func receive[T any](f *fixture, what string, c <-chan T) T {
	f.t.Helper()
	select {
	case v := <-c:
		return v
	case <-time.After(waitTimeout):
		f.t.Fatalf("not within %v: %s", waitTimeout, what)
		panic("not reached")
	}
}

// wantCode checks that an error carries a close code.
func (f *fixture) wantCode(what string, err error, want link.Code) {
	f.t.Helper()
	if !errors.Is(err, &link.CloseError{Code: want}) {
		f.t.Errorf("%s: got error %v, want one that carries %q", what, err, want)
	}
}

// wantBroken checks that reading from a stream fails.
func (f *fixture) wantBroken(what string, s transport.Stream) {
	f.t.Helper()
	s.SetReadDeadline(time.Now().Add(waitTimeout))
	if _, err := io.Copy(io.Discard, s); err == nil || isTimeout(err) {
		f.t.Errorf("read on %s: got %v, want an error", what, err)
	}
}

// wantRejected checks that a dial fails with a code, which both hosts report. It returns the events of both hosts.
func (f *fixture) wantRejected(what string, from, to transport.Host, code link.Code) [2]*recorder {
	f.t.Helper()
	seen := [2]*recorder{f.record(from), f.record(to)}
	f.wantCode(what, f.dial(from, to), code)
	f.awaitEvent("the dialer reports the rejection", seen[0], transport.Rejected, to.ID(), code)
	f.awaitEvent("the acceptor reports the rejection", seen[1], transport.Rejected, from.ID(), code)
	if from.Connected(to.ID()) || to.Connected(from.ID()) {
		f.t.Errorf("%s: the hosts are connected", what)
	}
	return seen
}

// awaitEvent waits until r has an event; see [recorder.has].
func (f *fixture) awaitEvent(what string, r *recorder, kind transport.EventKind, peer id.PeerID, code link.Code) {
	f.t.Helper()
	f.eventually(what, func() bool { return r.has(kind, peer, code) })
}

// recorder collects a host's events.
type recorder struct {
	mu     sync.Mutex
	events []transport.Event
}

func (f *fixture) record(h transport.Host) *recorder {
	r := &recorder{}
	f.t.Cleanup(h.Watch(func(e transport.Event) {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.events = append(r.events, e)
	}))
	return r
}

func (r *recorder) all() []transport.Event {
	r.mu.Lock()
	defer r.mu.Unlock()
	return append([]transport.Event(nil), r.events...)
}

// has reports whether an event of the kind was recorded for the peer. Code zero matches any code.
func (r *recorder) has(kind transport.EventKind, peer id.PeerID, code link.Code) bool {
	return slices.ContainsFunc(r.all(), func(e transport.Event) bool { return e.Kind == kind && e.Peer == peer && (code == 0 || e.Code == code) })
}
