// Package filecalls lets tests observe and fail the system calls with which a function changes files. It works only on Linux
// on amd64, and skips the test elsewhere.
package filecalls

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"sync"
)

// Op is a kind of system call.
type Op int

// These are the intercepted calls. They do not include pwrite, fdatasync, or a write of exactly 8 bytes.
const (
	Read   Op = iota // reads a file at an offset, or opens a file without creating it
	Create           // makes a directory, or opens a file that is created if it is missing
	Write
	Sync
	Rename // also a hard link, which gives a file a new name too
	Remove
)

// Call is a system call that has not been executed yet. Its paths are absolute and have no symbolic links.
type Call struct {
	Op   Op
	Path string
	To   string // the new name in a Rename
}

// Interceptor calls do, and calls before ahead of each of its system calls. If before returns an error, the system call fails
// with EIO. The goroutines that do starts are not intercepted. A sync has no effect, which saves time.
type Interceptor func(before func(Call) error, do func() error) error

// Durably calls do, and fails if a power loss could damage what it writes below dir: if it renames a file before it has synced
// the content, or if it returns before it has synced all contents and all new names.
func (intercept Interceptor) Durably(dir string, do func() error) error {
	dir, err := filepath.EvalSymlinks(dir)
	if err != nil {
		return err
	}
	d := disk{contents: make(map[string]bool), names: make(map[string]bool)}
	var mu sync.Mutex // guards d; the race detector does not know that the kernel orders the two threads
	err = intercept(func(c Call) error {
		mu.Lock()
		defer mu.Unlock()
		if isBelow(c.Path, dir) || c.Op == Sync {
			d.observe(c)
		}
		return nil
	}, do)
	mu.Lock()
	defer mu.Unlock()
	if d.changes == 0 {
		d.problems = append(d.problems, fmt.Errorf("no change below %s was intercepted", dir))
	}
	d.requireSynced(dir, "at the end")
	return errors.Join(append(d.problems, err)...)
}

// disk tracks what a power loss could undo.
type disk struct {
	contents map[string]bool // files that were written since their last sync
	names    map[string]bool // paths that were created since the last sync of their directory
	changes  int
	problems []error
}

func (d *disk) observe(c Call) {
	switch c.Op {
	case Read:
		return
	case Create:
		if _, err := os.Lstat(c.Path); err != nil {
			d.names[c.Path] = true
		}
	case Write:
		d.contents[c.Path] = true
	case Sync:
		delete(d.contents, c.Path)
		maps.DeleteFunc(d.names, func(path string, _ bool) bool { return filepath.Dir(path) == c.Path })
		return
	case Rename:
		d.requireSynced(c.Path, "before the rename to "+c.To)
		delete(d.names, c.Path)
		d.names[c.To] = true
	case Remove:
		delete(d.contents, c.Path)
		delete(d.names, c.Path)
	}
	d.changes++
}

// requireSynced records a problem for all unsynced data in a file or a directory tree.
func (d *disk) requireSynced(root, when string) {
	for path := range d.contents {
		if path == root || isBelow(path, root) {
			d.problems = append(d.problems, fmt.Errorf("the content of %s is not synced %s", path, when))
		}
	}
	for path := range d.names {
		if isBelow(path, root) {
			d.problems = append(d.problems, fmt.Errorf("the directory of %s is not synced %s", path, when))
		}
	}
}

func isBelow(path, dir string) bool { return strings.HasPrefix(path, dir+string(filepath.Separator)) }
