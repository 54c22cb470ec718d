package local

import (
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
)

// pidNamespace identifies the scope in which pids are valid, which is one PID namespace during one boot of the host.
func pidNamespace() string {
	boot, _ := os.ReadFile("/proc/sys/kernel/random/boot_id")
	ns, _ := os.Readlink("/proc/self/ns/pid")
	// If /proc belongs to another PID namespace, its files describe other processes than those with the same pids here.
	self, _ := os.Readlink("/proc/self")
	if len(boot) == 0 || ns == "" || self != strconv.Itoa(os.Getpid()) {
		return ""
	}
	return strings.TrimSpace(string(boot)) + " " + ns
}

// inspect reports whether a process is a zombie, and returns its start time in clock ticks since boot. It reads fields
// 3 (state), 20 (thread count) and 22 (start time) of the stat file. The thread count matters because the main thread
// can exit before the others. Field 2 (name) may contain any character, so fields are counted from its closing
// parenthesis.
//
// It reads the file of the main thread, because QEMU replaces the file of its own process with one that has another start time.
func inspect(pid int) (exited bool, startTime string, err error) {
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/task/%[1]d/stat", pid))
	if err != nil {
		return false, "", err
	}
	_, rest, ok := strings.Cut(string(stat[max(0, strings.LastIndexByte(string(stat), ')')):]), " ")
	fields := strings.Fields(rest)
	if !ok || len(fields) < 20 {
		return false, "", errors.New("registry: unexpected format of a process's stat file")
	}
	return fields[0] == "X" || fields[0] == "Z" && (fields[17] == "0" || fields[17] == "1"), fields[19], nil
}
