package mosaik_test

import (
	"bytes"
	"context"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/groups"
	inner "github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/testnet"
)

// Without WithLogger, only warnings and errors go to the default logger, even if that logger is set later. A node with
// a discarding logger logs nothing. The test is not parallel because it sets the default logger.
func TestDefaultLogger(t *testing.T) {
	before := slog.Default()
	defer slog.SetDefault(before)
	node := openUnregistered(t, "default log", mosaik.WithName("db1/prices"), mosaik.WithSecret("one"))
	silent := openUnregistered(t, "default log", mosaik.WithName("silent"), mosaik.WithSecret("two"), mosaik.WithLogger(slog.New(slog.DiscardHandler)))
	var log syncBuffer
	slog.SetDefault(slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelDebug})))
	node.Discovery().Dial(t.Context(), silent.Addr())
	waitFor(t, time.Minute, "the secret mismatch is logged", func() bool { return strings.Contains(log.String(), "another network secret") })
	node.Close()
	silent.Close()
	for line := range strings.Lines(log.String()) {
		if !strings.Contains(line, "level=WARN") || !strings.Contains(line, `network="default log" node="db1/prices (`+node.ID().Short()+`)"`) {
			t.Errorf("unexpected: %s", line)
		}
		if strings.Count(line, "node=") != 1 {
			t.Errorf("the node is named more than once: %s", line)
		}
	}
}

// Attributes and groups that are bound to the default logger reach the handler in their order.
func TestDefaultLoggerBindings(t *testing.T) {
	before := slog.Default()
	defer slog.SetDefault(before)
	node := openUnregistered(t, "bound", mosaik.WithName("n"))
	bound := inner.Of(node).Logger.With("a", 1).WithGroup("g").With("b", 2)
	var log bytes.Buffer
	slog.SetDefault(slog.New(slog.NewTextHandler(&log, nil)))
	bound.Info("below the level")
	bound.Warn("hello", "c", 3)
	if _, got, _ := strings.Cut(log.String(), " "); got != `level=WARN msg=hello network=bound node="n (`+node.ID().Short()+`)" a=1 g.b=2 g.c=3`+"\n" {
		t.Errorf("got %q", log.String())
	}
}

// blockingHandler blocks like a full pipe until the channel is closed.
type blockingHandler chan struct{}

func (blockingHandler) Enabled(_ context.Context, l slog.Level) bool { return l >= slog.LevelInfo }
func (h blockingHandler) Handle(context.Context, slog.Record) error  { <-h; return nil }
func (h blockingHandler) WithAttrs([]slog.Attr) slog.Handler         { return h }
func (h blockingHandler) WithGroup(string) slog.Handler              { return h }

// A blocked log handler does not stall calls, Leave or Close.
func TestBlockedLogDoesNotStallNode(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		log := make(blockingHandler)
		defer close(log)
		net := testnet.Simulated(t, 1, testnet.Nodes(mosaik.WithLogger(slog.New(log)))).Node(0)
		group, err := groups.Join(net, groups.KeyFrom("unread log"), newTally)
		if err != nil {
			t.Fatal(err)
		}
		for _, step := range []struct {
			what string
			do   func() error
		}{
			{"Execute", func() error { _, err := group.Execute(t.Context(), 1); return err }},
			{"Query", func() error { _, err := group.Query(t.Context(), struct{}{}, groups.Strong); return err }},
			{"Leave", func() error { return group.Leave(t.Context()) }},
			{"Close", net.Close},
		} {
			done := make(chan error, 1)
			go func() { done <- step.do() }()
			select {
			case err := <-done:
				if err != nil {
					t.Errorf("%s: %v", step.what, err)
				}
			case <-time.After(20 * time.Second):
				t.Fatalf("%s waits for the log", step.what)
			}
		}
	})
}

// statusHandler calls Status for each record and then forwards the message.
type statusHandler struct {
	net      *atomic.Pointer[mosaik.Network]
	messages chan string
}

func (statusHandler) Enabled(context.Context, slog.Level) bool { return true }

func (h statusHandler) Handle(_ context.Context, r slog.Record) error {
	if net := h.net.Load(); net != nil {
		net.Status()
		h.messages <- r.Message
	}
	return nil
}

func (h statusHandler) WithAttrs([]slog.Attr) slog.Handler { return h }
func (h statusHandler) WithGroup(string) slog.Handler      { return h }

// A log handler may call Status, even while peers are being rejected or disconnected.
func TestLogHandlerMayCallStatus(t *testing.T) {
	t.Parallel()
	const network = "log handler"
	h := statusHandler{new(atomic.Pointer[mosaik.Network]), make(chan string, 1000)}
	net := openUnregistered(t, network, mosaik.WithLogger(slog.New(h)))
	h.net.Store(net)
	logged := func(message string) {
		t.Helper()
		for timeout := time.After(time.Minute); ; {
			select {
			case m := <-h.messages:
				if m == message {
					return
				}
			case <-timeout:
				t.Fatalf("not logged: %s", message)
			}
		}
	}
	openUnregistered(t, network, mosaik.WithSecret("another"), mosaik.WithBootstrap(net.Addr()), mosaik.WithLogger(slog.New(slog.DiscardHandler)))
	logged("peer rejected during the hello")
	peer := openUnregistered(t, network, mosaik.WithBootstrap(net.Addr()))
	waitForDiscovery(t, net, peer)
	peer.Close()
	logged("peer disconnected")
	h.net.Store(nil)
}
