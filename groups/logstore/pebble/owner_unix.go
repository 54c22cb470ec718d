//go:build unix

package pebble

import (
	"os"
	"path/filepath"
	"syscall"
)

// inheritOwner assigns a file or directory that root has just created to the owner of its parent directory. The program
// that uses the store may run as that user, and must be able to open the file. Errors are ignored.
func inheritOwner(name string) {
	if os.Geteuid() != 0 {
		return
	}
	if info, err := os.Stat(filepath.Dir(name)); err == nil {
		if stat, ok := info.Sys().(*syscall.Stat_t); ok && stat.Uid != 0 {
			_ = os.Lchown(name, int(stat.Uid), int(stat.Gid))
		}
	}
}
