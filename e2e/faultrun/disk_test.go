//go:build linux

package faultrun

import (
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/cockroachdb/pebble/v2/record"
)

// diskSizeOption is the tmpfs mount option for a disk with free space.
const diskSizeOption = "size=512m"

// fillDisk shrinks the disk of node i to the space that is in use.
func (c *cluster) fillDisk(i int) error {
	for {
		var st syscall.Statfs_t
		if err := syscall.Statfs(c.disk(i), &st); err != nil {
			return err
		}
		used := max(st.Blocks-st.Bfree, 1) * uint64(st.Bsize)
		err := syscall.Mount("tmpfs", c.disk(i), "tmpfs", syscall.MS_REMOUNT, fmt.Sprint("size=", used))
		if !errors.Is(err, syscall.EINVAL) { // EINVAL means that the node wrote more in the meantime
			return err
		}
	}
}

func (c *cluster) freeDisk(i int) error {
	return syscall.Mount("tmpfs", c.disk(i), "tmpfs", syscall.MS_REMOUNT, diskSizeOption)
}

// Kinds of corruption of the database's write-ahead log (WAL).
const (
	corruptTorn      = iota // garbage follows the last record, as after an interrupted write; no data is lost
	corruptTruncated        // the end of the synced data is missing
	corruptFlipped          // one byte of the synced data is changed
)

var corruptionNames = [...]string{"torn tail", "truncated tail", "flipped byte"}

// corrupt corrupts the newest WAL of node i, which must not be running. It returns a description of the change.
func (c *cluster) corrupt(i, how int, rng *rand.Rand) (string, error) {
	path, number, err := newestLog(c.store(i))
	if err != nil {
		return "", err
	}
	end, err := endOfLog(path, number)
	if err != nil {
		return "", err
	}
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return "", err
	}
	defer f.Close()
	what := fmt.Sprintf("%s of %s, which holds %d bytes", corruptionNames[how], filepath.Base(path), end)
	switch {
	case how == corruptTorn:
		junk := make([]byte, 1+rng.IntN(3000))
		for k := range junk {
			junk[k] = byte(rng.Uint32())
		}
		_, err = f.WriteAt(junk, end)
	case end == 0:
		return what + ": nothing to corrupt", nil
	case how == corruptTruncated:
		less := 1 + rng.Int64N(min(end, 3000))
		what = fmt.Sprintf("%s, by %d", what, less)
		err = f.Truncate(end - less)
	default:
		at := rng.Int64N(end)
		what = fmt.Sprintf("%s, at %d", what, at)
		b := make([]byte, 1)
		if _, err = f.ReadAt(b, at); err == nil {
			b[0] ^= byte(1 + rng.IntN(255))
			_, err = f.WriteAt(b, at)
		}
	}
	return what, err
}

// preparePowerLoss must be called while syncs hang on node i. It returns a function that simulates a power loss by
// discarding everything that the node writes after this call. Call that function after killing the node.
func (c *cluster) preparePowerLoss(i int) (losePower func() error, err error) {
	path, number, err := newestLog(c.store(i))
	if err != nil {
		return nil, err
	}
	end, err := endOfLog(path, number)
	return func() error {
		for {
			newest, _, err := newestLog(c.store(i))
			if err != nil {
				return err
			}
			if newest == path {
				return os.Truncate(path, end)
			}
			if err := os.Remove(newest); err != nil {
				return err
			}
		}
	}, err
}

// newestLog returns the path and number of the newest WAL in dir.
func newestLog(dir string) (string, uint64, error) {
	logs, err := filepath.Glob(filepath.Join(dir, "*.log"))
	if err != nil || len(logs) == 0 {
		return "", 0, fmt.Errorf("no log in %s: %w", dir, err)
	}
	path := slices.Max(logs) // numbers have leading zeros
	number, err := strconv.ParseUint(strings.TrimSuffix(filepath.Base(path), ".log"), 10, 64)
	return path, number, err
}

// endOfLog returns the offset after the last record of a WAL. The rest of the file holds zeros, or stale records if the
// file was recycled.
func endOfLog(path string, number uint64) (int64, error) {
	f, err := os.Open(path)
	if err != nil {
		return 0, err
	}
	defer f.Close()
	in := newLogReader(record.NewReader, f, number)
	end := int64(0)
	for {
		r, err := in.Next()
		if err == nil {
			_, err = io.Copy(io.Discard, r)
		}
		if err != nil {
			return end, nil // any read error marks the end of the log
		}
		end = in.Offset()
	}
}

// newLogReader calls newReader. It is generic because the type of the log number is internal to pebble.
func newLogReader[N ~uint64](newReader func(io.Reader, N) *record.Reader, f io.Reader, number uint64) *record.Reader {
	return newReader(f, N(number))
}

// wipe deletes the store of node i, which must not be running.
func (c *cluster) wipe(i int) error { return os.RemoveAll(c.store(i)) }
