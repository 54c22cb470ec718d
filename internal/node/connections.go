package node

import (
	"math"

	"github.com/mosaik-go/mosaik/internal/base/platform"
)

const (
	// maxReservedFiles limits the file descriptors that are reserved for the store and for peers.
	maxReservedFiles = 2048
	// memoryPerConnection is the part of the memory limit that allows one HTTP connection, in bytes.
	memoryPerConnection = 32 << 10
)

// HTTPConnectionLimit returns a function that reports how many HTTP connections the limits of the process currently allow.
func (n *Node) HTTPConnectionLimit() func() int {
	byFiles := n.ConnectionsByFiles()
	return func() int { return min(byFiles, n.ConnectionsByMemory()) }
}

// ConnectionsByFiles returns the number of HTTP connections that the file descriptors allow. It reserves an eighth of them,
// up to maxReservedFiles. It returns math.MaxInt32 unless there is a memory limit or ReserveFiles is set.
func (n *Node) ConnectionsByFiles() int {
	if n.MemoryLimit.Bytes == 0 && !n.ReserveFiles {
		return math.MaxInt32
	}
	files := platform.FileLimit()
	return files - min(files/8, maxReservedFiles)
}

// ConnectionsByMemory returns the number of HTTP connections that the current memory limit allows, at most math.MaxInt32.
func (n *Node) ConnectionsByMemory() int {
	if n.Memory == nil {
		return math.MaxInt32
	}
	return int(min(n.Memory.Limit().Bytes/memoryPerConnection, math.MaxInt32))
}

// MemoryNearlyFull reports whether the data and extra bytes take more than seven eighths of the memory's capacity. A server
// then stops admitting idle clients, so that they do not cause writes to be rejected.
func (n *Node) MemoryNearlyFull(extra int64) bool {
	if n.Memory == nil {
		return false
	}
	s, err := Attach(n, "memory", startMemoryService)
	if err != nil {
		return false // The node is closed.
	}
	state := s.state.Load()
	return state.Data+extra > state.Capacity/8*7
}
