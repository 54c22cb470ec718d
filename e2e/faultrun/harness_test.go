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

// These tests show that the harness does what it says: what it does not do to the nodes, or does not see, would not be
// tested.

func TestClockSteps(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1, false, settings{})
	n := c.nodes[0]
	if err := n.start(); err != nil {
		t.Fatal(err)
	}
	for _, by := range []time.Duration{0, time.Hour, -25 * time.Second, 0} {
		if err := n.stepClock(by); errors.Is(err, errNoClock) {
			tier.Unavailable(t, "%v", err)
		} else if err != nil {
			t.Fatal(err)
		}
		before := time.Now()
		r, err := n.living().ask(t.Context(), request{Ask: "status"})
		after := time.Now()
		if err != nil {
			t.Fatal(err)
		}
		if at := r.Clock.Add(-by); at.Before(before.Add(-time.Second)) || at.After(after.Add(time.Second)) {
			t.Errorf("a clock that is off by %v shows %v between %v and %v", by, r.Clock, before, after)
		}
	}
}

func TestClockAtStart(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1, false, settings{})
	n := c.nodes[0]
	for _, n.wrong = range []time.Duration{2 * time.Hour, -time.Hour, 0} {
		before := time.Now()
		if err := n.start(); errors.Is(err, errNoClock) {
			tier.Unavailable(t, "%v", err)
		} else if err != nil {
			t.Fatal(err)
		}
		r, err := n.living().ask(t.Context(), request{Ask: "status"})
		after := time.Now()
		if err != nil {
			t.Fatal(err)
		}
		for what, at := range map[string]time.Time{"at first": r.Began, "now": r.Clock} {
			if at := at.Add(-n.wrong); at.Before(before.Add(-time.Second)) || at.After(after.Add(time.Second)) {
				t.Errorf("%s a clock that is off by %v shows %v between %v and %v", what, n.wrong, at, before, after)
			}
		}
		n.kill()
	}
}

