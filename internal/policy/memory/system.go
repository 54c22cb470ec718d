package memory

import (
	"errors"
	"io/fs"
	"math/bits"
	"os"
	"sync"
	"time"

	"github.com/KimMachineGun/automemlimit/memlimit"
)

// detectInterval is the time for which the limits of the system are cached.
const detectInterval = 2 * time.Second

// addressSpace32 is the size in bytes that a 32-bit process can count on. The kernel can take the other half of the addresses, and the heap
// cannot use all of the rest even where it does not.
const addressSpace32 = 2 << 30

// System holds the limits that the operating system sets for a process, in bytes. The zero value means that they are unknown.
type System struct {
	Resident int64  // the lowest of the cgroup's limit, the physical memory and the address space
	Source   string // origin of Resident: "cgroup", "physical memory" or "address space"
	Swap     int64  // the swap that the process can use in addition
	High     int64  // the size above which the kernel throttles the process; zero if there is none
}

// total returns the size at which the process would be killed.
func (s System) total() int64 { return s.Resident + s.Swap }

// detector reads the limits of the system. It is safe for concurrent use.
type detector struct {
	root             fs.FS
	physical, cgroup memlimit.Provider
	is32Bit          bool

	mu     sync.Mutex // guards the following fields
	latest System
	readAt time.Time
}

var system = detector{root: os.DirFS("/"), physical: memlimit.FromSystem, cgroup: memlimit.FromCgroup, is32Bit: bits.UintSize == 32}

// limits returns the current limits. It keeps the previous ones while a file is unreadable, as when descriptors are exhausted.
func (d *detector) limits() System {
	d.mu.Lock()
	defer d.mu.Unlock()
	if time.Since(d.readAt).Abs() >= detectInterval { // Virtual time can be earlier than readAt.
		if s, complete := d.read(); complete || d.readAt.IsZero() {
			d.latest = s
		}
		d.readAt = time.Now()
	}
	return d.latest
}

// read returns the limits, and whether it could read all of their sources.
func (d *detector) read() (s System, complete bool) {
	root := &checkedFS{FS: d.root}
	resident, _ := d.physical()
	cgroup, err := d.cgroup()
	s.Source = "physical memory"
	// LXC hides the container's cgroup, and shows its limit as MemTotal.
	for _, limit := range []uint64{cgroup, meminfo(root, "MemTotal:")} {
		if limit != 0 && (limit < resident || resident == 0) {
			resident, s.Source = limit, "cgroup"
		}
	}
	s.Resident = int64(resident)
	// At a swappiness of 0, the kernel still swaps when the host is out of memory, but not when a cgroup is.
	if s.Source != "cgroup" || cgroupSwaps(root) {
		s.Swap = int64(swapLimit(root, resident))
	}
	if d.is32Bit {
		if s.Resident == 0 || s.Resident > addressSpace32 {
			s.Resident, s.Source = addressSpace32, "address space"
		}
		s.Swap = min(s.Swap, addressSpace32-s.Resident)
	}
	for _, high := range cgroupsV2.values(root, "memory.high") {
		if s.High == 0 || int64(high) < s.High {
			s.High = int64(high)
		}
	}
	return s, !root.failed && (err == nil || errors.Is(err, memlimit.ErrNoLimit) || errors.Is(err, memlimit.ErrNoCgroup))
}

// checkedFS records whether a file failed to open for a reason that may be temporary.
type checkedFS struct {
	fs.FS
	failed bool
}

// Open implements fs.FS.
func (c *checkedFS) Open(name string) (fs.File, error) {
	f, err := c.FS.Open(name)
	if err != nil && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, fs.ErrPermission) {
		c.failed = true
	}
	return f, err
}
