package metastore

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/status"
)

// The calls that arrive during a request must not use its result, and share the next request.
func TestConcurrentCallsShareFreshStatus(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s sharedStatus
		requests := 0
		request := func(context.Context, id.PeerID) (status.Node, error) {
			requests++
			time.Sleep(time.Second)
			return status.Node{Omitted: requests}, nil
		}
		var wg sync.WaitGroup
		for _, want := range []int{1, 2, 2, 2} {
			wg.Go(func() {
				n, err := s.get(t.Context(), id.PeerID{}, request)
				if err != nil || n.Omitted != want {
					t.Errorf("got the result of request %d, %v; want request %d", n.Omitted, err, want)
				}
			})
			synctest.Wait()
		}
		wg.Wait()
		if len(s.peers) != 0 {
			t.Error("a status is retained without callers")
		}
	})
}