func TestNetworkCuts(t *testing.T) {
	t.Parallel()
	if !netlab.Private() {
		tier.Unavailable(t, "network namespaces are not available")
	}
	w := makeNetwork(t, 3)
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
	arrives := func(from, to int, patience time.Duration) bool {
		number++
		b := make([]byte, 10)
		for deadline := time.Now().Add(patience); time.Now().Before(deadline); { // a wire that was plugged in takes a moment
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
				is, patience := slices.Contains(cut, [2]int{from, to}), 20*time.Second
				if is {
					patience = 300 * time.Millisecond
				}
				if from != to && arrives(from, to, patience) == is {
					t.Errorf("%s: a packet from %d to %d arrives: %t", when, from, to, is)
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
	expect("whole")
	must(w.Cut(0, 1))
	must(w.Cut(0, 1))
	expect("cut", [2]int{0, 1})
	must(w.Unplug(2))
	expect("unplugged", [2]int{0, 1}, [2]int{0, 2}, [2]int{1, 2}, [2]int{2, 0}, [2]int{2, 1})
	must(w.Mend())
	expect("mended")
}

func TestSlowLinks(t *testing.T) {
	t.Parallel()
	if !netlab.Private() {
		tier.Unavailable(t, "network namespaces are not available")
	}
	w := makeNetwork(t, 2)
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
	// send returns how long a connection takes to open, and how long so many bytes take.
	send := func() (open, through time.Duration) {
		t.Helper()
		began := time.Now()
		var conn net.Conn
		if err := w.Inside(0, func() (err error) {
			conn, err = net.Dial("tcp4", listener.Addr().String())
			return err
		}); err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		open = time.Since(began)
		other, err := listener.Accept()
		if err != nil {
			t.Fatal(err)
		}
		defer other.Close()
		go conn.Write(make([]byte, size))
		if _, err := io.ReadFull(other, make([]byte, size)); err != nil {
			t.Fatal(err)
		}
		return open, time.Since(began) - open
	}
	if err := w.Slow(0, 2e6, 50*time.Millisecond); errors.Is(err, netlab.ErrNoTun) {
		tier.Unavailable(t, "%v", err)
	} else if err != nil {
		t.Fatal(err)
	}
	open, through := send()
	t.Logf("slow: open after %v, %d bytes in %v", open, size, through)
	if open < 100*time.Millisecond || through < 900*time.Millisecond { // 8 * size / 2e6 is a second, of which buffers take a part
		t.Errorf("a link of 2 Mbit/s and 50 ms opens a connection in %v and takes %d bytes in %v", open, size, through)
	}
	if err := w.Mend(); err != nil {
		t.Fatal(err)
	}
	fastest := time.Hour
	for range 20 {
		open, through := send()
		fastest = min(fastest, open+through)
	}
	if fastest > 100*time.Millisecond {
		t.Errorf("the link is still slow after mend: %v", fastest)
	}
}

func TestDiskHangs(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1, true, settings{})
	n := c.nodes[0]
	if err := n.start(); err != nil {
		t.Fatal(err)
	}
	c.mustBeWhole()
	write := func(within time.Duration) (string, time.Duration) {
		t.Helper()
		began := time.Now()
		r, err := n.living().ask(t.Context(), request{Ask: "do", Group: register, Within: within, Command: command{ID: uint64(began.UnixNano()), Do: write, New: 1}})
		if err != nil {
			t.Fatal(err)
		}
		return r.Outcome, time.Since(began)
	}
	set := func(slow time.Duration) {
		t.Helper()
		if err := n.setDisk(slow); err != nil {
			t.Fatal(err)
		}
	}
	if outcome, _ := write(limit); outcome != yes {
		t.Fatalf("a command on a good disk: %s", outcome)
	}
	set(300 * time.Millisecond)
	if outcome, took := write(limit); outcome != yes || took < 300*time.Millisecond {
		t.Errorf("a command on a disk that syncs in 300 ms: %s after %v", outcome, took)
	}
	set(hangs)
	lose, err := c.unsynced(0)
	if err != nil {
		t.Fatal(err)
	}
	if outcome, _ := write(time.Second); outcome != unknown {
		t.Errorf("a command on a disk that hangs: %s", outcome)
	}
	n.kill()
	path, number, err := newestLog(c.store(0))
	if err != nil {
		t.Fatal(err)
	}
	full, _ := endOfLog(path, number)
	if err := lose(); err != nil {
		t.Fatal(err)
	}
	if left, _ := endOfLog(path, number); left >= full {
		t.Errorf("the log has %d bytes after the loss of power, and had %d", left, full)
	}
	if err := n.start(); err != nil {
		t.Fatal(err)
	}
	if outcome, _ := write(limit); outcome != yes {
		t.Errorf("a command after the loss of power: %s", outcome)
	}
}

// A pause is one of a majority that is well all the time.
func TestPauses(t *testing.T) {
	const (
		s    = time.Second
		a, b = 0b011, 0b101
	)
	at := func(when time.Duration, good nodeSet, cut ...int) moment {
		m := moment{at: when, picture: picture{good: good}}
		m.voters[counter], m.quorum[counter] = 0b111, 2
		for i := range 3 {
			if m.links[i] = 0b111; slices.Contains(cut, i) {
				m.links[i] = 0
			}
		}
		return m
	}
	for name, c := range map[string]struct {
		film         []moment
		acknowledged []time.Duration
		want         pause
	}{
		"all well":                        {[]moment{at(0, 0b111)}, []time.Duration{2 * s, 5 * s, 9 * s}, pause{5 * s, 4 * s, a}},
		"nothing acknowledged":            {[]moment{at(0, 0b111)}, nil, pause{1 * s, 9 * s, a}},
		"none before the clients":         {[]moment{at(0, 0b111)}, []time.Duration{s, 2 * s, 3 * s, 4 * s, 5 * s, 6 * s, 7 * s, 8 * s, 9 * s}, pause{s, s, a}},
		"no majority":                     {[]moment{at(0, 0b001)}, nil, pause{}},
		"a majority from some moment on":  {[]moment{at(0, 0b001), at(6*s, 0b101)}, []time.Duration{8 * s}, pause{6 * s, 2 * s, b}},
		"until some moment":               {[]moment{at(0, 0b101), at(4*s, 0b100)}, nil, pause{s, 3 * s, b}},
		"another one":                     {[]moment{at(0, 0b011), at(4*s, 0b101)}, nil, pause{4 * s, 6 * s, b}},
		"one that lasts beside a failure": {[]moment{at(0, 0b111), at(4*s, 0b101), at(7*s, 0b011)}, nil, pause{s, 6 * s, b}},
		"cut off":                         {[]moment{at(0, 0b111, 0, 1), at(7*s, 0b111)}, nil, pause{7 * s, 3 * s, a}},
	} {
		t.Run(name, func(t *testing.T) {
			if got := longestPause(c.film, counter, c.acknowledged, s, 10*s); got != c.want {
				t.Errorf("got %v, want %v", got, c.want)
			}
		})
	}
}

// The check finds what must not be.
func TestCheck(t *testing.T) {
	at := func(begin, end int) (time.Duration, time.Duration) {
		return time.Duration(begin) * time.Millisecond, time.Duration(end) * time.Millisecond
	}
	do := func(what uint64, begin, end int, outcome string, value int64, index uint64) *op {
		o := &op{Group: counter, Client: int(what), Command: command{ID: what << 32, Do: write, New: int64(what)}, Outcome: outcome, Value: value, Index: index}
		o.Begin, o.End = at(begin, end)
		return o
	}
	read := func(begin, end int, value int64) *op {
		o := &op{Group: counter, Client: 100, Outcome: yes, Value: value}
		o.Begin, o.End = at(begin, end)
		return o
	}
	log := func(what ...uint64) *book {
		b := &book{Cells: make(map[uint32]int64)}
		for _, x := range what {
			b.Log = append(b.Log, x<<32)
			b.Cells[0] = int64(x)
		}
		return b
	}
	first, second := do(1, 0, 10, yes, 0, 1), do(2, 20, 30, yes, 1, 2)
	for name, c := range map[string]struct {
		history []*op
		final   *book
		forked  bool
		told    uint64
		want    string
	}{
		"all well":                       {history: []*op{first, second, read(12, 15, 1), read(40, 50, 2)}, final: log(1, 2)},
		"unknown, and there":             {history: []*op{do(1, 0, 10, unknown, 0, 0), read(20, 30, 0), read(40, 50, 1)}, final: log(1)},
		"unknown, and not there":         {history: []*op{do(1, 0, 10, unknown, 0, 0), read(40, 50, 0)}, final: log()},
		"lost":                           {history: []*op{first, second}, final: log(1), want: "is not in the log"},
		"lost, and told":                 {history: []*op{first, second}, final: log(1), forked: true, told: 2},
		"lost, and not told":             {history: []*op{first, second}, final: log(1), forked: true, want: "is not in the log"},
		"told, but nothing forked":       {history: []*op{first, second}, final: log(1), told: 2, want: "is not in the log"},
		"doubled":                        {history: []*op{first, second}, final: log(1, 2, 1), want: "twice"},
		"never sent":                     {history: []*op{first, second}, final: log(1, 2, 3), want: "never sent"},
		"refused, and there":             {history: []*op{first, do(2, 20, 30, no, 0, 0)}, final: log(1, 2), want: "no effect"},
		"at another index":               {history: []*op{first, do(2, 20, 30, yes, 1, 5)}, final: log(1, 2), want: "should have been answered"},
		"wrong answer":                   {history: []*op{first, do(2, 20, 30, yes, 7, 2)}, final: log(1, 2), want: "should have been answered"},
		"a stale read":                   {history: []*op{first, second, read(40, 50, 1)}, final: log(1, 2), want: "not linearizable"},
		"a read of what comes later":     {history: []*op{first, second, read(12, 15, 2)}, final: log(1, 2), want: "not linearizable"},
		"against the order of real time": {history: []*op{do(1, 0, 10, yes, 2, 2), do(2, 20, 30, yes, 0, 1)}, final: log(2, 1), want: "not linearizable"},
	} {
		t.Run(name, func(t *testing.T) {
			cluster := &cluster{began: time.Now().Add(-time.Minute), settings: settings{Surface: true}}
			cluster.diverged[counter] = map[uint64]bool{c.told << 32: true}
			v := cluster.check(c.history, []*book{log(), c.final, log()}, c.forked)
			if all := strings.Join(v.violations, "; "); c.want == "" && all != "" || !strings.Contains(all, c.want) {
				t.Errorf("got %q, want %q", all, c.want)
			}
		})
	}
}
