package flow

import (
	"testing"
	"testing/synctest"
	"time"
)

// saturatedLink is a link that queues whatever a window holds beyond its capacity.
type saturatedLink struct {
	window *Window
	size   int
	rtt    time.Duration
}

func newSaturatedLink(rtt time.Duration) *saturatedLink {
	l := &saturatedLink{size: Base, rtt: rtt}
	l.window = new(Budget).NewRevocableWindow(func() (time.Duration, bool) { return l.rtt, true })
	l.window.Consumed(0, 0)
	return l
}

// run transfers data for 20 s. It returns the final rate in bytes per second, and the largest size of the window.
func (l *saturatedLink) run(route time.Duration, bandwidth float64) (rate float64, largest int) {
	for range 2000 {
		time.Sleep(10 * time.Millisecond)
		l.rtt = max(route, time.Duration(float64(l.size)/bandwidth*float64(time.Second)))
		rate = float64(l.size) / l.rtt.Seconds()
		l.size = l.window.Consumed(int(rate/100), 0)
		largest = max(largest, l.size)
	}
	return rate, largest
}

func TestWindowFollowsLongerRoute(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const bandwidth, after = 12.5e6, 250 * time.Millisecond
		for _, before := range []time.Duration{time.Millisecond, 20 * time.Millisecond, 80 * time.Millisecond} {
			l := newSaturatedLink(before)
			l.run(before, bandwidth)
			l.run(after, bandwidth)
			if rate, largest := l.run(after, bandwidth); rate < 0.9*bandwidth || largest > 7e6 {
				t.Errorf("from %v: the rate is %.0f with a window of %d", before, rate, largest)
			}
		}
	})
}

func TestQueueIsNotTakenForLongerRoute(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const route = 20 * time.Millisecond
		for _, bandwidth := range []float64{125e3, 2e6, 12.5e6} {
			l := newSaturatedLink(route)
			l.run(route, bandwidth)
			if _, largest := l.run(route, bandwidth); largest != Base {
				t.Errorf("at %.0f bytes per second, the window reaches %d", bandwidth, largest)
			}
		}
	})
}
