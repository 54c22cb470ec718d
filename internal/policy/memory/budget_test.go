package memory

import (
	"math"
	"runtime"
	"testing"
	"testing/synctest"
	"time"
)

func TestParseLimit(t *testing.T) {
	for text, want := range map[string]int64{
		"0": 0, "256MiB": 256 << 20, "256Mi": 256 << 20, " '1.5 GB'\r\n": 1.5e9, "268435456": 256 << 20,
		"256": -1, "1,5GiB": -1, "-1": -1, "80%": -1, "$(LIMIT)": -1, "9EiB": -1,
	} {
		if l, err := ParseLimit(text); (err != nil) != (want < 0) || l.Bytes != max(want, 0) {
			t.Errorf("%q: %d, %v", text, l.Bytes, err)
		}
	}
}

func TestCapacity(t *testing.T) {
	for name, c := range map[string]struct {
		tuned        bool
		sample       Sample
		data, caches int64
	}{
		"with a soft limit":          {false, Sample{SoftLimit: 9000, GCPercent: 100}, 7650, 7650},
		"without a soft limit":       {false, Sample{SoftLimit: math.MaxInt64, GCPercent: 100}, 4500, 4500},
		"a low soft limit":           {false, Sample{SoftLimit: 2000, GCPercent: 100}, 7650, 1700},
		"memory outside the heap":    {false, Sample{SoftLimit: 9000, Runtime: 500, Foreign: 1500}, 5950, 5950},
		"a user's soft limit counts": {true, Sample{SoftLimit: 9500, GCPercent: 100}, 9500, 7650},
	} {
		if data, caches := (Limit{Bytes: 10_000, TunedCollector: c.tuned}).capacity(c.sample); data != c.data || caches != c.caches {
			t.Errorf("%s: the capacities are %d and %d, want %d and %d", name, data, caches, c.data, c.caches)
		}
	}
}

// lazyProcess measures its heap only when it is asked to collect garbage.
type lazyProcess struct{ heap, live, cycle int64 }

func (p *lazyProcess) Sample() Sample { return Sample{Cycle: p.cycle, Live: p.live, SoftLimit: 1e9} }
func (p *lazyProcess) Collect()       { p.live, p.cycle = p.heap, p.cycle+1 }

func TestBudgetCollectsOnlyNearLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := new(lazyProcess)
		b, _ := NewBudget(Limit{Bytes: 1e9, Process: p})
		for _, step := range []struct {
			growth, cycles int64
			full           bool
		}{{7e8, 0, false}, {1e8, 1, true}, {-4e7, 2, true}, {-1e8, 3, false}, {0, 3, false}} {
			time.Sleep(time.Second)
			p.heap += step.growth
			b.Add(int(max(step.growth, 0)))
			b.update()
			if b.Full() != step.full || p.cycle != step.cycles {
				t.Errorf("with %d bytes: full = %v after %d collections", p.heap, b.Full(), p.cycle)
			}
		}
	})
}

func TestCachesShrinkInOrder(t *testing.T) {
	b, _ := NewBudget(Limit{Bytes: 1e9, Process: new(lazyProcess)})
	var usualCalls, lastCalls int
	usual, last := b.NewCache(EventFeeds, func() { usualCalls++ }), b.NewCache(RaftLogs, func() { lastCalls++ })
	last.ShrinkLast(true)
	usual.SetSize(1e8)
	for _, step := range []struct{ size, usualCalls, lastCalls int }{{1e7, 0, 0}, {3e8, 1, 0}, {3e8, 1, 0}, {5e8, 1, 1}} {
		last.SetSize(int64(step.size))
		b.update()
		if usualCalls != step.usualCalls || lastCalls != step.lastCalls {
			t.Errorf("%+v: the caches were shrunk %d and %d times", step, usualCalls, lastCalls)
		}
	}
	last.Close()
	if s := b.update(); s.Caches[RaftLogs] != 0 || usual.Share() < 1e8 {
		t.Errorf("a closed cache still counts: %+v", s)
	}
}

func TestProcessMeasuresLiveHeap(t *testing.T) {
	var p currentProcess
	data := make([]byte, 64<<20)
	p.Collect()
	with := p.Sample()
	runtime.KeepAlive(data)
	p.Collect()
	if without := p.Sample(); with.Live-without.Live < 60<<20 || without.Cycle <= with.Cycle || without.Runtime <= 0 {
		t.Errorf("with the data: %+v, without it: %+v", with, without)
	}
}

func TestGapsCountBeyondSoftLimit(t *testing.T) {
	for unused, want := range map[int64]int64{0: 2650, 3400: 600, 4100: -100} {
		if got := (Limit{Bytes: 10_000}).headroom(Sample{Live: 5000, Unused: unused, SoftLimit: 8400}); got != want {
			t.Errorf("with gaps of %d bytes, the headroom is %d, want %d", unused, got, want)
		}
	}
}
