package node_test

import (
	"context"
	"crypto/ed25519"
	"errors"
	"log/slog"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik/discovery"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/transport"
	"github.com/mosaik-go/mosaik/internal/net/transport/simnet"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/internal/testutil/leak"
	"github.com/mosaik-go/mosaik/status"
)

func TestMain(m *testing.M) { os.Exit(leak.Check(m.Run())) }

// eventLog records events in order.
type eventLog struct {
	mu    sync.Mutex
	lines []string
}

func (l *eventLog) add(line string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lines = append(l.lines, line)
}

func (l *eventLog) want(t *testing.T, lines ...string) {
	t.Helper()
	l.mu.Lock()
	defer l.mu.Unlock()
	if !slices.Equal(l.lines, lines) {
		t.Errorf("got the events %q, want %q", l.lines, lines)
	}
}

// service records its shutdown in an event log.
type service struct {
	name   string
	events *eventLog
	node   *node.Node
	err    error // returned by Close
	hang   bool  // Close waits for its context
}

func (s *service) Close(ctx context.Context) error {
	if s.hang {
		<-ctx.Done()
		return context.Cause(ctx)
	}
	if err := s.node.Host.Connect(ctx, s.node.Host.Addr()); !errors.Is(err, transport.ErrSelf) {
		s.events.add("the transport was closed before " + s.name)
	}
	if ctx.Err() != nil {
		s.events.add("there was no time left for " + s.name)
	}
	s.events.add("close " + s.name)
	return s.err
}

func (s *service) Describe(st *status.Node) { st.Notes = append(st.Notes, "described by "+s.name) }

func (s *service) Kill() { s.events.add("kill " + s.name) }

// host records the shutdown of a transport.
type host struct {
	transport.Host
	events *eventLog
}

func (h *host) Close() error {
	h.events.add("close host")
	return h.Host.Close()
}

func (h *host) Kill() {
	h.events.add("kill host")
	h.Host.Kill()
}

// withNode runs fn in virtual time with a node on a simulated network.
func withNode(t *testing.T, fn func(t *testing.T, n *node.Node, d *eventLog)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		d := new(eventLog)
		n, err := node.Open(t.Context(), config(simnet.New(simnet.Options{}), d))
		if err != nil {
			t.Fatal(err)
		}
		defer n.Kill() // does nothing if the test has closed it
		fn(t, n, d)
	})
}

func config(f *simnet.Fabric, d *eventLog) node.Config {
	seed := id.Of("node")
	return node.Config{
		Network:       id.Of("net"),
		Key:           ed25519.NewKeyFromSeed(seed[:]),
		Reach:         transport.ReachHost,
		Listen:        []string{"/memory/1"},
		Logger:        slog.New(slog.DiscardHandler),
		ShutdownGrace: 10 * time.Second,
		NewHost: func(cfg transport.Config) (transport.Host, error) {
			h, err := f.NewHost(cfg)
			if err != nil {
				return nil, err
			}
			return &host{h, d}, nil
		},
	}
}

// Commands leave the default port to services regardless of their reach, unless a listen address is set.
func TestTransientNodesUseFreePorts(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		what              string
		passing, unlisted bool
		listen, want      []string
	}{
		{"service", false, false, nil, nil},
		{"command", true, false, nil, []string{":0"}},
		{"unlisted command", false, true, nil, []string{":0"}},
		{"command with an address", true, false, []string{":4001"}, []string{":4001"}},
	} {
		var got []string
		stop := errors.New("no host")
		cfg := config(nil, nil)
		cfg.Reach, cfg.Listen, cfg.Transient, cfg.Unlisted = transport.ReachLAN, c.listen, c.passing, c.unlisted
		cfg.NewHost = func(cfg transport.Config) (transport.Host, error) {
			got = cfg.Listen
			return nil, stop
		}
		if _, err := node.Open(t.Context(), cfg); !errors.Is(err, stop) {
			t.Fatal(err)
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s listens on %q, want %q", c.what, got, c.want)
		}
	}
}

