package spool

import (
	"bytes"
	"io"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/mosaik-go/mosaik/internal/base/platform"
)

// A store on the same disk keeps its reserve, and gets the space of the file while an import writes to it.
func TestFileLeavesRoomForStore(t *testing.T) {
	dir := t.TempDir()
	t.Setenv(DirEnv, dir+"\r")
	var b Buffer
	defer b.Close()
	usedBlocks := func() uint64 {
		var stat syscall.Stat_t
		if err := syscall.Fstat(int(b.file.file.Fd()), &stat); err != nil {
			t.Fatal(err)
		}
		return uint64(stat.Blocks) * 512 / blockSize
	}
	diskSpace = func(uintptr) (free, total uint64) { return 8*blockSize - uint64(b.file.size), 8 * blockSize }
	defer func() { diskSpace = platform.DiskSpace }()

	data := bytes.Repeat([]byte("1234567"), blockSize)
	b.Append(data)
	if name := b.file.file.Name(); filepath.Dir(name) != dir || b.file.size != 4*blockSize {
		t.Fatalf("%s has %d bytes, want half of the disk in %s", name, b.file.size, dir)
	}
	if free, total := platform.DiskSpace(b.file.file.Fd()); free == 0 || free > total {
		t.Errorf("the real disk has %d of %d bytes free", free, total)
	}
	var got bytes.Buffer
	r, before := b.Drain(), usedBlocks()
	if _, err := io.CopyN(&got, r, 3*blockSize+1); err != nil || usedBlocks() != before-3 {
		t.Errorf("reading three blocks has left %d of %d: %v", usedBlocks(), before, err)
	}
	if _, err := io.Copy(&got, r); err != nil || !bytes.Equal(got.Bytes(), data) || b.file != nil {
		t.Errorf("read %d bytes and kept the file %v, want the input and no file: %v", got.Len(), b.file, err)
	}
}
