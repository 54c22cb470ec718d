package flow

import (
	"testing"
	"testing/synctest"
	"time"
)

// run reports a rate in bytes per second and a backlog for a few seconds, and returns the final size.
func run(w *Window, rate, backlog int) (size int) {
	for range 500 {
		time.Sleep(10 * time.Millisecond)
		size = w.Consumed(rate/100, backlog)
	}
	return size
}

func TestSize(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		rtt := 250 * time.Millisecond
		w := new(Budget).NewRevocableWindow(func() (time.Duration, bool) { return rtt, true })
		for _, c := range []struct {
			what                string
			rtt                 time.Duration
			rate, backlog, want int
		}{
			{"a slow link", rtt, 1e6, 0, Base},
			{"a slow consumer", rtt, 10e6, Base, Base},
			{"a fast consumer", rtt, 10e6, 0, 5e6},
			{"a queue in the link", 4 * rtt, 10e6, 0, 5e6},
			{"a lower rate", rtt, 4e6, 0, 2e6},
			{"a trickle", rtt, 1000, 0, Base},
			{"a rate beyond the limit", rtt, 100e6, 0, Max},
			{"a consumer that falls behind", rtt, 100e6, 4 * Base, Base},
		} {
			rtt = c.rtt
			if got := run(w, c.rate, c.backlog); got != c.want {
				t.Errorf("%s: the size is %d, want %d", c.what, got, c.want)
			}
		}
		if w.Peak() != Max {
			t.Errorf("the peak is %d", w.Peak())
		}
	})
}

func TestUnusedCreditStaysInBudget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := new(Budget).NewWindow(func() (time.Duration, bool) { return 250 * time.Millisecond, true })
		run(w, 100e6, 0)
		if got := run(w, 1000, 0); got < Max-Base {
			t.Errorf("after 5,000 bytes, the size is %d", got)
		}
		run(w, 2e6, 0)
		if got := run(w, 2e6, 0); got != Base {
			t.Errorf("after 20 MB, the size is %d", got)
		}
	})
}

func TestSmallChunksReturnBudget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := new(Budget).NewWindow(func() (time.Duration, bool) { return 250 * time.Millisecond, true })
		size := run(w, 100e6, 0)
		for range 70 {
			time.Sleep(time.Second)
			size = w.ConsumedChunk(100, Max/64, 0)
		}
		if size != Base {
			t.Errorf("after 70 small chunks, the size is %d", size)
		}
	})
}

func TestBudget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var b Budget
		var all []*Window
		growth := 0
		for range 12 {
			w := b.NewWindow(func() (time.Duration, bool) { return time.Second, true })
			all, growth = append(all, w), growth+run(w, 100e6, 0)-Base
		}
		if growth != NodeLimit {
			t.Errorf("the windows have grown by %d bytes", growth)
		}
		all[0].Close()
		if closed, last := run(all[0], 100e6, 0), run(all[11], 100e6, 0); closed != Base || last != Max {
			t.Errorf("a closed window has the size %d, and the next has %d", closed, last)
		}
	})
}
