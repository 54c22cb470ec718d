package memory

import (
	"testing"
	"testing/fstest"
)

func TestSwapLimit(t *testing.T) {
	for name, c := range map[string]struct {
		cgroup, file, text string
		want               uint64
	}{
		"unlimited":       {"0::/a/b", "a/b/memory.swap.max", "max", 4096},
		"container":       {"0::/", "memory.swap.max", "0", 0},
		"parent":          {"0::/a/b", "a/memory.swap.max", "100", 100},
		"beyond the host": {"0::/a", "a/memory.swap.max", "9999", 4096},
		"cgroups v1":      {"4:memory:/docker/a\n0::/", "memory/memory.memsw.limit_in_bytes", "1500", 500},
	} {
		root := fstest.MapFS{
			"proc/meminfo":            {Data: []byte("MemTotal:  9 kB\nSwapTotal:  4 kB\n")},
			"proc/self/cgroup":        {Data: []byte(c.cgroup + "\n")},
			"sys/fs/cgroup/" + c.file: {Data: []byte(c.text + "\n")},
		}
		if got := swapLimit(root, 1000); got != c.want {
			t.Errorf("%s: %d bytes, want %d", name, got, c.want)
		}
	}
	if got := swapLimit(fstest.MapFS{}, 1000); got != 0 {
		t.Errorf("without /proc: %d bytes, want 0", got)
	}
}
