//go:build unix

package p2p

import (
	"io"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/net/link"
	"github.com/mosaik-go/mosaik/internal/net/transport"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// detectionTime is how soon an idle system must detect a dead or hung process. The tests allow more time under load.
const (
	detectionTime       = 7 * time.Second
	loadedDetectionTime = detectionTime + slack
)

// A killed process is detected, and its open streams fail.
func TestKilledProcess(t *testing.T) {
	tier.Need(t, tier.CI, "it waits for many seconds")
	overBothTransports(t, func(t *testing.T, listen string) {
		network := id.Random()
		h := openHost(t, network, listen)
		bystander := openHost(t, network, listen)
		connect(t, bystander, h)
		c := startChild(t, childConfig{Network: network, Seed: t.Name(), Listen: listen})
		c.connect(h)
		s, err := h.Open(t.Context(), c.addr.ID, "echo")
		if err != nil {
			t.Fatal(err)
		}
		if _, err := s.Write([]byte("x")); err != nil {
			t.Fatal(err)
		}
		seen := watch(t, h)
		killed := time.Now()
		c.Kill()
		e := seen.wait(t, "the crash is reported", transport.Disconnected, c.addr.ID, 0)
		took := e.at.Sub(killed)
		t.Logf("detected after %v: %v", took.Round(time.Millisecond), e.Code)
		if took > loadedDetectionTime {
			t.Errorf("detected after %v, want %v", took, detectionTime)
		}
		s.SetReadDeadline(time.Now().Add(testTimeout))
		if _, err := io.Copy(io.Discard, s); err == nil || link.CodeOf(err) == link.CodeTimeout && listen == overTCP {
			t.Errorf("read on a stream to the killed process: %v", err)
		}
		if err := echo(t.Context(), bystander, h.ID(), "hello"); err != nil {
			t.Errorf("a bystander: %v", err)
		}
	})
}

// A hung process keeps its sockets open, but is still detected. When it resumes, it sees the disconnect and can
// reconnect.
func TestHangingProcess(t *testing.T) {
	tier.Need(t, tier.CI, "it waits for many seconds")
	overBothTransports(t, func(t *testing.T, listen string) {
		network := id.Random()
		h := openHost(t, network, listen)
		c := startChild(t, childConfig{Network: network, Seed: t.Name(), Listen: listen})
		c.connect(h)
		seen := watch(t, h)
		stopped := time.Now()
		c.Signal(syscall.SIGSTOP)
		e := seen.wait(t, "the timeout is reported", transport.Disconnected, c.addr.ID, link.CodeTimeout)
		took := e.at.Sub(stopped)
		t.Logf("detected after %v", took.Round(time.Millisecond))
		if took > loadedDetectionTime || took < time.Second {
			t.Errorf("detected after %v, want at most %v, and not before heartbeats are missing", took, detectionTime)
		}
		c.Signal(syscall.SIGCONT)
		eventually(t, "the process sees the disconnect", func() bool { return strings.Contains(c.command("events"), "2/") })
		c.connect(h)
		if err := echo(t.Context(), h, c.addr.ID, "welcome back"); err != nil {
			t.Error(err)
		}
	})
}

// A process that is suspended for less than the heartbeat timeout stays connected.
func TestShortSuspendKeepsConnection(t *testing.T) {
	tier.Need(t, tier.CI, "it waits for many seconds")
	overBothTransports(t, func(t *testing.T, listen string) {
		network := id.Random()
		h := openHost(t, network, listen)
		c := startChild(t, childConfig{Network: network, Seed: t.Name(), Listen: listen})
		c.connect(h)
		seen := watch(t, h)
		c.Signal(syscall.SIGSTOP)
		time.Sleep(2 * time.Second) // Its last heartbeat can be another two seconds old.
		c.Signal(syscall.SIGCONT)
		if err := echo(t.Context(), h, c.addr.ID, "awake?"); err != nil {
			t.Error(err)
		}
		time.Sleep(4 * time.Second) // A false timeout would have fired by now.
		if e, ok := seen.find(transport.Disconnected, c.addr.ID, 0); ok {
			t.Errorf("disconnected: %v", e.Code)
		}
		if events := c.command("events"); strings.Contains(events, "2/") {
			t.Errorf("the stopped process saw %s", events)
		}
	})
}

// Two processes that are suspended together, as in a paused virtual machine, find all deadlines expired when they
// resume. They stay connected.
func TestJointSuspendKeepsConnection(t *testing.T) {
	tier.Need(t, tier.CI, "it waits for many seconds")
	overBothTransports(t, func(t *testing.T, listen string) {
		network := id.Random()
		var c [2]*child
		for i := range c {
			c[i] = startChild(t, childConfig{Network: network, Seed: t.Name() + string(rune('0'+i)), Listen: listen})
		}
		c[0].connectTo(c[1].addr)
		for _, c := range c {
			c.Signal(syscall.SIGSTOP)
		}
		time.Sleep(transport.DefaultDeadAfter + 2*time.Second)
		for _, c := range c {
			c.Signal(syscall.SIGCONT)
		}
		time.Sleep(3 * time.Second) // A false timeout would have fired by now.
		for i, c := range c {
			if events := c.command("events"); strings.Contains(events, "2/") {
				t.Errorf("process %d saw %s", i, events)
			}
		}
	})
}

// A node that restarts on another port is reachable as soon as it has dialed a peer. The peer closes the connections of
// the old incarnation without waiting for a timeout.
func TestRestartOnAnotherPort(t *testing.T) {
	overBothTransports(t, func(t *testing.T, listen string) {
		network := id.Random()
		h := openHost(t, network, listen)
		first := startChild(t, childConfig{Network: network, Seed: t.Name(), Listen: listen})
		first.connect(h)
		seen := watch(t, h)
		first.Kill()
		second := startChild(t, childConfig{Network: network, Seed: t.Name(), Listen: listen})
		if second.addr.ID != first.addr.ID || slices.Equal(second.addr.Addrs, first.addr.Addrs) {
			t.Fatalf("restarted as %v after %v, want another port", second.addr, first.addr)
		}
		second.connect(h)
		start := time.Now()
		// The child's side may be ready slightly earlier.
		seen.wait(t, "the new incarnation is reported", transport.Connected, second.addr.ID, 0)
		if err := echo(t.Context(), h, second.addr.ID, "hello again"); err != nil {
			t.Fatal(err)
		}
		took := time.Since(start)
		t.Logf("first response after %v", took.Round(time.Millisecond))
		if took > loadedDetectionTime {
			t.Errorf("the first response took %v, as if the old incarnation had to time out", took)
		}
		e := seen.wait(t, "the old incarnation is disconnected", transport.Disconnected, second.addr.ID, 0)
		t.Logf("the old incarnation was disconnected with %v", e.Code)
		if listen == overQUIC && e.Code != link.CodeSupplanted {
			t.Errorf("over QUIC only the new incarnation can disconnect the old incarnation: got %v", e.Code)
		}
		if len(h.Peers()) != 1 {
			t.Errorf("peers are %v", h.Peers())
		}
	})
}

// A restart on the same port is detected even if the new process dials no peer.
func TestRestartOnTheSamePort(t *testing.T) {
	overBothTransports(t, func(t *testing.T, listen string) {
		network := id.Random()
		// Use a long timeout, so that a slow child restarts before the heartbeat times out.
		h := openHost(t, network, listen, func(c *transport.Config) { c.DeadAfter = testTimeout - 5*time.Second })
		first := startChild(t, childConfig{Network: network, Seed: t.Name(), Listen: listen})
		first.connect(h)
		for range 3 { // By then, QUIC has sent its stateless reset token.
			if err := echo(t.Context(), h, first.addr.ID, "hello"); err != nil {
				t.Fatal(err)
			}
		}
		seen := watch(t, h)
		first.Kill()
		second := startChild(t, childConfig{Network: network, Seed: t.Name(), Listen: first.addr.Addrs[0]})
		start := time.Now()
		e := seen.wait(t, "the old incarnation is disconnected", transport.Disconnected, second.addr.ID, 0)
		took := e.at.Sub(start)
		t.Logf("detected after %v: %v", took.Round(time.Millisecond), e.Code)
		if e.Code == link.CodeTimeout {
			t.Errorf("detected after %v, by timeout; the next heartbeat should have caused a reset", took)
		}
		connectTo(t, h, second.addr)
		if err := echo(t.Context(), h, second.addr.ID, "hello again"); err != nil {
			t.Error(err)
		}
	})
}

// If two processes run with the same key, peers disconnect the older process and report why. The newer process works
// normally.
func TestIdentityOpenedTwice(t *testing.T) {
	overBothTransports(t, func(t *testing.T, listen string) {
		network := id.Random()
		h := openHost(t, network, listen)
		seen := watch(t, h)
		older := startChild(t, childConfig{Network: network, Seed: t.Name(), Listen: listen})
		older.connect(h)
		newer := startChild(t, childConfig{Network: network, Seed: t.Name(), Listen: listen})
		newer.connect(h)
		seen.wait(t, "the older process is disconnected", transport.Disconnected, older.addr.ID, link.CodeSupplanted)
		eventually(t, "the older process reports the duplicate identity", func() bool {
			return strings.Contains(older.command("events"), "4/409")
		})
		if got := older.command("connect %s", h.Addr()); !strings.Contains(got, link.CodeSupplanted.String()) {
			t.Errorf("the older process reconnected: %s", got)
		}
		if err := echo(t.Context(), h, newer.addr.ID, "hello"); err != nil {
			t.Error(err)
		}
		if events := newer.command("events"); strings.Contains(events, "4/") || strings.Contains(events, "2/") {
			t.Errorf("the newer process saw %s", events)
		}
	})
}

// Peers see a graceful shutdown immediately, with CodeShutdown.
//
// defects: 72
func TestPeerSeesGracefulShutdown(t *testing.T) {
	tier.Need(t, tier.CI, "it waits for many seconds")
	overBothTransports(t, func(t *testing.T, listen string) {
		network := id.Random()
		var times []time.Duration
		for range 20 {
			h, other := openHost(t, network, listen), openHost(t, network, listen)
			connect(t, other, h)
			s, err := other.Open(t.Context(), h.ID(), "echo") // The stream stays open, and its handler blocks.
			if err != nil {
				t.Fatal(err)
			}
			s.Write([]byte("x"))
			seen := watch(t, h)
			start := time.Now()
			closed := make(chan time.Duration, 1)
			go func() {
				other.Close()
				closed <- time.Since(start)
			}()
			e := seen.wait(t, "the shutdown is reported", transport.Disconnected, other.ID(), link.CodeShutdown)
			times = append(times, e.at.Sub(start))
			if took := <-closed; took > slack {
				t.Errorf("Close took %v", took)
			}
			h.Close()
		}
		slices.Sort(times)
		t.Logf("seen after %v (median), %v (maximum)", times[10].Round(10*time.Microsecond), times[19].Round(10*time.Microsecond))
		if times[0] > time.Second { // Check only the fastest run, because load slows down the others.
			t.Errorf("the shutdown was seen after %v in the fastest run", times[0])
		}
	})
}

// A hung peer with full buffers does not block Close.
func TestCloseWithHangingPeer(t *testing.T) {
	overBothTransports(t, func(t *testing.T, listen string) {
		network := id.Random()
		h := openHost(t, network, listen)
		c := startChild(t, childConfig{Network: network, Seed: t.Name(), Listen: listen})
		c.connect(h)
		c.Signal(syscall.SIGSTOP)
		full := make(chan struct{})
		go func() { // Fill all buffers.
			defer close(full)
			for range 4 {
				s, err := h.Open(t.Context(), c.addr.ID, "deaf")
				if err != nil {
					return
				}
				s.SetWriteDeadline(time.Now().Add(200 * time.Millisecond))
				for {
					if _, err := s.Write(make([]byte, 64<<10)); err != nil {
						break
					}
				}
			}
		}()
		<-full
		start := time.Now()
		if err := h.Close(); err != nil {
			t.Error(err)
		}
		if took := time.Since(start); took > slack {
			t.Errorf("Close took %v", took)
		} else {
			t.Logf("Close took %v", took.Round(time.Millisecond))
		}
	})
}
