package calls

import (
	"testing"
	"time"
)

// The window adapts to the link: it keeps the link busy, and the queueing delay stays low.
func TestSendWindowAdaptsToLink(t *testing.T) {
	t.Parallel()
	const call = 8 << 10
	for _, c := range []struct {
		name  string
		bytes float64       // bandwidth in bytes per second
		trip  time.Duration // commit latency, excluding the time queued in the link
	}{
		{"slow", 1e6, 2 * time.Millisecond},
		{"very slow", 200e3, 2 * time.Millisecond},
		{"slow with high latency", 1e6, 300 * time.Millisecond},
		{"fast", 1e9, time.Millisecond},
		{"fast with high latency", 20e6, 300 * time.Millisecond},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			var f sendWindow
			var now, free time.Duration // free is the time at which the link becomes idle
			var due []time.Duration     // commit times of the calls in flight
			var longest time.Duration
			number, done := uint64(0), int64(0)
			const begin, end = 10 * time.Second, 20 * time.Second
			for now < end {
				for f.hasRoom(len(due) * call) {
					number++
					free = max(free, now) + time.Duration(call/c.bytes*float64(time.Second))
					due = append(due, free+c.trip)
					f.sent(now, number)
					if now > begin {
						longest = max(longest, free-now)
					}
				}
				now = due[0]
				due = due[1:]
				f.committed(now, number-uint64(len(due)))
				if now > begin {
					done += call
				}
			}
			if rate := float64(done) / (end - begin).Seconds(); rate < 0.9*c.bytes {
				t.Errorf("throughput %.0f bytes/s on a link of %.0f bytes/s", rate, c.bytes)
			}
			least := time.Duration(minWindow / c.bytes * float64(time.Second))
			if most := 2*max(targetQueueDelay, least) + c.trip; longest > most {
				t.Errorf("calls wait for %v in the link, want at most %v", longest, most)
			}
		})
	}
}
