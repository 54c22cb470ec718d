package overload

import (
	"slices"
	"testing"
	"time"
)

const ms = time.Millisecond

func TestInTime(t *testing.T) {
	const timeout = time.Second
	for name, c := range map[string]struct {
		backlog Backlog
		waited  time.Duration
		late    int
		want    bool
	}{
		"an unknown cost":                  {Backlog{Work: 1000}, 0, 0, true},
		"a backlog that just fits":         {Backlog{Work: 99, Cost: 10 * ms}, 0, 0, true},
		"one call more":                    {Backlog{Work: 100, Cost: 10 * ms}, 0, 0, false},
		"the margin of a small excess":     {Backlog{Work: 89, Reserve: 89, Cost: 10 * ms}, 0, 10, true},
		"the margin of a larger excess":    {Backlog{Work: 89, Reserve: 89, Cost: 10 * ms}, 0, 11, false},
		"the margin has a limit":           {Backlog{Work: 49, Reserve: 49, Cost: 10 * ms}, 0, 1000, true},
		"a backlog beyond that limit":      {Backlog{Work: 50, Reserve: 50, Cost: 10 * ms}, 0, 1000, false},
		"a call that is alone":             {Backlog{Cost: time.Hour}, 0, 1000, true},
		"a lone call without time left":    {Backlog{Cost: time.Hour}, 501 * ms, 0, false},
		"a new call with a short timeout":  {Backlog{Work: 9, Latency: time.Hour}, 0, 1000, true},
		"a latency that just fits":         {Backlog{Work: 9, Latency: 400 * ms}, 600 * ms, 0, true},
		"a call that has waited too long":  {Backlog{Work: 9, Latency: 400 * ms}, 601 * ms, 0, false},
		"the latency also gets its margin": {Backlog{Work: 9, Latency: 400 * ms}, 301 * ms, 1000, false},
	} {
		if got := c.backlog.inTime(c.waited, Call{timeout, timeout, 1}, c.late); got != c.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
	if !(Backlog{Work: 16, Cost: 10 * ms}).inTime(0, Call{timeout, timeout, 1000}, 0) {
		t.Error("a large batch waits although the backlog is short")
	}
}

func TestQueueOrder(t *testing.T) {
	var q Queue[string]
	add := func(name string, at, timeout time.Duration, isUpkeep Upkeep) {
		q.Add(&Entry[string]{Call: Call{at + timeout, timeout, 1}, Value: name}, isUpkeep)
	}
	expect := func(now time.Duration, work, lateWork int, want ...string) {
		t.Helper()
		var started []string
		for b := (Backlog{Work: work, Cost: 10 * ms}); q.Next(now, b) != nil; {
			e := q.Next(now, b)
			q.Remove(e)
			started = append(started, e.Value)
		}
		if !slices.Equal(started, want) || q.LateWork() != lateWork {
			t.Errorf("started %v with %d late calls, want %v and %d", started, q.LateWork(), want, lateWork)
		}
	}
	add("old", 0, 200*ms, false)
	add("new", 100*ms, 200*ms, false)
	add("unlimited", 100*ms, 0, false)
	add("upkeep", 100*ms, 0, true)
	expect(100*ms, 100, 0, "upkeep")          // the backlog is too long for the first call, and the others wait behind it
	expect(100*ms, 15, 1, "new", "unlimited") // the first call has too little time left
	add("hasty", 100*ms, 50*ms, false)
	add("patient", 100*ms, time.Second, false)
	expect(100*ms, 15, 2, "patient") // a call with a deadline does not wait for a hopeless one
	expect(100*ms, 0, 2)             // the late calls would now take effect after newer calls
	add("first", 100*ms, 10*ms, false)
	add("last", 100*ms, 10*ms, false)
	expect(108*ms, 0, 3, "last") // an idle server gets the newest call, although it seems to have too little time
}

func TestMeter(t *testing.T) {
	type result struct {
		started, at, timeout time.Duration
		missed               bool
		queued               int
	}
	slow := []result{{0, 100 * ms, time.Second, false, 0}, {0, 200 * ms, time.Second, false, 0}}
	first, second := result{0, time.Second, time.Second, true, 0}, result{1100 * ms, 2100 * ms, time.Second, true, 0}
	for name, c := range map[string]struct {
		results []result // after the slow ones
		want    time.Duration
	}{
		"no miss":                     {nil, 0},
		"the misses of one pause":     {[]result{first, first}, 0},
		"a later miss":                {[]result{first, second}, 100 * ms},
		"a timeout below the latency": {[]result{first, {1100 * ms, 1150 * ms, 50 * ms, true, 0}}, 0},
		"two distant pauses":          {[]result{first, {5000 * ms, 5100 * ms, time.Second, false, 0}, {5100 * ms, 5200 * ms, time.Second, false, 0}, {6000 * ms, 7000 * ms, time.Second, true, 0}}, 0},
		"a wider spacing":             {[]result{first, second, {0, 2500 * ms, time.Hour, false, 1}}, 100 * ms},
		"a bulk call in a pause":      {[]result{first, {0, 2000 * ms, 0, false, 0}, second}, 100 * ms},
		"no call is queued":           {[]result{first, second, {0, 2500 * ms, time.Hour, false, 0}}, 0},
	} {
		m := meter{inFlight: 1}
		for _, r := range append(slices.Clone(slow), c.results...) {
			p := Pass{Timeout: r.timeout, started: r.started}
			if r.started > 0 {
				p.before = m.served
			}
			if r.missed {
				m.miss(r.at, p)
			} else {
				m.serve(r.at, p, r.queued)
			}
		}
		if m.cost != c.want {
			t.Errorf("%s: the cost is %v, want %v", name, m.cost, c.want)
		}
	}
}

// A call that starts just before a result has not waited for all of it, so its latency alone would give half of the cost.
func TestMeterDoesNotUnderestimateCost(t *testing.T) {
	var m meter
	first, second := m.start(0, Call{}), m.start(99*ms, Call{})
	m.start(99*ms, Call{})
	m.serve(100*ms, first, 0)
	m.serve(200*ms, second, 0)
	if m.spacing < 75*ms {
		t.Errorf("the spacing is %v", m.spacing)
	}
}

// The first call after an overload has drained waits for only a part of another call.
func TestMeterCorrectsLuckyCall(t *testing.T) {
	m := meter{inFlight: 1, spacing: 100 * ms, fastest: 50 * ms, firstMiss: 1, served: results{last: time.Second}}
	call := Pass{Timeout: time.Second, started: 1050 * ms, before: m.served}
	m.miss(call.started, call)
	for i, want := range []time.Duration{60 * ms, 90 * ms, 100 * ms} {
		m.serve(1160*ms+time.Duration(i)*120*ms, call, 1)
		if m.cost != want {
			t.Errorf("after %d results, the cost is %v, want %v", i+1, m.cost, want)
		}
	}
}

// Calls without a deadline cannot raise an estimate.
func TestMeterAfterLongPause(t *testing.T) {
	m := meter{inFlight: 1, spacing: 100 * ms, cost: 100 * ms, latency: 500 * ms, fastest: 200 * ms}
	m.serve(9*time.Second, Pass{}, 1)
	if m.spacing != 100*ms || m.latency != 500*ms {
		t.Errorf("the spacing is %v and the latency is %v", m.spacing, m.latency)
	}
	m.served.count = 179
	m.serve(9*time.Second, Pass{}, 1)
	if m.cost != 50*ms {
		t.Errorf("after many quick results, the cost is %v", m.cost)
	}
}

func TestOneStallDoesNotRaiseLatency(t *testing.T) {
	var e estimate
	e.addLatency(0, time.Second)
	e.addLatency(ms, time.Second)
	if e.get() != 0 {
		t.Errorf("the latency after one stall is %v", e.get())
	}
	e.addLatency(time.Second, 3*time.Second)
	if e.get() != time.Second {
		t.Errorf("the latency after two stalls is %v", e.get())
	}
}
