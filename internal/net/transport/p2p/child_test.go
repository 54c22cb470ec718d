package p2p

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/transport"
	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
)

// childEnv makes the test binary run a host in a child process, which a test can kill or suspend.
const childEnv = "MOSAIK_P2P_TEST_HOST"

// childConfig configures the host of a child process.
type childConfig struct {
	Network id.ID
	Seed    string
	Listen  string
}

// runChild runs the child's main loop if this process is a child. It reads one command per line and writes one response
// line for each. It exits at EOF, so that no child outlives its test.
func runChild() {
	text := os.Getenv(childEnv)
	if text == "" {
		return
	}
	var cfg childConfig
	if err := json.Unmarshal([]byte(text), &cfg); err != nil {
		fail(err)
	}
	h, err := New(transport.Config{Network: cfg.Network, Key: keyOf(cfg.Seed), Reach: transport.ReachHost, Listen: []string{cfg.Listen}})
	if err != nil {
		fail(err)
	}
	h.Handle("echo", echoHandler)
	h.Handle("deaf", func(s transport.Stream) { // This handler never reads.
		<-time.After(time.Hour)
		s.Close()
	})
	var mu sync.Mutex
	var events []string
	h.Watch(func(e transport.Event) {
		mu.Lock()
		defer mu.Unlock()
		events = append(events, fmt.Sprintf("%d/%d", e.Kind, e.Code))
	})
	fmt.Println(h.Addr())
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		command, argument, _ := strings.Cut(lines.Text(), " ")
		switch command {
		case "connect":
			addr, err := id.ParsePeerAddr(argument)
			if err == nil {
				ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
				err = h.Connect(ctx, addr)
				cancel()
			}
			fmt.Println(err)
		case "events":
			mu.Lock()
			fmt.Println(strings.Join(events, " "))
			mu.Unlock()
		case "memory":
			runtime.GC()
			var m runtime.MemStats
			runtime.ReadMemStats(&m)
			fmt.Println(m.HeapInuse+m.StackInuse, runtime.NumGoroutine())
		case "close":
			fmt.Println(h.Close())
			return
		}
	}
	os.Exit(0)
}

func fail(err error) {
	fmt.Fprintln(os.Stderr, err)
	os.Exit(1)
}

// child is a host in another process.
type child struct {
	t *testing.T
	*proctest.Process
	addr id.PeerAddr
}

func startChild(t *testing.T, cfg childConfig) *child {
	t.Helper()
	text, err := json.Marshal(cfg)
	if err != nil {
		t.Fatal(err)
	}
	c := &child{t: t, Process: proctest.Start(t, proctest.Self(childEnv+"="+string(text)))}
	if c.addr, err = id.ParsePeerAddr(c.Next()); err != nil {
		t.Fatalf("address of the child: %v", err)
	}
	return c
}

// command sends a command to the child and returns its response.
func (c *child) command(format string, args ...any) string {
	c.t.Helper()
	return c.Ask(fmt.Sprintf(format, args...))
}

func (c *child) connect(to transport.Host) {
	c.t.Helper()
	c.connectTo(to.Addr())
}

func (c *child) connectTo(to id.PeerAddr) {
	c.t.Helper()
	var got string
	for start := time.Now(); time.Since(start) < testTimeout; { // The first attempts can time out on a loaded system.
		got = c.command("connect %s", to)
		if got == "<nil>" {
			return
		}
	}
	c.t.Fatalf("the child cannot connect: %s", got)
}

// memory returns the child's memory use and goroutine count after a garbage collection.
func (c *child) memory() (bytes, goroutines int) {
	c.t.Helper()
	if _, err := fmt.Sscan(c.command("memory"), &bytes, &goroutines); err != nil {
		c.t.Fatalf("memory of the child: %v", err)
	}
	return bytes, goroutines
}

// settle waits until the child has few goroutines, and then returns the result of memory.
func (c *child) settle() (bytes, goroutines int) {
	c.t.Helper()
	eventually(c.t, "few goroutines are left", func() bool {
		bytes, goroutines = c.memory()
		return goroutines <= 150
	})
	return bytes, goroutines
}
