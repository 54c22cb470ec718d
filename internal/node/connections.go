package node

import (
	"math"

	"github.com/mosaik-go/mosaik/internal/platform"
)

const (
	// maxReservedFiles limits the file descriptors that are reserved for the store and for peers.
	maxReservedFiles = 2048
	// memoryPerConnection is the part of the memory limit that allows one HTTP connection, in bytes.
	memoryPerConnection = 32 << 10
)

// MaxHTTPConnections returns the number of HTTP connections that the limits of the process allow. It reserves an eighth of the
// file descriptors, up to maxReservedFiles. It returns math.MaxInt32 unless there is a memory limit or ReserveFiles is set.
func (c *Config) MaxHTTPConnections() int {
	if c.MemoryLimit.Bytes == 0 && !c.ReserveFiles {
		return math.MaxInt32
	}
	files := platform.FileLimit()
	connections := files - min(files/8, maxReservedFiles)
	if c.MemoryLimit.Bytes == 0 {
		return connections
	}
	return int(min(int64(connections), c.MemoryLimit.Bytes/memoryPerConnection))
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
