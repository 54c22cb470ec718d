package pebble

import (
	"os"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// unlinkForShrinking removes a file. If the file is large, its space stays allocated until the returned task has run, or
// until the process exits.
func unlinkForShrinking(fs vfs.FS, path string) (reclaimTask, error) {
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return reclaimTask{}, fs.Remove(path)
	}
	err = fs.Remove(path)
	info, statErr := f.Stat()
	// A file with another hard link is still in use, for example by a copy of the store.
	if err != nil || statErr != nil || info.Size() <= reclaimStepBytes || info.Sys().(*syscall.Stat_t).Nlink > 0 {
		f.Close()
		return reclaimTask{}, err
	}
	return reclaimTask{steps: int(info.Size()/reclaimStepBytes) + 1, step: func(remaining int) {
		_ = f.Truncate(int64(remaining) * reclaimStepBytes) // Close frees whatever is left.
		if remaining == 0 {
			f.Close()
		}
	}}, nil
}
