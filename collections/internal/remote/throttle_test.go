package remote

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
	"github.com/mosaik-go/mosaik/internal/node"
)

// A member with little memory delays large requests instead of rejecting them. Calls that do not finish delay others only briefly.
func TestMemberThrottlesLargeRequests(t *testing.T) {
	const calls = 6
	for duration, wantPeak := range map[time.Duration]int{throttleTimeout / 2: 2, 10 * throttleTimeout: calls} {
		withNodes(t, func(t *testing.T, member *node.Node, open func() (*Session, error)) {
			var mu sync.Mutex
			var running, peak int
			count := func(n int) {
				mu.Lock()
				defer mu.Unlock()
				running += n
				peak = max(peak, running)
			}
			handler := func(context.Context, []byte, func(wirefmt.Message) error) wirefmt.Message {
				count(1)
				defer count(-1)
				time.Sleep(duration)
				return payload{}
			}
			e := NewEndpoint(NewGuard(member.Disc, testAccess, member.Logger), handler, func() State { return State{Online: true} }, new(Metrics))
			defer e.Close(0)
			member.MemoryLimit.Bytes = 128 << 20
			Serve(member, func(id.ID) *Endpoint { return e })
			s, err := open()
			if err != nil {
				t.Fatal(err)
			}
			defer s.Close()
			var wg sync.WaitGroup
			for range calls {
				wg.Go(func() {
					if _, err := s.Call(t.Context(), nil, Quorum, make(payload, 1<<20), nil); err != nil {
						t.Error(err)
					}
				})
			}
			wg.Wait()
			if peak != wantPeak {
				t.Errorf("%d calls of %v ran at once, want %d", peak, duration, wantPeak)
			}
		})
	}
}
