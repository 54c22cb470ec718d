package overloadtest

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/collections"
	"github.com/mosaik-go/mosaik/internal/base/backoff"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// A loop is eight times as fast as the writer, but its listing outlasts the changes that a replica usually retains.
func TestSlowFirstLoadCatchesUp(t *testing.T) {
	tier.Need(t, tier.CI, "it is slow")
	const entries = 1500
	value := strings.Repeat("x", 16<<10)
	for _, role := range []string{"replica", "client", "memory limit"} {
		simulate(t, role, func(t *testing.T, l *lab) {
			var opts []mosaik.Option
			if role == "memory limit" {
				opts = append(opts, mosaik.WithMemoryLimit(2<<30))
			}
			node := l.add(opts...)
			l.servers = append(l.servers, node)
			m := must(collections.NewMap[int, string](node, "m"))
			for i := range entries {
				must(m.Put(l.ctx, i, value))
			}
			l.tasks.Go(func() {
				for i := 0; backoff.Sleep(l.ctx, 40*ms); i++ {
					_, _ = m.Put(l.ctx, i%entries, value)
				}
			})
			ctx, cancel := context.WithTimeout(l.ctx, 30*time.Second)
			defer cancel()
			changes := m.Watch(ctx, 0)
			if role == "client" {
				changes = must(collections.NewMapClient[int, string](l.add(), "m")).Watch(ctx, 0)
			}
			for c := range changes {
				if c.Kind == collections.Reset {
					t.Fatal("the loop was reset")
				}
				if c.Old != "" && c.Version == m.Version() {
					return
				}
				time.Sleep(5 * ms)
			}
			t.Error("the loop has not caught up")
		})
	}
}

// The loop of the guide does not replay the log that a new replica receives.
func TestNewReplicaStartsAtThePresent(t *testing.T) {
	simulate(t, "", func(t *testing.T, l *lab) {
		m := serve(l, "m", collections.NewMap[string, int])[0]
		for i := range 20 {
			must(m.Put(l.ctx, fmt.Sprint(i), i))
		}
		must(m.Clear(l.ctx))
		for c := range must(collections.NewMap[string, int](l.add(), "m")).Watch(collections.WithReady(l.ctx), 0) {
			if c.Kind != collections.Ready {
				t.Errorf("the first change is %+v", c)
			}
			break
		}
	})
}
