package monotime

import (
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// fakeSystem has a wall clock and a monotonic clock that stops during a suspend.
type fakeSystem struct {
	awake, slept, set time.Duration
	queries           int
}

func (s *fakeSystem) now() (time.Duration, time.Time) {
	return s.awake, time.Unix(1e9, 0).Add(s.awake + s.slept + s.set)
}

func (s *fakeSystem) suspended() time.Duration { s.queries++; return s.slept }

// The clock includes suspended time and ignores adjustments of the wall clock. It queries the system only after one of
// these events.
func TestSuspended(t *testing.T) {
	t.Parallel()
	m := &fakeSystem{awake: time.Hour, slept: time.Hour}
	c := newClock(time.Second, m.now, m.suspended)
	want := time.Second
	for _, step := range []struct {
		name              string
		awake, slept, set time.Duration
		looks             int
	}{
		{name: "at once", looks: 1},
		{name: "after a while", awake: time.Minute, looks: 1},
		{name: "the wall clock is set ahead", awake: time.Minute, set: 9 * time.Hour, looks: 2},
		{name: "nothing more", awake: time.Minute, looks: 2},
		{name: "suspended", slept: 5 * time.Hour, looks: 3},
		{name: "nothing more", awake: time.Minute, looks: 3},
		{name: "the wall clock is set back", set: -20 * time.Hour, looks: 4},
		{name: "suspended, and the wall clock set", awake: time.Minute, slept: time.Second, set: time.Second, looks: 5},
	} {
		m.awake += step.awake
		m.slept += step.slept
		m.set += step.set
		want += step.awake + step.slept
		if got, wall := c.Read(); got != want || wall != time.Unix(1e9, 0).Add(m.awake+m.slept+m.set) || m.queries != step.looks {
			t.Errorf("%s: %v after %d queries, want %v after %d", step.name, got, m.queries, want, step.looks)
		}
	}
}

// The real clock never goes backward in any goroutine.
func TestMonotonic(t *testing.T) {
	t.Parallel()
	c := New(time.Second)
	var wg sync.WaitGroup
	for range 4 {
		wg.Go(func() {
			last := time.Second
			for range 20000 {
				now, wall := c.Read()
				if now < last || now > last+time.Minute || time.Since(wall) > time.Minute {
					t.Errorf("%v after %v", now, last)
					return
				}
				last = now
			}
		})
	}
	wg.Wait()
}

func BenchmarkRead(b *testing.B) {
	c := New(0)
	for b.Loop() {
		c.Read()
	}
}
