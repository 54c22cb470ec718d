package mosaik

import (
	"fmt"

	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/internal/policy/memory"
)

// MemoryLimitEnv is the environment variable that sets the memory limit, as a size such as 512MiB. It applies without
// [WithMemoryLimit], unless it is empty.
const MemoryLimitEnv = "MOSAIK_MEMORY_LIMIT"

// WithMemoryLimit sets the size in bytes at which the process would be killed, such as the limit of its container. The node
// then shrinks its caches and buffers to stay within it. When that is not enough, writes that add data fail with
// groups.ErrMemoryFull. All memory of the process counts, including the application's; see docs/operate/memory.md.
//
// The node changes no setting of the Go runtime, but runs garbage collections near the limit. Set GOMEMLIMIT to 80 % of the limit,
// or the garbage collector needs half of the memory. Pass the same limit to pebble.WithMemoryLimit.
//
// Zero means no limit, and [New] fails for other values below 32 MiB. The default is the value of MOSAIK_MEMORY_LIMIT, or else
// no limit.
func WithMemoryLimit(bytes int64) Option {
	return func(c *node.Config) error {
		limit, err := memory.NewLimit(bytes)
		if err != nil {
			return fmt.Errorf("WithMemoryLimit: %w", err)
		}
		c.SetMemoryLimit(limit)
		return nil
	}
}
