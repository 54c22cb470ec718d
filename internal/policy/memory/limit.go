package memory

import (
	"cmp"
	"fmt"
	"math"
	"os"
	"runtime/debug"

	"github.com/mosaik-go/mosaik/internal/base/input"
)

// LimitEnv is the environment variable that sets the limit.
const LimitEnv = "MOSAIK_MEMORY_LIMIT"

// minLimit is the smallest limit that can be configured, in bytes. A smaller number probably lacks its unit.
const minLimit = 32 << 20

// The fractions of the memory budget. A divisor of 64 stands for 1/64 of the limit, unless its comment names another base.
const (
	usableTenths      = 9   // the size that the process plans to stay within
	nearLimitTenths   = 8   // the heap size that counts as near the limit
	offHeapDivisor    = 16  // the room for a store's buffers, up to maxOffHeap
	overshootDivisor  = 32  // how far gaps may push the process beyond the soft limit
	bufferDivisor     = 32  // the largest buffer for data in transit, but at least minBuffer
	alwaysFitsDivisor = 256 // the growth that needs no measurement
	minCacheDivisor   = 64  // the minimum for each class of caches
	cacheDivisor      = 4   // the caches' share of the free memory
	lastCacheDivisor  = 2   // the share of the free memory for caches that shrink last
	idleDivisor       = 4   // the share of a budget that idle logs or caches may keep
	marginDivisor     = 64  // the hysteresis around the capacity, as a fraction of the capacity

	maxOffHeap, minBuffer = 64 << 20, 4 << 20 // bytes
)

// Limit is the size at which the process would be killed. The zero value means no limit.
type Limit struct {
	Bytes int64
	// DetectedFrom is "cgroup", "physical memory" or "address space", or empty if the limit was configured.
	DetectedFrom string
	// TunedCollector is set if the limit was detected, and the user has set GOMEMLIMIT or GOGC. The data may then use all the
	// memory that those settings allow.
	TunedCollector bool
	// Process replaces the real process in tests.
	Process Process
}

// Source returns the origin of the limit.
func (l Limit) Source() string { return cmp.Or(l.DetectedFrom, "configured") }

// NewLimit returns a configured limit. It fails unless bytes is zero or at least 32 MiB.
func NewLimit(bytes int64) (Limit, error) {
	if bytes != 0 && bytes < minLimit {
		return Limit{}, fmt.Errorf("%d bytes are less than the minimum of %dMiB; 0 means no limit", bytes, minLimit>>20)
	}
	return Limit{Bytes: bytes}, nil
}

// ParseLimit parses a size such as 512MiB.
func ParseLimit(text string) (Limit, error) {
	bytes, err := input.Size(text)
	if err != nil {
		return Limit{}, err
	}
	return NewLimit(bytes)
}

// LimitFromEnv returns the limit in LimitEnv, or fallback if that variable is empty.
func LimitFromEnv(fallback Limit) (Limit, error) {
	text := os.Getenv(LimitEnv)
	if input.Setting(text) == "" {
		return fallback, nil
	}
	l, err := ParseLimit(text)
	if err != nil {
		return l, fmt.Errorf("environment variable %s: %w", LimitEnv, err)
	}
	return l, nil
}

// Detect returns the limit of the cgroup, or else the physical memory, plus the swap that the process may use. A 32-bit
// process gets at most 2 GiB.
// A [Budget] keeps such a limit and the soft limit of the Go runtime up to date, so only commands call Detect.
func Detect() Limit {
	s := system.limits()
	if s.Resident < minLimit {
		return Limit{}
	}
	return Limit{Bytes: s.total(), DetectedFrom: s.Source, TunedCollector: os.Getenv("GOMEMLIMIT") != "" || os.Getenv("GOGC") != ""}
}

// warnings describes the limits of the system that the process would reach before l.
func (l Limit) warnings(s System) []string {
	const tolerance = 1 << 20 // The kernel rounds its limits down to pages.
	var warnings []string
	if s.Resident != 0 && s.total() < l.Bytes-tolerance {
		warnings = append(warnings, fmt.Sprintf("the configured memory limit of %d MiB exceeds the detected limit of %d MiB (%s), "+
			"so the process may be killed; lower the configured limit or add memory", l.Bytes>>20, s.total()>>20, s.Source))
	}
	if s.High != 0 && s.High < l.Bytes-tolerance {
		warnings = append(warnings, fmt.Sprintf("the cgroup's memory.high of %d MiB is below the memory limit of %d MiB, "+
			"so the kernel may throttle the process; raise memory.high or configure it as the limit", s.High>>20, l.Bytes>>20))
	}
	return warnings
}

// SetSoftLimit sets the soft limit of the Go runtime, unless GOMEMLIMIT is set. It leaves room for the buffers that a store
// allocates outside the heap. It must run only in commands.
func (l Limit) SetSoftLimit() {
	switch {
	case os.Getenv("GOMEMLIMIT") != "":
	case l.Bytes == 0:
		debug.SetMemoryLimit(math.MaxInt64)
	default:
		debug.SetMemoryLimit(l.usable() - min(l.Bytes/offHeapDivisor, maxOffHeap))
	}
}

// Buffer returns the size in bytes of a buffer for data in transit, whose size without a limit is usual.
func (l Limit) Buffer(usual int) int {
	if l.Bytes == 0 {
		return usual
	}
	return int(min(int64(usual), max(l.Bytes/bufferDivisor, minBuffer)))
}

// usable returns the size that the process plans to stay within. The rest of the limit absorbs bursts.
func (l Limit) usable() int64 { return l.Bytes / 10 * usableTenths }

// capacity returns the live heap in bytes above which the memory is full, and the live heap that caches should stay below.
func (l Limit) capacity(s Sample) (data, caches int64) {
	const livePercent = 85 // of a heap of fixed size; the garbage collector needs the rest
	heap := l.usable() - s.Runtime - s.Foreign
	softHeap := min(s.SoftLimit, l.Bytes) - s.Runtime
	unpaced := heap / (100 + max(s.GCPercent, 0)) * 100 // without a soft limit, the heap grows by GCPercent
	data = heap / 100 * livePercent
	if s.SoftLimit > l.Bytes {
		data = min(data, unpaced)
	}
	caches = min(data, softHeap/100*livePercent)
	if l.TunedCollector {
		data = max(data, softHeap)
	}
	return max(data, 0), max(caches, 0)
}

// headroom returns the bytes by which the live heap can grow before the memory is full. It is negative if the memory is full.
//
// Gaps in the heap are normal up to the soft limit. They count only beyond it, where the garbage collector has failed to reuse them.
func (l Limit) headroom(s Sample) int64 {
	capacity, _ := l.capacity(s)
	ceiling := l.usable() - s.Foreign
	if s.SoftLimit <= l.Bytes {
		ceiling = max(ceiling, s.SoftLimit+l.Bytes/overshootDivisor)
	}
	return min(capacity, ceiling-s.Runtime-s.Unused) - s.Live
}
