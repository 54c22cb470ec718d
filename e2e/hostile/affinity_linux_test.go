package hostile

import (
	"fmt"
	"os"
	"runtime"
	"strconv"

	"golang.org/x/sys/unix"
)

// onSeparateCPU pins this process to the first CPU and the process that start creates to the second CPU, because
// hostile peers usually run on other hosts.
func onSeparateCPU(start func() error) error {
	threads, err := os.ReadDir("/proc/self/task")
	if err != nil {
		return err
	}
	runtime.GOMAXPROCS(1)
	for _, t := range threads {
		n, _ := strconv.Atoi(t.Name())
		if err := pinThread(n, 0); err != nil {
			return err
		}
	}
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	if err := pinThread(0, 1); err != nil { // the new process inherits this thread's affinity
		return err
	}
	defer pinThread(0, 0)
	return start()
}

func pinThread(thread, n int) error {
	var set unix.CPUSet
	set.Set(n)
	if err := unix.SchedSetaffinity(thread, &set); err != nil {
		return fmt.Errorf("pin to CPU %d: %w", n, err)
	}
	return nil
}
