package metastore

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/testnet"
)

// The rate limits of gossip and of status requests do not hold up a series of creations.
func TestManyCreations(t *testing.T) {
	tier.Need(t, tier.CI, "it takes seconds of CPU time")
	for callers, total := range map[int]int{1: 40, 16: 100} {
		t.Run(fmt.Sprint(callers, " callers"), func(t *testing.T) {
			simulate(t, func(t *testing.T, c *cluster) {
				c.addNodes(3)
				must(c.stores[0].Create(c.ctx, Key{"map", "first"}, Config{}))(t)
				start := time.Now()
				var wg sync.WaitGroup
				for first := range callers {
					wg.Go(func() {
						for i := first; i < total; i += callers {
							if _, err := c.stores[0].Create(c.ctx, Key{"queue", fmt.Sprint("q", i)}, Config{}); err != nil {
								t.Error(err)
							}
						}
					})
				}
				wg.Wait()
				took := time.Since(start)
				t.Logf("%d creations took %v", total, took)
				if took > 15*time.Second {
					t.Error("want at most 15s")
				}
			}, testnet.Links(testnet.Link{Delay: 250 * time.Microsecond}))
		})
	}
}
