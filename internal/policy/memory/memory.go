// Package memory keeps a process within its memory limit. A [Limit] sizes the buffers for data in transit, and a [Budget] sizes
// the caches and decides when the memory is full. docs/decisions/0046-memory-limit.md gives the reasons.
package memory

import "runtime/metrics"

// Usage is a snapshot of the memory usage of the process.
type Usage struct {
	Live   uint64 // live heap after the last garbage collection, in bytes
	Peak   uint64 // heap size at which the next garbage collection runs, in bytes
	Limit  uint64 // bytes; zero if no limit is known
	Source string // origin of Limit: "GOMEMLIMIT", "cgroup", "physical memory" or "address space"
}

// Read returns the current usage. It is safe for concurrent use. It reads files at most once per detectInterval.
func Read() Usage {
	s := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/gc/heap/goal:bytes"}, {Name: "/gc/gomemlimit:bytes"}}
	metrics.Read(s)
	u := Usage{Live: s[0].Value.Uint64(), Peak: s[1].Value.Uint64()}
	limits := system.limits()
	u.Limit, u.Source = uint64(limits.Resident), limits.Source
	// The garbage collector keeps the peak below its own limit, so only the live heap can exceed that limit.
	if soft := s[2].Value.Uint64(); soft <= u.Limit || u.Limit == 0 {
		u.Peak, u.Limit, u.Source = u.Live, soft, "GOMEMLIMIT"
	}
	return u
}

// NearLimit reports whether the heap needs at least 80 % of the limit.
func (u Usage) NearLimit() bool { return u.Limit != 0 && u.Peak >= u.Limit/10*nearLimitTenths }
