package pebble

import (
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// A virus scanner holds files in a way that prevents their removal, as os.Open does.
func TestFilesHeldByAnotherProgram(t *testing.T) {
	t.Parallel()
	disk := diskFS{vfs.Default}
	closed := func(f vfs.File, err error) error {
		if err != nil {
			return err
		}
		return f.Close()
	}
	var ops sync.WaitGroup
	defer ops.Wait()
	for name, op := range map[string]func(path string) error{
		"Create":        func(path string) error { return closed(disk.Create(path, "")) },
		"Remove":        disk.Remove,
		"RemoveAll":     func(path string) error { return disk.RemoveAll(filepath.Dir(path)) },
		"Rename":        func(path string) error { return disk.Rename(path, path+".new") },
		"ReuseForWrite": func(path string) error { return closed(disk.ReuseForWrite(path, path+".new", "")) },
	} {
		path := filepath.Join(t.TempDir(), "file")
		if err := os.WriteFile(path, nil, 0o600); err != nil {
			t.Fatal(err)
		}
		held, err := os.Open(path)
		if err != nil {
			t.Fatal(err)
		}
		ops.Go(func() {
			time.Sleep(5 * time.Second)
			held.Close()
		})
		ops.Go(func() {
			if err := op(path); err != nil {
				t.Errorf("%s: %v", name, err)
			}
		})
	}
}
