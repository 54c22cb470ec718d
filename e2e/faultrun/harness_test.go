//go:build linux

package faultrun

import (
	"errors"
	"io"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/internal/testutil/netlab"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// These tests verify the harness itself. A fault that has no effect, or a check that misses a violation, would let the
// other tests pass without testing anything.

func TestClockSteps(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1, false, settings{})
	n := c.nodes[0]
	if err := n.start(); err != nil {
		t.Fatal(err)
	}
	for _, by := range []time.Duration{0, time.Hour, -25 * time.Second, 0} {
		if err := n.stepClock(by); errors.Is(err, errClockUnsupported) {
			tier.Unavailable(t, "%v", err)
		} else if err != nil {
			t.Fatal(err)
		}
		before := time.Now()
		r, err := n.process().send(t.Context(), request{Kind: "status"})
		after := time.Now()
		if err != nil {
			t.Fatal(err)
		}
		if at := r.Clock.Add(-by); at.Before(before.Add(-time.Second)) || at.After(after.Add(time.Second)) {
			t.Errorf("clock with offset %v reads %v; real time is between %v and %v", by, r.Clock, before, after)
		}
	}
}

func TestClockAtStart(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1, false, settings{})
	n := c.nodes[0]
	for _, n.clockOffset = range []time.Duration{2 * time.Hour, -time.Hour, 0} {
		before := time.Now()
		if err := n.start(); errors.Is(err, errClockUnsupported) {
			tier.Unavailable(t, "%v", err)
		} else if err != nil {
			t.Fatal(err)
		}
		r, err := n.process().send(t.Context(), request{Kind: "status"})
		after := time.Now()
		if err != nil {
			t.Fatal(err)
		}
		for what, at := range map[string]time.Time{"at start": r.Started, "now": r.Clock} {
			if at := at.Add(-n.clockOffset); at.Before(before.Add(-time.Second)) || at.After(after.Add(time.Second)) {
				t.Errorf("%s: clock with offset %v reads %v after correction; want between %v and %v", what, n.clockOffset, at, before, after)
			}
		}
		n.kill()
	}
}

