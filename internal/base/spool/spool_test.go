package spool

import (
	"bytes"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"testing"
)

// A buffer returns its data whether or not its file works, and leaves neither a file nor plain text behind.
func TestBuffer(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("the test needs TMPDIR and unlinked files")
	}
	half := bytes.Repeat([]byte("secret."), blockSize/4)
	for name, inMemory := range map[string]int{"writable": 0, "full": 2, "missing": 3} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			t.Setenv("TMPDIR", dir)
			if name == "missing" {
				t.Setenv("TMPDIR", filepath.Join(dir, name))
			}
			var b Buffer
			defer b.Close()
			b.Append(half)
			if name == "full" {
				b.file.writer = shortWriter{b.file.writer}
			}
			b.Append(half)
			for range 2 {
				if got, err := io.ReadAll(b.Reader()); err != nil || !bytes.Equal(got, bytes.Repeat(half, 2)) {
					t.Errorf("read %d bytes that differ from the input: %v", len(got), err)
				}
			}
			if files, _ := os.ReadDir(dir); len(files) != 0 || len(b.blocks) != inMemory {
				t.Errorf("got %d files and %d blocks in memory, want 0 and %d", len(files), len(b.blocks), inMemory)
			}
			if b.file != nil {
				if stored, _ := io.ReadAll(io.NewSectionReader(b.file.file, 0, 100)); bytes.Contains(stored, []byte("secret")) {
					t.Error("the file is not encrypted")
				}
			}
		})
	}
}

// shortWriter writes half of the data, like a disk that becomes full.
type shortWriter struct{ io.Writer }

func (w shortWriter) Write(p []byte) (int, error) {
	n, _ := w.Writer.Write(p[:len(p)/2])
	return n, io.ErrShortWrite
}