// attach attaches s under its name.
func attach(t *testing.T, n *node.Node, s *service) {
	t.Helper()
	got, err := node.Attach(n, s.name, func(n *node.Node) (*service, error) {
		s.node = n
		return s, nil
	})
	if err != nil || got != s {
		t.Fatalf("attach %s: %v, %v", s.name, got, err)
	}
}

func TestAttach(t *testing.T) {
	t.Parallel()
	withNode(t, func(t *testing.T, n *node.Node, d *eventLog) {
		first := &service{name: "a", events: d}
		attach(t, n, first)
		again, err := node.Attach(n, "a", func(*node.Node) (*service, error) {
			t.Error("an attached service was started again")
			return nil, nil
		})
		if err != nil || again != first {
			t.Errorf("second attach: %v, %v", again, err)
		}

		// A service that fails to start is not attached and can be started again.
		broken := errors.New("broken")
		if _, err := node.Attach(n, "b", func(*node.Node) (*service, error) { return nil, broken }); err != broken {
			t.Errorf("got %v, want the error of the start", err)
		}
		attach(t, n, &service{name: "b", events: d})

		n.Close()
		if _, err := node.Attach(n, "a", func(*node.Node) (*service, error) { return nil, nil }); err != node.ErrClosed {
			t.Errorf("attach after Close: got %v, want ErrClosed", err)
		}
	})
}

func TestAttachConcurrently(t *testing.T) {
	t.Parallel()
	withNode(t, func(t *testing.T, n *node.Node, d *eventLog) {
		var wg sync.WaitGroup
		started := 0
		for range 20 {
			wg.Go(func() {
				s, err := node.Attach(n, "a", func(n *node.Node) (*service, error) {
					started++
					return &service{name: "a", events: d, node: n}, nil
				})
				if err != nil || s == nil {
					t.Errorf("attach: %v, %v", s, err)
				}
			})
		}
		wg.Wait()
		if started != 1 {
			t.Errorf("started %d times", started)
		}
	})
}

// Close shuts down the services in reverse order and then the transport. A failing service does not stop the shutdown.
func TestClose(t *testing.T) {
	t.Parallel()
	withNode(t, func(t *testing.T, n *node.Node, d *eventLog) {
		attach(t, n, &service{name: "groups", events: d})
		attach(t, n, &service{name: "streams", events: d, err: errors.New("spilled")})
		attach(t, n, &service{name: "top", events: d})
		errs := make(chan error, 3)
		for range 3 {
			go func() { errs <- n.Close() }()
		}
		for range 3 {
			if err := <-errs; err == nil || !strings.Contains(err.Error(), "close streams: spilled") {
				t.Errorf("Close: got %v, want the error of the service with its name", err)
			}
		}
		d.want(t, "close top", "close streams", "close groups", "close host")
		n.Kill() // has no effect after Close
		d.want(t, "close top", "close streams", "close groups", "close host")
		if err := n.Disc.AddTags("x"); !errors.Is(err, discovery.ErrClosed) {
			t.Errorf("discovery after Close: got %v, want ErrClosed", err)
		}
	})
}

// A hanging service gets most of the grace period. The other services and the transport still close gracefully.
func TestCloseLimitsHangingService(t *testing.T) {
	t.Parallel()
	withNode(t, func(t *testing.T, n *node.Node, d *eventLog) {
		attach(t, n, &service{name: "good", events: d})
		attach(t, n, &service{name: "hangs", events: d, hang: true})
		start := time.Now()
		err := n.Close()
		if !errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(), "close hangs") {
			t.Errorf("Close: got %v, want a timeout that names the service", err)
		}
		if took := time.Since(start); took < 7*time.Second || took > 10*time.Second {
			t.Errorf("Close took %v, want less than the grace of 10s", took)
		}
		d.want(t, "close good", "close host")
	})
}

// slowService ignores the deadline of Close.
type slowService struct{ *service }

func (s slowService) Close(context.Context) error {
	time.Sleep(time.Minute)
	s.events.add("close " + s.name)
	return s.err
}

type selfTimedService struct{ slowService }

func (selfTimedService) SelfTimed() {}

