package node

import (
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/mosaik-go/mosaik/internal/policy/memory"
	"github.com/mosaik-go/mosaik/status"
)

// container is a memory.Process whose limit a test can change.
type container struct{ limit atomic.Int64 }

func (*container) Collect() {}
func (c *container) Sample() memory.Sample {
	return memory.Sample{System: memory.System{Resident: c.limit.Load(), Source: "cgroup", High: 512 << 20}}
}

func TestResizedContainer(t *testing.T) {
	t.Setenv("GOMEMLIMIT", "off") // keeps the soft limit of the test
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		n, c := new(Node), new(container)
		n.Logger, n.Metrics = slog.New(slog.NewTextHandler(&log, nil)), prometheus.NewRegistry()
		n.MemoryLimit = memory.Limit{Bytes: 128 << 20, DetectedFrom: "cgroup", Process: c}
		s, err := startMemoryService(n)
		if err != nil {
			t.Fatal(err)
		}
		for _, mib := range []int{1024, 64} {
			c.limit.Store(int64(mib) << 20)
			time.Sleep(5 * time.Second)
			var out status.Node
			s.Describe(&out)
			if out.Memory.LimitBytes != c.limit.Load() || n.ConnectionsByMemory() != 32*mib {
				t.Errorf("with %d MiB: %+v and %d connections", mib, out.Memory, n.ConnectionsByMemory())
			}
		}
		s.Kill()
		if strings.Count(log.String(), "WARN") != 1 || strings.Count(log.String(), "has changed") != 2 {
			t.Errorf("want one warning and two changes, got:\n%s", &log)
		}
	})
}
