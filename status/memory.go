package status

// Memory describes the memory of a node's process, as of its latest garbage collection. Sizes are in bytes.
type Memory struct {
	// LimitBytes is the size at which the process would be killed.
	LimitBytes int64 `json:"limit_bytes"`
	// Source is the origin of the limit: "configured", "cgroup", "physical memory" or, in a 32-bit process, "address space".
	Source string `json:"source"`
	// CapacityBytes is the size of the data and the caches above which the memory is full.
	CapacityBytes int64 `json:"capacity_bytes"`
	// DataBytes is the live heap without the caches. It includes replicated states, data in transit and the application's objects.
	DataBytes int64 `json:"data_bytes"`
	// CacheBytes has the size of each kind of cache, such as "raft_logs". The caches shrink as the data grows.
	CacheBytes map[string]int64 `json:"cache_bytes,omitempty"`
	// OverheadBytes is the memory outside the heap, such as stacks and the buffers of a store, and the gaps in the heap.
	OverheadBytes int64 `json:"overhead_bytes"`
	// Full is set while the node rejects writes that add data.
	Full bool `json:"full,omitempty"`
}
