package peerlink_test

import (
	"crypto/ed25519"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/net/peerlink"
	"github.com/mosaik-go/mosaik/internal/net/transport"
	"github.com/mosaik-go/mosaik/internal/net/transport/simnet"
	"github.com/mosaik-go/mosaik/internal/testutil/leak"
)

func TestMain(m *testing.M) { os.Exit(leak.Check(m.Run())) }

const protocol = "test/1"

var frames = peerlink.Frames{MaxSent: 1 << 20, MaxReceived: 1 << 20, Ping: func(dst []byte) []byte { return append(dst, "ping"...) }}

// fixture is a simulated network in virtual time.
type fixture struct {
	*testing.T
	*simnet.Fabric
	hosts []transport.Host
}

func withFixture(t *testing.T, opts simnet.Options, fn func(*testing.T, *fixture)) {
	t.Helper()
	t.Parallel()
	synctest.Test(t, func(t *testing.T) { fn(t, &fixture{T: t, Fabric: simnet.New(opts)}) })
}

// host opens a host and exchanges addresses with all earlier hosts. The first host has the smallest id.
func (f *fixture) host() transport.Host {
	f.Helper()
	for seed := 0; ; seed++ {
		digest := id.Of(fmt.Sprintf("%s %d %d", f.Name(), len(f.hosts), seed))
		key := ed25519.NewKeyFromSeed(digest[:])
		if len(f.hosts) > 0 && id.PeerIDOf(key).Compare(f.hosts[0].ID()) < 0 {
			continue
		}
		h, err := f.NewHost(transport.Config{Network: id.Of("test"), Key: key})
		if err != nil {
			f.Fatal(err)
		}
		f.Cleanup(func() { h.Close() })
		for _, other := range f.hosts {
			other.Learn(h.Addr())
			h.Learn(other.Addr())
		}
		f.hosts = append(f.hosts, h)
		return h
	}
}

// service needs links to some peers and records their events.
type service struct {
	*fixture
	host  transport.Host
	wake  chan struct{}
	table peerlink.Table[*handler]

	mu     sync.Mutex // guards the table and all following fields
	needs  []id.PeerID
	events []string
}

// handler is the service's handler for one link.
type handler struct {
	*peerlink.Link
	svc *service
}

// serve starts a service on a host. It runs until the test finishes.
func (f *fixture) serve(h transport.Host, shared bool) *service {
	s := &service{fixture: f, host: h, wake: make(chan struct{}, 1)}
	s.mu.Lock()
	s.table = peerlink.Open(&s.mu, peerlink.Config[*handler]{
		Frames: frames, Host: h, Logger: slog.New(slog.DiscardHandler), Protocol: protocol,
		Shared: shared, DuplicateCode: link.CodeUnneeded,
		Open: func(l *peerlink.Link) *handler {
			s.events = append(s.events, fmt.Sprintf("up dialed=%v", l.Dialed))
			l.Control(func(dst []byte) []byte { return append(dst, "hello"...) })
			return &handler{l, s}
		},
		Changed: func() {
			select {
			case s.wake <- struct{}{}:
			default:
			}
		},
	})
	s.mu.Unlock()
	stop, stopped := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(stopped)
		for {
			s.tick()
			select {
			case <-s.wake:
			case <-time.After(250 * time.Millisecond):
			case <-stop:
				return
			}
		}
	}()
	f.Cleanup(func() {
		close(stop)
		<-stopped
		s.table.Close(true)
	})
	return s
}

func (s *service) tick() (again bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	for _, p := range s.needs {
		s.table.Need(p, now)
	}
	return s.table.Tick(now)
}

func (s *service) need(peers ...transport.Host) {
	s.mu.Lock()
	s.needs = nil
	for _, p := range peers {
		s.needs = append(s.needs, p.ID())
	}
	s.mu.Unlock()
	s.tick()
}

func (h *handler) Serve() error {
	for {
		body, err := h.In.Next()
		if err != nil {
			return err
		}
		if text := string(body); text != "ping" {
			h.svc.mu.Lock()
			h.svc.events = append(h.svc.events, text)
			h.svc.mu.Unlock()
		}
	}
}

func (h *handler) OnClose(cause error) { h.svc.events = append(h.svc.events, "down: "+cause.Error()) }

func (s *service) linkTo(peer transport.Host) *handler {
	s.mu.Lock()
	defer s.mu.Unlock()
	u, _ := s.table.Get(peer.ID())
	return u
}

func (s *service) failure(peer transport.Host) peerlink.Failure {
	s.mu.Lock()
	defer s.mu.Unlock()
	f, _ := s.table.Failure(peer.ID())
	return f
}

// expect checks the events since the last call.
func (s *service) expect(want ...string) {
	s.Helper()
	synctest.Wait()
	s.mu.Lock()
	defer s.mu.Unlock()
	if !slices.Equal(s.events, want) {
		s.Errorf("got %q, want %q", s.events, want)
	}
	s.events = nil
}

// send sends a frame to a peer.
func (s *service) send(peer transport.Host, text string) {
	s.Helper()
	if u := s.linkTo(peer); u == nil || !u.TryAppend(func(dst []byte) []byte { return append(dst, text...) }) {
		s.Errorf("%q was not sent", text)
	}
}
