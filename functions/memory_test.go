package functions_test

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik/functions"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/testnet"
)

// The requests of all callers share an eighth of the handler's memory limit. Further calls are delayed, and do not fail.
func TestRequestsShareTheMemoryLimit(t *testing.T) {
	tier.Need(t, tier.CI, "it sends more than 32 MiB")
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		net := testnet.Simulated(t, 3)
		net.DiscoverAll(t.Context())
		node.Of(net.Node(0)).MemoryLimit.Bytes = 128 << 20
		var running atomic.Int32
		_, err := functions.Serve(net.Node(0), "f", func(_ context.Context, request []byte) (int, error) {
			n := running.Add(1)
			defer running.Add(-1)
			time.Sleep(time.Second)
			return int(n), nil
		})
		if err != nil {
			t.Fatal(err)
		}
		var calls sync.WaitGroup
		for i := range 2 {
			f, err := functions.NewCaller[[]byte, int](net.Node(1+i), "f")
			if err != nil {
				t.Fatal(err)
			}
			for range 4 {
				calls.Go(func() {
					if n, err := f.Call(t.Context(), make([]byte, functions.MaxBytes-8)); err != nil || n > 6 {
						t.Errorf("got %d concurrent calls and %v, want at most 6", n, err)
					}
				})
			}
		}
		calls.Wait()
	})
}
