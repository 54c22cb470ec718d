package p2p

import (
	"context"
	"crypto/ed25519"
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

const (
	testTimeout = time.Minute      // bounds any wait, allowing for load and the race detector
	slack       = 45 * time.Second // how much a loaded system may exceed a deadline
)

func keyOf(seed string) ed25519.PrivateKey {
	digest := id.Of(seed)
	return ed25519.NewKeyFromSeed(digest[:])
}

// openHost opens a host with an echo handler, and closes it at the end of the test.
func openHost(t *testing.T, network id.ID, listen string, change ...func(*transport.Config)) *host {
	t.Helper()
	return openTuned(t, defaultTuning, network, listen, change...)
}

func openTuned(t *testing.T, tuned tuning, network id.ID, listen string, change ...func(*transport.Config)) *host {
	t.Helper()
	cfg := transport.Config{Network: network, Key: keyOf(id.Random().String()), Reach: transport.ReachHost}
	if listen != "" {
		cfg.Listen = []string{listen}
	}
	for _, c := range change {
		c(&cfg)
	}
	h, err := open(cfg, tuned)
	if err != nil {
		t.Fatalf("open: %v", err)
	}
	t.Cleanup(func() { h.Close() })
	h.Handle("echo", echoHandler)
	return h
}

func withSecret(secret string) func(*transport.Config) {
	return func(c *transport.Config) { c.Secret = secret }
}

func echoHandler(s transport.Stream) {
	defer s.Close()
	io.Copy(s, s)
}

// connect connects two hosts, and waits until both sides report the connection.
func connect(t *testing.T, from, to transport.Host) {
	t.Helper()
	eventually(t, "both sides are connected", func() bool {
		err := from.Connect(t.Context(), to.Addr())
		if err != nil && !isTransient(err) {
			t.Fatalf("connect: %v", err)
		}
		return from.Connected(to.ID()) && to.Connected(from.ID())
	})
}

// connectTo connects a host to an address.
func connectTo(t *testing.T, from *host, to id.PeerAddr) {
	t.Helper()
	eventually(t, "a connection", func() bool {
		err := from.Connect(t.Context(), to)
		if err != nil && !isTransient(err) {
			t.Fatalf("connect: %v", err)
		}
		return err == nil
	})
}

// isTransient reports whether a failed connection attempt could be caused by load.
func isTransient(err error) bool {
	return errors.Is(err, transport.ErrUnreachable) || err != nil && link.CodeOf(err) == link.CodeTimeout
}

// echo sends a string on a new echo stream and checks the response.
func echo(ctx context.Context, from transport.Host, to id.PeerID, msg string) error {
	ctx, cancel := context.WithTimeout(ctx, testTimeout)
	defer cancel()
	s, err := from.Open(ctx, to, "echo")
	for isTransient(err) && ctx.Err() == nil {
		s, err = from.Open(ctx, to, "echo")
	}
	if err != nil {
		return err
	}
	defer s.Close()
	s.SetReadDeadline(time.Now().Add(testTimeout))
	s.SetWriteDeadline(time.Now().Add(testTimeout))
	if _, err := io.WriteString(s, msg); err != nil {
		return err
	}
	if err := s.CloseWrite(); err != nil {
		return err
	}
	got, err := io.ReadAll(s)
	if err == nil && string(got) != msg {
		err = fmt.Errorf("got %q, want %q", got, msg)
	}
	return err
}

func eventually(t *testing.T, what string, cond func() bool) {
	t.Helper()
	within(t, testTimeout, what, cond)
}

func within(t *testing.T, limit time.Duration, what string, cond func() bool) {
	t.Helper()
	for start := time.Now(); !cond(); time.Sleep(2 * time.Millisecond) {
		if time.Since(start) > limit {
			t.Fatalf("timed out after %v waiting for: %s", limit, what)
		}
	}
}

// eventLog records the events of a host with their arrival times.
type eventLog struct {
	mu     sync.Mutex
	events []timedEvent
}

type timedEvent struct {
	transport.Event
	at time.Time
}

func watch(t *testing.T, h transport.Host) *eventLog {
	w := new(eventLog)
	t.Cleanup(h.Watch(func(e transport.Event) {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.events = append(w.events, timedEvent{e, time.Now()})
	}))
	return w
}

// all returns the events that have been recorded so far.
func (l *eventLog) all() []timedEvent {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.events)
}

// find returns the first event of a kind for a peer. A zero code matches any code.
func (l *eventLog) find(kind transport.EventKind, p id.PeerID, code link.Code) (timedEvent, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, e := range l.events {
		if e.Kind == kind && e.Peer == p && (code == 0 || e.Code == code) {
			return e, true
		}
	}
	return timedEvent{}, false
}

// wait waits until find returns an event.
func (l *eventLog) wait(t *testing.T, what string, kind transport.EventKind, p id.PeerID, code link.Code) timedEvent {
	t.Helper()
	var e timedEvent
	eventually(t, what, func() (ok bool) {
		e, ok = l.find(kind, p, code)
		return ok
	})
	return e
}
