package pebble_test

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"golang.org/x/sys/unix"

	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/groups/logstore/pebble"
	"github.com/mosaik-go/mosaik/testnet"
)

// deviceReads returns the number of bytes that the process reads from devices during a call.
func deviceReads(call func()) int64 {
	var before, after syscall.Rusage
	syscall.Getrusage(syscall.RUSAGE_SELF, &before)
	call()
	syscall.Getrusage(syscall.RUSAGE_SELF, &after)
	return int64(after.Inblock-before.Inblock) * 512
}

// The background verification reads the device although all files are in the page cache.
func TestVerificationReadsTheDevice(t *testing.T) {
	simulatedWithStores(t, func(t *testing.T, sim *testnet.Sim) {
		dir := t.TempDir()
		store := open(t, dir, pebble.WithEntryFiles(128<<10, 1)) // No file has compacted entries.
		defer store.Close()
		g := joinArchive(t, sim.Add(), groups.RandomKey(), archives(900<<10, keepAll), groups.ExpectMembers(1), groups.WithStorage(store),
			groups.WithRetention(groups.Retention{Keep: 100, MaxBytes: 1 << 20}))
		defer sim.Kill(0)
		for _, size := range []int{900 << 10, 600 << 10, 200 << 10} {
			if _, err := g.Execute(t.Context(), randomBytes(size)); err != nil {
				t.Fatal(err)
			}
			time.Sleep(5 * time.Second)
		}
		time.Sleep(45 * time.Second)
		const tolerance = 64 << 10
		var want, got int64
		for _, kind := range []string{"parts", "images", "entries"} {
			var size int64
			read := deviceReads(func() {
				for _, path := range filesBelow(vfs.Default, filepath.Join(dir, kind)) {
					f, err := os.Open(path)
					if err != nil {
						t.Fatal(err)
					}
					unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED)
					f.Close()
					size += int64(len(readFile(t, vfs.Default, path)))
				}
			})
			if size < 2*tolerance {
				t.Fatalf("the %s have only %d bytes", kind, size)
			}
			if read < size {
				t.Skip("the file system does not report reads from a device")
			}
			want += size
		}
		for pass := 0; got < want-tolerance; pass++ { // The kernel does not evict a page that is busy.
			if pass == 3 {
				t.Fatalf("a pass read %d of %d bytes from the device", got, want)
			}
			got = deviceReads(func() { time.Sleep(time.Minute) })
		}
		t.Logf("a pass read %d bytes from the device for files of %d bytes", got, want)
	})
}
