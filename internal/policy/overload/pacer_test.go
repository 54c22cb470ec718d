package overload

import (
	"testing"
	"time"
)

func TestPacerBacklog(t *testing.T) {
	steady := func(d time.Duration) estimate { return estimate{samples: [2]time.Duration{d, d}} }
	cost := steady(10 * ms)
	for name, c := range map[string]struct {
		pacer Pacer
		late  int
		want  Backlog
	}{
		"a single slow sample":       {Pacer{pending: 9, cost: estimate{samples: [2]time.Duration{ms, time.Hour}}}, 0, Backlog{Work: 9, Cost: ms}},
		"a latency without a call":   {Pacer{pending: 9, latency: steady(time.Hour), foreign: 0.5, cost: cost}, 0, Backlog{Work: 9, Cost: 10 * ms}},
		"the only caller":            {Pacer{pending: 40, local: 40, latency: steady(100 * ms), cost: cost}, 0, Backlog{40, 40, 10 * ms, 100 * ms}},
		"a quarter of the commands":  {Pacer{pending: 64, local: 16, latency: steady(80 * ms), foreign: 0.75, cost: cost}, 0, Backlog{64 + 6, 32, 10 * ms, 80 * ms}},
		"a burst of this member":     {Pacer{pending: 4, local: 16, uncommitted: 12, latency: steady(80 * ms), foreign: 0.75, cost: cost}, 0, Backlog{16 + 6, 8, 10 * ms, 80 * ms}},
		"a burst of all the members": {Pacer{pending: 4, local: 16, uncommitted: 12, latency: steady(80 * ms), foreign: 0.75, cost: cost}, 99, Backlog{16 + 36, 8, 10 * ms, 80 * ms}},
	} {
		if got := c.pacer.Backlog(0, 0, c.late); got != c.want {
			t.Errorf("%s: got %+v, want %+v", name, got, c.want)
		}
	}
}

func TestPacerCountsProgressWithinBatch(t *testing.T) {
	p := Pacer{cost: estimate{samples: [2]time.Duration{10 * ms, 10 * ms}}}
	p.Committed(time.Second, 9, nil)
	for elapsed, want := range map[time.Duration]int{0: 9, 35 * ms: 6, time.Hour: 1} {
		if got := p.Backlog(time.Second+elapsed, 0, 0).Work; got != want {
			t.Errorf("after %v, the backlog is %d commands, want %d", elapsed, got, want)
		}
	}
}

func TestPacerForgetsOnlyWhenDrained(t *testing.T) {
	var p Pacer
	committed, abandoned := p.Start(0, Call{Weight: 2}), p.Start(0, Call{Weight: 1})
	p.Committed(ms, 2, &committed)
	p.Finish(abandoned)
	p.Committed(ms, 1, nil)
	p.Applied(0, 1, time.Second)
	p.Applied(0, 1, time.Second)
	p.Finish(committed)
	p.ForgetIfDrained()
	if got, want := p.Backlog(0, 0, 0), (Backlog{Work: 1, Cost: time.Second}); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
	p.Applied(0, 1, time.Second)
	p.ForgetIfDrained()
	if p != (Pacer{}) {
		t.Errorf("a drained pacer remembers %+v", p)
	}
}

func TestPacerLimitsBatchesOnlyForDeadlines(t *testing.T) {
	var p Pacer
	if got := p.BatchSize(10*ms, 512); got != 512 {
		t.Errorf("without a deadline, a batch has %d commands", got)
	}
	p.Start(0, Call{Deadline: 1600 * ms, Timeout: 1600 * ms, Weight: 1})
	if got := p.BatchSize(10*ms, 512); got != 11 {
		t.Errorf("with a deadline, a batch has %d commands", got)
	}
}
