package memory

import (
	"io/fs"
	"path"
	"strconv"
	"strings"
)

// hierarchy is a tree of cgroups with its label in /proc/self/cgroup.
type hierarchy struct{ label, mount string }

var (
	cgroupsV1 = hierarchy{":memory:", "sys/fs/cgroup/memory"}
	cgroupsV2 = hierarchy{"0::", "sys/fs/cgroup"}
)

// values returns the numbers in a file of the process's cgroup and of its ancestors, in that order. It skips "max" and missing files.
func (h hierarchy) values(root fs.FS, file string) []uint64 {
	var values []uint64
	own := path.Join(h.mount, fieldAfter(root, "proc/self/cgroup", h.label))
	for dir := own; strings.HasPrefix(dir, h.mount); dir = path.Dir(dir) {
		if v, err := strconv.ParseUint(fieldAfter(root, path.Join(dir, file), ""), 10, 64); err == nil {
			values = append(values, v)
		}
	}
	return values
}

// meminfo returns a size from /proc/meminfo in bytes, or zero if it is missing.
func meminfo(root fs.FS, label string) uint64 {
	kibibytes, _ := strconv.ParseUint(fieldAfter(root, "proc/meminfo", label), 10, 64)
	return kibibytes << 10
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
