package netflags

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/internal/policy/memory"
)

// Memory holds the flag for the memory limit of a server.
type Memory struct {
	text string
	// Limit is set by Apply.
	Limit memory.Limit
}

// Add registers the flag.
func (m *Memory) Add(cmd *cobra.Command) {
	cmd.Flags().StringVar(&m.text, "memory-limit", "", "`size` at which the process would be killed, such as 512MiB; caches shrink to stay within it, "+
		"and then writes that add data are rejected; 0 disables it (default $"+memory.LimitEnv+", the cgroup's limit, or the physical memory)")
}

// Apply determines the limit, sets the soft limit of the Go runtime, and returns the option for the node.
func (m *Memory) Apply() (mosaik.Option, error) {
	limit, err := m.parse()
	if err != nil {
		return nil, err
	}
	m.Limit = limit
	limit.SetSoftLimit()
	return func(c *node.Config) error {
		c.SetMemoryLimit(limit)
		c.ReserveFiles = true
		return nil
	}, nil
}

// SetDefaultSoftLimit sets the soft limit of the Go runtime for a command without the flag. A command that opens a node or a store
// reports an invalid limit itself.
func SetDefaultSoftLimit() {
	if limit, err := DefaultMemoryLimit(); err == nil {
		limit.SetSoftLimit()
	}
}

// DefaultMemoryLimit returns the limit of a command without the flag. It fails if the environment has an invalid limit.
func DefaultMemoryLimit() (memory.Limit, error) { return memory.LimitFromEnv(memory.Detect()) }

func (m *Memory) parse() (memory.Limit, error) {
	if m.text == "" {
		return DefaultMemoryLimit()
	}
	limit, err := memory.ParseLimit(m.text)
	if err != nil {
		return limit, fmt.Errorf("--memory-limit: %w", err)
	}
	return limit, nil
}
