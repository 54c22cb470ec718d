package memory

import (
	"io/fs"
	"path"
	"strconv"
	"strings"
)

// swapLimit returns the bytes of swap that the process may use beyond its limit of resident bytes. It reads the files of Linux
// under root, and returns zero on other systems.
func swapLimit(root fs.FS, resident uint64) uint64 {
	kibibytes, _ := strconv.ParseUint(fieldAfter(root, "proc/meminfo", "SwapTotal:"), 10, 64)
	swap := kibibytes << 10
	for _, cgroups := range []struct {
		label, mount, file string
		includes           uint64
	}{
		{"0::", "sys/fs/cgroup", "memory.swap.max", 0},
		{":memory:", "sys/fs/cgroup/memory", "memory.memsw.limit_in_bytes", resident},
	} {
		own := path.Join(cgroups.mount, fieldAfter(root, "proc/self/cgroup", cgroups.label))
		for dir := own; strings.HasPrefix(dir, cgroups.mount); dir = path.Dir(dir) {
			limit, err := strconv.ParseUint(fieldAfter(root, path.Join(dir, cgroups.file), ""), 10, 64)
			if err == nil {
				swap = min(swap, limit-min(limit, cgroups.includes))
			}
		}
	}
	return swap
}

// fieldAfter returns the word that follows a label in a file, or "" if the file or the label is missing.
func fieldAfter(root fs.FS, file, label string) string {
	text, _ := fs.ReadFile(root, file)
	_, rest, _ := strings.Cut(string(text), label)
	for field := range strings.FieldsSeq(rest) {
		return field
	}
	return ""
}
