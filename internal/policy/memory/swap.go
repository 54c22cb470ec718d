package memory

import "io/fs"

// swapLimit returns the bytes of swap that the process may use beyond its limit of resident bytes. It reads the files of Linux
// under root, and returns zero on other systems.
func swapLimit(root fs.FS, resident uint64) uint64 {
	swap := meminfo(root, "SwapTotal:")
	for _, limit := range cgroupsV2.values(root, "memory.swap.max") {
		swap = min(swap, limit)
	}
	for _, limit := range cgroupsV1.values(root, "memory.memsw.limit_in_bytes") {
		swap = min(swap, limit-min(limit, resident))
	}
	return swap
}

// cgroupSwaps reports whether the swappiness of the process's cgroup is above zero. Cgroups v2 use the host's setting.
func cgroupSwaps(root fs.FS) bool {
	if own := cgroupsV1.values(root, "memory.swappiness"); len(own) > 0 {
		return own[0] > 0
	}
	return fieldAfter(root, "proc/sys/vm/swappiness", "") != "0"
}
