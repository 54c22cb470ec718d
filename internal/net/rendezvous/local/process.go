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
	pidReused := p.StartTime != "" && startTime != p.StartTime
	return err == nil && (exited || pidReused)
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
