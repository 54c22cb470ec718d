package local

import (
	"os"
	"sync"
)

// process identifies the process that wrote a file.
type process struct {
	PID       int    `json:"pid"`
	StartTime string `json:"born,omitempty"`  // distinguishes processes with the same pid; empty if unknown
	Namespace string `json:"space,omitempty"` // the scope in which PID is valid; see pidNamespace; empty if unknown
}

// thisProcess identifies the current process. Without a namespace, it neither judges other processes nor is judged by them.
var thisProcess = sync.OnceValue(func() process {
	p := process{PID: os.Getpid(), Namespace: pidNamespace()}
	if p.Namespace != "" {
		_, p.StartTime, _ = inspect(p.PID)
	}
	return p
})

// exited reports whether the process is known to have exited. It returns false if that is uncertain.
func (p process) exited() bool {
	if !p.local() {
		return false
	}
	if pidIsFree(p.PID) {
		return true
	}
	exited, startTime, err := inspect(p.PID)
	if err != nil {
		return pidIsFree(p.PID) // The parent may have reaped the process since the first check.
	}
	return exited || p.pidReused(startTime)
}

// pidReused reports whether the process that now has the pid, and has the given start time, is known to be another process.
func (p process) pidReused(startTime string) bool {
	// A process in another time namespace may be p, which has read another start time for itself. The kernel is asked for
	// the namespace because files do not record it.
	return p.StartTime != "" && startTime != p.StartTime && sharesBootTime(p.PID)
}

// mayBeRunning reports whether a live process has the pid and is not known to be another process.
func (p process) mayBeRunning() bool {
	if !p.local() {
		return false
	}
	exited, startTime, err := inspect(p.PID)
	return err == nil && !exited && !p.pidReused(startTime)
}

// running reports whether the process is known to be running. It returns false if that is uncertain.
func (p process) running() bool {
	if !p.local() || p.StartTime == "" {
		return false
	}
	exited, startTime, err := inspect(p.PID)
	return err == nil && !exited && startTime == p.StartTime
}

// local reports whether the pid is valid in this process's PID namespace.
func (p process) local() bool {
	return p.PID > 0 && p.Namespace != "" && p.Namespace == thisProcess().Namespace
}
