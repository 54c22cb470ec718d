package memory

import (
	"fmt"
	"os"
	"runtime"
	"runtime/metrics"
)

// Sample is a measurement of a process. Sizes are in bytes.
type Sample struct {
	Cycle     int64 // number of completed garbage collections
	Live      int64 // live heap at the latest of them
	Unused    int64 // gaps in the heap, which only objects of the same size can use
	Runtime   int64 // stacks and metadata of the Go runtime
	Foreign   int64 // anonymous memory that the runtime does not manage; zero on systems other than Linux
	SoftLimit int64 // GOMEMLIMIT
	GCPercent int64 // GOGC; negative if it is off
	System    System
}

// Process is what a [Budget] needs from the process.
type Process interface {
	Sample() Sample
	// Collect runs a garbage collection, and waits for it.
	Collect()
}

type currentProcess struct{}

func (currentProcess) Collect() { runtime.GC() }

func (currentProcess) Sample() Sample {
	s := Sample{System: system.limits()}
	var total, released, free, objects int64
	readMetrics(map[string]*int64{
		"/gc/cycles/total:gc-cycles":          &s.Cycle,
		"/gc/heap/live:bytes":                 &s.Live,
		"/gc/gomemlimit:bytes":                &s.SoftLimit,
		"/gc/gogc:percent":                    &s.GCPercent,
		"/memory/classes/total:bytes":         &total,
		"/memory/classes/heap/released:bytes": &released,
		"/memory/classes/heap/free:bytes":     &free,
		"/memory/classes/heap/objects:bytes":  &objects,
		"/memory/classes/heap/unused:bytes":   &s.Unused,
	})
	s.Runtime = total - released - free - objects - s.Unused
	s.Foreign = max(residentAnonymous()-(total-released), 0)
	return s
}

// readMetrics reads integer metrics of the runtime at one point in time.
func readMetrics(targets map[string]*int64) {
	samples := make([]metrics.Sample, 0, len(targets))
	for name := range targets {
		samples = append(samples, metrics.Sample{Name: name})
	}
	metrics.Read(samples)
	for _, s := range samples {
		*targets[s.Name] = int64(s.Value.Uint64())
	}
}

// residentAnonymous returns the resident memory in bytes that no file backs, or zero if it is unknown. See proc_pid_statm(5).
func residentAnonymous() int64 {
	text, err := os.ReadFile("/proc/self/statm")
	if err != nil {
		return 0
	}
	var size, resident, shared int64
	if _, err := fmt.Sscan(string(text), &size, &resident, &shared); err != nil {
		return 0
	}
	return (resident - shared) * int64(os.Getpagesize())
}