func TestNetworkPartitions(t *testing.T) {
	t.Parallel()
	if !netlab.Private() {
		tier.Unavailable(t, "network namespaces are not available")
	}
	w := newNetwork(t, 3)
	var socket [3]*net.UDPConn
	for i := range socket {
		err := w.Inside(i, func() (err error) {
			socket[i], err = net.ListenUDP("udp4", &net.UDPAddr{IP: net.ParseIP(w.Addr(i)), Port: 4001})
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
		defer socket[i].Close()
	}
	number := byte(0)
	arrives := func(from, to int, timeout time.Duration) bool {
		number++
		b := make([]byte, 10)
		// a reconnected link takes a moment to come up
		for deadline := time.Now().Add(timeout); time.Now().Before(deadline); {
			if _, err := socket[from].WriteTo([]byte{number}, &net.UDPAddr{IP: net.ParseIP(w.Addr(to)), Port: 4001}); err != nil {
				t.Fatal(err)
			}
			socket[to].SetReadDeadline(time.Now().Add(100 * time.Millisecond))
			if n, _, err := socket[to].ReadFrom(b); err == nil && n == 1 && b[0] == number {
				return true
			}
		}
		return false
	}
	expect := func(when string, cut ...[2]int) {
		t.Helper()
		for from := range socket {
			for to := range socket {
				blocked, timeout := slices.Contains(cut, [2]int{from, to}), 20*time.Second
				if blocked {
					timeout = 300 * time.Millisecond
				}
				if from != to && arrives(from, to, timeout) == blocked {
					t.Errorf("%s: packet from %d to %d: arrived = %t, want the opposite", when, from, to, blocked)
				}
			}
		}
	}
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	expect("initially")
	must(w.Block(0, 1))
	must(w.Block(0, 1))
	expect("cut", [2]int{0, 1})
	must(w.Unplug(2))
	expect("unplugged", [2]int{0, 1}, [2]int{0, 2}, [2]int{1, 2}, [2]int{2, 0}, [2]int{2, 1})
	must(w.Heal())
	expect("healed")
}

func TestSlowLinks(t *testing.T) {
	t.Parallel()
	if !netlab.Private() {
		tier.Unavailable(t, "network namespaces are not available")
	}
	w := newNetwork(t, 2)
	var listener net.Listener
	err := w.Inside(1, func() (err error) {
		listener, err = net.Listen("tcp4", w.Addr(1)+":4001")
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	const size = 250_000
	// send returns the time to open a connection and the time to transfer size bytes.
	send := func() (open, through time.Duration) {
		t.Helper()
		start := time.Now()
		var conn net.Conn
		if err := w.Inside(0, func() (err error) {
			conn, err = net.Dial("tcp4", listener.Addr().String())
			return err
		}); err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		open = time.Since(start)
		other, err := listener.Accept()
		if err != nil {
			t.Fatal(err)
		}
		defer other.Close()
		go conn.Write(make([]byte, size))
		if _, err := io.ReadFull(other, make([]byte, size)); err != nil {
			t.Fatal(err)
		}
		return open, time.Since(start) - open
	}
	if err := w.Slow(0, 2e6, 50*time.Millisecond); errors.Is(err, netlab.ErrNoTun) {
		tier.Unavailable(t, "%v", err)
	} else if err != nil {
		t.Fatal(err)
	}
	open, through := send()
	t.Logf("slow: open after %v, %d bytes in %v", open, size, through)
	// 8 * size / 2e6 is one second, less what fits into buffers
	if open < 100*time.Millisecond || through < 900*time.Millisecond {
		t.Errorf("link of 2 Mbit/s and 50 ms is too fast: connected in %v, sent %d bytes in %v", open, size, through)
	}
	if err := w.Heal(); err != nil {
		t.Fatal(err)
	}
	fastest := time.Hour
	for range 20 {
		open, through := send()
		fastest = min(fastest, open+through)
	}
	if fastest > 100*time.Millisecond {
		t.Errorf("the link is still slow after healing: %v", fastest)
	}
}

func TestDiskHangs(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1, true, settings{})
	n := c.nodes[0]
	if err := n.start(); err != nil {
		t.Fatal(err)
	}
	c.mustBeHealthy()
	write := func(timeout time.Duration) (string, time.Duration) {
		t.Helper()
		start := time.Now()
		r, err := n.process().send(t.Context(), request{Kind: "do", Group: registerGroup, Timeout: timeout, Command: command{ID: uint64(start.UnixNano()), Op: opWrite, New: 1}})
		if err != nil {
			t.Fatal(err)
		}
		return r.Outcome, time.Since(start)
	}
	set := func(delay time.Duration) {
		t.Helper()
		if err := n.setSyncDelay(delay); err != nil {
			t.Fatal(err)
		}
	}
	if outcome, _ := write(testTimeout); outcome != outcomeOK {
		t.Fatalf("command on a healthy disk: %s", outcome)
	}
	set(300 * time.Millisecond)
	if outcome, took := write(testTimeout); outcome != outcomeOK || took < 300*time.Millisecond {
		t.Errorf("command on a disk that syncs in 300 ms: %s after %v", outcome, took)
	}
	set(hangForever)
	losePower, err := c.preparePowerLoss(0)
	if err != nil {
		t.Fatal(err)
	}
	if outcome, _ := write(time.Second); outcome != outcomeUnknown {
		t.Errorf("command on a hung disk: %s", outcome)
	}
	n.kill()
	path, number, err := newestLog(c.store(0))
	if err != nil {
		t.Fatal(err)
	}
	full, _ := endOfLog(path, number)
	if err := losePower(); err != nil {
		t.Fatal(err)
	}
	if left, _ := endOfLog(path, number); left >= full {
		t.Errorf("log has %d bytes after the power loss, want fewer than %d", left, full)
	}
	if err := n.start(); err != nil {
		t.Fatal(err)
	}
	if outcome, _ := write(testTimeout); outcome != outcomeOK {
		t.Errorf("command after the power loss: %s", outcome)
	}
}

// A period counts as a stall only if the same quorum is healthy throughout.
func TestLongestStall(t *testing.T) {
	const (
		s    = time.Second
		a, b = 0b011, 0b101
	)
	at := func(when time.Duration, good nodeSet, cut ...int) topologySample {
		m := topologySample{at: when, healthy: good}
		m.voters[counterGroup], m.quorum[counterGroup] = 0b111, 2
		for i := range 3 {
			m.links[i] = 0b111
			if slices.Contains(cut, i) {
				m.links[i] = 0
			}
		}
		return m
	}
	for name, c := range map[string]struct {
		samples      []topologySample
		acknowledged []time.Duration
		want         stall
	}{
		"all healthy":                         {[]topologySample{at(0, 0b111)}, []time.Duration{2 * s, 5 * s, 9 * s}, stall{5 * s, 4 * s, a}},
		"nothing acknowledged":                {[]topologySample{at(0, 0b111)}, nil, stall{1 * s, 9 * s, a}},
		"time before the workload is ignored": {[]topologySample{at(0, 0b111)}, []time.Duration{s, 2 * s, 3 * s, 4 * s, 5 * s, 6 * s, 7 * s, 8 * s, 9 * s}, stall{s, s, a}},
		"no quorum":                           {[]topologySample{at(0, 0b001)}, nil, stall{}},
		"quorum gained":                       {[]topologySample{at(0, 0b001), at(6*s, 0b101)}, []time.Duration{8 * s}, stall{6 * s, 2 * s, b}},
		"quorum lost":                         {[]topologySample{at(0, 0b101), at(4*s, 0b100)}, nil, stall{s, 3 * s, b}},
		"quorum changes":                      {[]topologySample{at(0, 0b011), at(4*s, 0b101)}, nil, stall{4 * s, 6 * s, b}},
		"quorum survives a failure":           {[]topologySample{at(0, 0b111), at(4*s, 0b101), at(7*s, 0b011)}, nil, stall{s, 6 * s, b}},
		"partitioned":                         {[]topologySample{at(0, 0b111, 0, 1), at(7*s, 0b111)}, nil, stall{7 * s, 3 * s, a}},
	} {
		t.Run(name, func(t *testing.T) {
			if got := longestStall(c.samples, counterGroup, c.acknowledged, s, 10*s); got != c.want {
				t.Errorf("got %v, want %v", got, c.want)
			}
		})
	}
}

// The checker must detect each kind of violation.
func TestCheckDetectsViolations(t *testing.T) {
	at := func(start, end int) (time.Duration, time.Duration) {
		return time.Duration(start) * time.Millisecond, time.Duration(end) * time.Millisecond
	}
	do := func(cmdID uint64, start, end int, outcome string, value int64, index uint64) *op {
		o := &op{Group: counterGroup, Client: int(cmdID), Command: command{ID: cmdID << 32, Op: opWrite, New: int64(cmdID)}, Outcome: outcome, Value: value, Index: index}
		o.Start, o.End = at(start, end)
		return o
	}
	read := func(start, end int, value int64) *op {
		o := &op{Group: counterGroup, Client: 100, Outcome: outcomeOK, Value: value}
		o.Start, o.End = at(start, end)
		return o
	}
	log := func(cmdID ...uint64) *groupState {
		b := &groupState{Cells: make(map[uint32]int64)}
		for _, x := range cmdID {
			b.Log = append(b.Log, x<<32)
			b.Cells[0] = int64(x)
		}
		return b
	}
	first, second := do(1, 0, 10, outcomeOK, 0, 1), do(2, 20, 30, outcomeOK, 1, 2)
	for name, c := range map[string]struct {
		history []*op
		final   *groupState
		forked  bool
		told    uint64
		want    string
	}{
		"valid":                        {history: []*op{first, second, read(12, 15, 1), read(40, 50, 2)}, final: log(1, 2)},
		"unknown outcome, applied":     {history: []*op{do(1, 0, 10, outcomeUnknown, 0, 0), read(20, 30, 0), read(40, 50, 1)}, final: log(1)},
		"unknown outcome, not applied": {history: []*op{do(1, 0, 10, outcomeUnknown, 0, 0), read(40, 50, 0)}, final: log()},
		"lost":                         {history: []*op{first, second}, final: log(1), want: "is not in the log"},
		"lost and reported":            {history: []*op{first, second}, final: log(1), forked: true, told: 2},
		"lost and not reported":        {history: []*op{first, second}, final: log(1), forked: true, want: "is not in the log"},
		"reported without a fork":      {history: []*op{first, second}, final: log(1), told: 2, want: "is not in the log"},
		"duplicated":                   {history: []*op{first, second}, final: log(1, 2, 1), want: "twice"},
		"never sent":                   {history: []*op{first, second}, final: log(1, 2, 3), want: "never sent"},
		"rejected but applied":         {history: []*op{first, do(2, 20, 30, outcomeNotApplied, 0, 0)}, final: log(1, 2), want: "no effect"},
		"wrong index":                  {history: []*op{first, do(2, 20, 30, outcomeOK, 1, 5)}, final: log(1, 2), want: "should have returned"},
		"wrong result":                 {history: []*op{first, do(2, 20, 30, outcomeOK, 7, 2)}, final: log(1, 2), want: "should have returned"},
		"stale read":                   {history: []*op{first, second, read(40, 50, 1)}, final: log(1, 2), want: "not linearizable"},
		"read of a future write":       {history: []*op{first, second, read(12, 15, 2)}, final: log(1, 2), want: "not linearizable"},
		"real-time order violated":     {history: []*op{do(1, 0, 10, outcomeOK, 2, 2), do(2, 20, 30, outcomeOK, 0, 1)}, final: log(2, 1), want: "not linearizable"},
	} {
		t.Run(name, func(t *testing.T) {
			cluster := &cluster{startTime: time.Now().Add(-time.Minute), settings: settings{Surface: true}}
			cluster.diverged[counterGroup] = map[uint64]bool{c.told << 32: true}
			v := cluster.check(c.history, []*groupState{log(), c.final, log()}, c.forked)
			if all := strings.Join(v.violations, "; "); c.want == "" && all != "" || !strings.Contains(all, c.want) {
				t.Errorf("got %q, want %q", all, c.want)
			}
		})
	}
}
