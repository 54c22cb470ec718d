package memory

import (
	"errors"
	"io/fs"
	"runtime/debug"
	"strings"
	"testing"
	"testing/fstest"
	"testing/synctest"
	"time"

	"github.com/KimMachineGun/automemlimit/memlimit"
)

func TestDetection(t *testing.T) {
	const host, v1 = "proc/sys/vm/swappiness", "sys/fs/cgroup/memory/a/memory.swappiness"
	type files map[string]string
	for name, c := range map[string]struct {
		cgroup uint64
		files  files
		want   System
	}{
		"swap":                 {1000, files{host: "60"}, System{1000, "cgroup", 4096, 0}},
		"swappiness 0":         {1000, files{host: "0"}, System{1000, "cgroup", 0, 0}},
		"swappiness 0 in v1":   {1000, files{host: "60", v1: "0"}, System{1000, "cgroup", 0, 0}},
		"v1 overrides host":    {1000, files{host: "0", v1: "60"}, System{1000, "cgroup", 4096, 0}},
		"the host still swaps": {0, files{host: "0"}, System{8192, "physical memory", 4096, 0}},
		"LXC":                  {0, files{"proc/meminfo": "MemTotal: 2 kB"}, System{2048, "cgroup", 0, 0}},
		"memory.high":          {1000, files{"sys/fs/cgroup/a/memory.high": "900", "sys/fs/cgroup/memory.high": "800"}, System{1000, "cgroup", 4096, 800}},
	} {
		root := fstest.MapFS{
			"proc/meminfo":     {Data: []byte("MemTotal: 8 kB\nSwapTotal: 4 kB\n")},
			"proc/self/cgroup": {Data: []byte("4:memory:/a\n0::/a\n")},
		}
		for file, text := range c.files {
			root[file] = &fstest.MapFile{Data: []byte(text + "\n")}
		}
		d := detector{root: root, physical: memlimit.Limit(8192), cgroup: memlimit.Limit(c.cgroup)}
		if got := d.limits(); got != c.want {
			t.Errorf("%s: got %+v, want %+v", name, got, c.want)
		}
	}
}

func TestDetectionIn32BitProcess(t *testing.T) {
	const gib = 1 << 30
	root := fstest.MapFS{"proc/meminfo": {Data: []byte("SwapTotal: 8388608 kB\n")}}
	for physical, want := range map[uint64]System{
		0:        {2 * gib, "address space", 0, 0},
		gib:      {gib, "physical memory", gib, 0},
		16 * gib: {2 * gib, "address space", 0, 0},
	} {
		d := detector{root: root, physical: memlimit.Limit(physical), cgroup: memlimit.Limit(0), is32Bit: true}
		if got := d.limits(); got != want {
			t.Errorf("%d bytes of memory: got %+v, want %+v", physical, got, want)
		}
	}
}

type failingFS struct{ err error }

func (f failingFS) Open(string) (fs.File, error) { return nil, f.err }

func TestDetectionKeepsLimitAfterErrors(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		exhausted := errors.New("too many open files")
		d := detector{physical: memlimit.Limit(8192)}
		for i, step := range []struct {
			cgroup             uint64
			cgroupErr, fileErr error
			want               int64
		}{
			{1000, nil, fs.ErrNotExist, 1000},
			{2000, nil, fs.ErrNotExist, 2000},
			{0, exhausted, fs.ErrNotExist, 2000},
			{0, memlimit.ErrNoLimit, exhausted, 2000},
			{0, memlimit.ErrNoLimit, fs.ErrNotExist, 8192},
		} {
			d.root, d.cgroup = failingFS{step.fileErr}, func() (uint64, error) { return step.cgroup, step.cgroupErr }
			if got := d.limits().Resident; got != step.want {
				t.Errorf("step %d: got %d, want %d", i, got, step.want)
			}
			time.Sleep(detectInterval)
		}
	})
}

// container is a process with a live heap of 2 GiB.
type container struct{ System }

func (*container) Collect() {}
func (c *container) Sample() Sample {
	return Sample{Live: 2 << 30, SoftLimit: debug.SetMemoryLimit(-1), GCPercent: 100, System: c.System}
}

func TestDetectedLimitFollowsContainer(t *testing.T) {
	t.Setenv("GOMEMLIMIT", "")
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(-1))
	c := new(container)
	b, _ := NewBudget(Limit{Bytes: 1 << 30, DetectedFrom: "cgroup", Process: c})
	for _, size := range []int64{8 << 30, 3 << 30, 1 << 30, 3 << 30} {
		c.System = System{Resident: size, Source: "cgroup"}
		b.update()
		if soft := debug.SetMemoryLimit(-1); b.Limit().Bytes != size || b.Full() != (size < 2<<30) || soft > size || soft < size/2 {
			t.Errorf("with %d bytes: limit %d, soft limit %d, full = %v", size, b.Limit().Bytes, soft, b.Full())
		}
	}
}

func TestConfiguredLimitOnlyWarns(t *testing.T) {
	const limit = 8 << 30
	for s, want := range map[System]string{
		{}:                                 "",
		{Resident: limit - 4096}:           "",
		{Resident: limit / 2, Swap: limit}: "",
		{Resident: 2 * limit, High: limit}: "",
		{Resident: limit / 2}:              "killed",
		{Resident: limit, High: limit / 2}: "memory.high",
	} {
		b, state := NewBudget(Limit{Bytes: limit, Process: &container{s}})
		if got := strings.Join(state.Warnings, "\n"); b.Limit().Bytes != limit || (got == "") != (want == "") || !strings.Contains(got, want) {
			t.Errorf("%+v: limit %d, warnings %q", s, b.Limit().Bytes, got)
		}
	}
}
