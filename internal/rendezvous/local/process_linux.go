package local

import (
	"errors"
	"fmt"
	"os"
	"strings"
)

// space names what the numbers of processes mean something in: one boot of the machine and one process namespace.
func space() string {
	boot, _ := os.ReadFile("/proc/sys/kernel/random/boot_id")
	ns, _ := os.Readlink("/proc/self/ns/pid")
	if len(boot) == 0 || ns == "" {
		return ""
	}
	return strings.TrimSpace(string(boot)) + " " + ns
}

// look reports whether a process has ended and was merely not waited for, and when it was started, in clock ticks since
// boot. That is in the fields 3, 20 and 22 of its stat file: the state, the number of threads, of which the first may
// end before the others, and the time. The second field, the name, may contain anything, so fields are counted from the
// closing parenthesis.
func look(pid int) (ended bool, born string, err error) {
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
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
