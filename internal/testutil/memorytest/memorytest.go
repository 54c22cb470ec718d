// Package memorytest gives a test node a memory limit, and a heap whose size the test sets.
package memorytest

import (
	"sync/atomic"

	"github.com/mosaik-go/mosaik/internal/node"
	"github.com/mosaik-go/mosaik/internal/policy/memory"
)

// Limit is the memory limit in bytes. It gives a capacity of 195 MiB.
const Limit = 256 << 20

// Heap is a [memory.Process] that has always just collected its garbage. It is safe for concurrent use.
type Heap struct{ live, cycle atomic.Int64 }

// Option is a mosaik.Option that makes a node measure h.
func (h *Heap) Option(c *node.Config) error {
	c.SetMemoryLimit(memory.Limit{Bytes: Limit, Process: h})
	return nil
}

// SetMiB sets the live heap, which includes the caches. A node notices it within a second.
func (h *Heap) SetMiB(size int64) { h.live.Store(size << 20) }

// Sample implements memory.Process.
func (h *Heap) Sample() memory.Sample {
	return memory.Sample{Cycle: h.cycle.Add(1), Live: h.live.Load(), SoftLimit: Limit, GCPercent: 100}
}

// Collect implements memory.Process.
func (*Heap) Collect() {}