// Close continues without a service that ignores its deadline, unless the service limits its own waits.
func TestCloseWithSlowService(t *testing.T) {
	t.Parallel()
	late := errors.New("late")
	for _, selfTimed := range []bool{false, true} {
		withNode(t, func(t *testing.T, n *node.Node, d *eventLog) {
			attach(t, n, &service{name: "good", events: d})
			slow := slowService{&service{name: "slow", events: d, err: late}}
			s, want, events := node.Service(slow), node.ErrStillRunning, []string{"close good", "close host", "close slow"}
			if selfTimed {
				s, want, events = selfTimedService{slow}, late, []string{"close slow", "close good", "close host"}
			}
			if _, err := node.Attach(n, "slow", func(*node.Node) (node.Service, error) { return s, nil }); err != nil {
				t.Fatal(err)
			}
			if err := n.Close(); !errors.Is(err, want) {
				t.Errorf("Close: got %v, want %v", err, want)
			}
			if err := n.AwaitCloseSteps(); !errors.Is(err, late) {
				t.Errorf("AwaitCloseSteps: got %v, want %v", err, late)
			}
			d.want(t, events...)
		})
	}
}

func TestKill(t *testing.T) {
	t.Parallel()
	withNode(t, func(t *testing.T, n *node.Node, d *eventLog) {
		attach(t, n, &service{name: "groups", events: d})
		attach(t, n, &service{name: "streams", events: d})
		n.Kill()
		n.Kill()
		d.want(t, "kill host", "kill streams", "kill groups")
		if err := n.Close(); err != node.ErrClosed {
			t.Errorf("Close after Kill: got %v, want ErrClosed", err)
		}
	})
}

func TestOpenErrors(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		d, f := new(eventLog), simnet.New(simnet.Options{})
		canceled, cancel := context.WithCancel(t.Context())
		cancel()
		if _, err := node.Open(canceled, config(f, d)); !errors.Is(err, context.Canceled) {
			t.Errorf("with a canceled context: got %v", err)
		}

		cfg := config(f, d)
		broken := errors.New("no socket")
		cfg.NewHost = func(transport.Config) (transport.Host, error) { return nil, broken }
		if _, err := node.Open(t.Context(), cfg); !errors.Is(err, broken) {
			t.Errorf("without a transport: got %v", err)
		}

		cfg = config(f, d)
		cfg.Discovery.AnnounceInterval = -time.Second
		if _, err := node.Open(t.Context(), cfg); err == nil {
			t.Error("with a bad configuration of discovery: no error")
		}
		d.want(t, "close host")
		n, err := node.Open(t.Context(), config(f, d)) // the address is free again
		if err != nil {
			t.Fatal(err)
		}
		if n.ID() != id.PeerIDOf(n.Key) {
			t.Errorf("ID is %v", n.ID())
		}
		n.Close()
	})
}

// congestedHost has one peer behind a long queue. Like a real host, it waits a round trip for that peer when it closes.
type congestedHost struct{ transport.Host }

const congestedRoundTrip = 4 * time.Second

func (congestedHost) Peers() []id.PeerID                  { return []id.PeerID{{1}} }
func (congestedHost) RTT(id.PeerID) (time.Duration, bool) { return congestedRoundTrip, true }

func (h congestedHost) Close() error {
	time.Sleep(congestedRoundTrip)
	return h.Host.Close()
}

// A long round trip is not reported as a blocked transport, even if the services have used up their time.
func TestCloseWaitsForCongestedLink(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		fabric := simnet.New(simnet.Options{})
		cfg := config(fabric, nil)
		cfg.NewHost = func(cfg transport.Config) (transport.Host, error) {
			h, err := fabric.NewHost(cfg)
			return congestedHost{h}, err
		}
		n, err := node.Open(t.Context(), cfg)
		if err != nil {
			t.Fatal(err)
		}
		defer n.AwaitCloseSteps()
		attach(t, n, &service{name: "slow", hang: true})
		if err := n.Close(); errors.Is(err, node.ErrStillRunning) {
			t.Error(err)
		}
	})
}
