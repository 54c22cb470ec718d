package platform

import (
	"bytes"
	"os"
	"runtime"
	"syscall"
	"time"
)

// ClockSynchronized reports whether the system confirms that NTP or a similar service keeps the clock of time.Now right.
func ClockSynchronized() bool {
	if AdjtimexMayKill() {
		return touchedRecently("/run/systemd/timesync/synchronized")
	}
	var t syscall.Timex
	state, err := syscall.Adjtimex(&t)
	const timeError = 5 // TIME_ERROR of adjtimex(2)
	if err != nil || state == timeError {
		return false
	}
	// The state applies to the kernel's clock, which is not the clock of time.Now in a synctest bubble.
	seconds, _ := t.Time.Unix()
	return time.Since(time.Unix(seconds, 0)).Abs() < time.Minute
}

// touchedRecently reports whether a file was modified within the last hour. systemd-timesyncd touches its file at each
// synchronization, by default at least every 35 minutes.
func touchedRecently(path string) bool {
	info, err := os.Stat(path)
	if err != nil {
		return false
	}
	age := time.Since(info.ModTime())
	return age > -time.Minute && age < time.Hour
}

// AdjtimexMayKill reports whether a seccomp filter may kill the process for calling adjtimex. Android's filter does, and
// so does systemd's SystemCallFilter by default. Container runtimes allow the call or return an error.
// An unprivileged process cannot read its filters, so every filter of a systemd service counts.
func AdjtimexMayKill() bool {
	if runtime.GOOS == "android" {
		return true
	}
	if os.Getenv("INVOCATION_ID") == "" { // not a systemd service
		return false
	}
	status, err := os.ReadFile("/proc/self/status")
	return err != nil || !bytes.Contains(status, []byte("\nSeccomp:\t0\n"))
}
