package pebble_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/groups/logstore/pebble"
	"github.com/mosaik-go/mosaik/id"
)

// openSmall opens a store that allocates little memory.
func openSmall(t *testing.T, fs vfs.FS) logstore.Store {
	t.Helper()
	return open(t, "store", pebble.WithFS(fs), pebble.WithMemTable(64<<10))
}

func writeBytes(content []byte) func(io.Writer) error {
	return func(w io.Writer) error {
		_, err := w.Write(content)
		return err
	}
}

// commitImage writes an image or a part.
func commitImage[K any](create func(K) (logstore.ImageWriter, error), key K, content []byte) error {
	w, err := create(key)
	if err != nil {
		return err
	}
	defer w.Abort()
	if _, err := w.Write(content); err != nil {
		return err
	}
	return w.Commit(nil)
}

// savedCopy returns the content of the group's file "copy", or nil if there is no such file.
func savedCopy(t *testing.T, fs vfs.FS) []byte {
	t.Helper()
	f, err := fs.Open(fs.PathJoin("store", "dropped", group.Short(), "copy"))
	if err != nil {
		return nil
	}
	defer f.Close()
	content, err := io.ReadAll(f)
	if err != nil {
		t.Fatal(err)
	}
	return content
}

// A member erases its log as soon as the store has accepted its saved copy, so the copy must survive a power loss from then on. This
// also holds if an earlier attempt has failed at any step. A power loss or a failure before that leaves no partial copy.
func TestSavedCopyIsDurable(t *testing.T) {
	t.Parallel()
	content, rng := randomBytes(150_000), rand.New(rand.NewPCG(1, 2))
	for _, add := range []func(logstore.TemporaryArchive, id.ID, string, func(io.Writer) error) (string, error){
		logstore.TemporaryArchive.AddToArchive, logstore.TemporaryArchive.AddTemporaryFile,
	} {
		for failing, failed := 1, true; failed; failing++ {
			mem, step := vfs.NewCrashableMem(), 0
			var adding atomic.Bool
			s := openSmall(t, errorfs.Wrap(mem, errorfs.InjectorFunc(func(op errorfs.Op) error {
				exempt := op.Kind == errorfs.OpFileClose || op.Kind == errorfs.OpGetDiskUsage // The latter runs in the background.
				if !adding.Load() || exempt || op.Path != "store" && !strings.Contains(op.Path, "dropped") {
					return nil
				}
				left := mem.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 50, RNG: rng})
				if got := savedCopy(t, left); got != nil && !bytes.Equal(got, content) {
					t.Errorf("a power loss at step %d leaves a partial copy", step)
				}
				step++
				if step == failing {
					return syscall.EIO
				}
				return nil
			})))
			archive := s.(logstore.TemporaryArchive)
			adding.Store(true)
			_, err := add(archive, group, "copy", writeBytes(content))
			adding.Store(false)
			failed = step >= failing
			if err != nil {
				if names, _ := mem.List("store/dropped/" + group.Short()); len(names) > 0 && !bytes.Equal(savedCopy(t, mem), content) {
					t.Errorf("the failure of step %d leaves %q", failing, names)
				}
				_, err = add(archive, group, "copy", writeBytes(content))
			}
			if got := savedCopy(t, mem.CrashClone(vfs.CrashCloneCfg{})); err != nil || !bytes.Equal(got, content) {
				t.Errorf("after the failure of step %d, a power loss leaves %d of %d bytes: %v", failing, len(got), len(content), err)
			}
			closeAll(t, s)
		}
	}
}

// The archive lists only complete files, keeps a file if its replacement fails, and tolerates the removal of a missing file.
func TestArchiveHasOnlyCompleteFiles(t *testing.T) {
	t.Parallel()
	mem := vfs.NewMem()
	s := openSmall(t, mem)
	defer closeAll(t, s)
	archive, broken := s.(logstore.TemporaryArchive), errors.New("broken")
	path, err := archive.AddTemporaryFile(group, "copy", writeBytes([]byte("old")))
	if err != nil {
		t.Fatal(err)
	}
	_, err = archive.AddTemporaryFile(group, "copy", func(w io.Writer) error {
		if paths, err := archive.ListArchive(group); err != nil || !slices.Equal(paths, []string{path}) {
			t.Errorf("during a write, the archive has %q: %v", paths, err)
		}
		return errors.Join(writeBytes([]byte("new"))(w), broken)
	})
	if got := savedCopy(t, mem); !errors.Is(err, broken) || string(got) != "old" {
		t.Errorf("the file has %q after %v", got, err)
	}
	for range 2 {
		if err := archive.RemoveFromArchive(group, "copy"); err != nil || savedCopy(t, mem) != nil {
			t.Errorf("the file was not removed: %v", err)
		}
	}
}

// Each change outside the log survives a power loss as soon as its call has returned.
func TestChangesOutsideLogAreDurable(t *testing.T) {
	t.Parallel()
	type handles struct {
		logstore.Store
		images logstore.Images
		parts  logstore.Parts
		fs     vfs.FS
	}
	data, hash := []byte("data"), id.Of("part")
	addPart := func(h handles) error { return errors.Join(h.parts.Enable(), commitImage(h.parts.Create, hash, data)) }
	describe := func(h handles) string {
		note, noteErr := h.Store.(logstore.Notebook).LoadNote(group)
		peers, peersErr := h.Store.(logstore.AddressBook).LoadPeers(group)
		layout, layoutErr := pebble.Layout(h.Store)
		images, imagesErr := h.images.List()
		withParts, _ := h.fs.List("store/parts")
		return fmt.Sprintf("note %q, peers %q, layout %d, images %d, groups with parts %q, error %v",
			note, peers, layout, images, withParts, errors.Join(noteErr, peersErr, layoutErr, imagesErr))
	}
	for name, change := range map[string]func(handles) error{
		"note":          func(h handles) error { return h.Store.(logstore.Notebook).SaveNote(group, data) },
		"peers":         func(h handles) error { return h.Store.(logstore.AddressBook).SavePeers(group, data) },
		"enable parts":  func(h handles) error { return h.parts.Enable() },
		"disable parts": func(h handles) error { return errors.Join(addPart(h), h.parts.Disable()) },
		"drop an image before its part": func(h handles) error {
			return errors.Join(addPart(h), commitImage(h.images.Create, 5, data), h.images.Drop(5), h.parts.Drop(hash))
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			start := func(fs vfs.FS) handles {
				s := openSmall(t, fs)
				l, _ := openLog(t, s, group)
				t.Cleanup(func() { closeAll(t, l, s) })
				return handles{s, l.Images(), l.Images().(logstore.PartImages).Parts(), fs}
			}
			mem := vfs.NewCrashableMem()
			running := start(mem)
			if err := change(running); err != nil {
				t.Fatal(err)
			}
			left := mem.CrashClone(vfs.CrashCloneCfg{})
			if err := running.Claim(id.PeerID{1}); err != nil { // It waits for all earlier writes.
				t.Fatal(err)
			}
			if got, want := describe(start(left)), describe(running); got != want {
				t.Errorf("after a power loss: %s\nwant: %s", got, want)
			}
		})
	}
}

// A process may be killed before it has synced the name of a part. The next process finds the part and does not write it again,
// so Enable must make it durable.
func TestEnableSyncsExistingParts(t *testing.T) {
	t.Parallel()
	mem, dir := vfs.NewCrashableMem(), "store/parts/"+group.String()
	s := openSmall(t, mem)
	l, _ := openLog(t, s, group)
	defer closeAll(t, l, s)
	if err := mem.MkdirAll(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	writeFile(t, mem, dir+"/"+id.Of("part").String(), nil)
	if err := l.Images().(logstore.PartImages).Parts().Enable(); err != nil {
		t.Fatal(err)
	}
	if names, err := mem.CrashClone(vfs.CrashCloneCfg{}).List(dir); len(names) != 1 {
		t.Errorf("a power loss leaves the parts %q: %v", names, err)
	}
}

// A large file is synced in steps, so that a sync of the log does not wait for the disk to write all of it.
func TestLargeFilesAreSyncedInSteps(t *testing.T) {
	t.Parallel()
	var syncs atomic.Int32
	s := openSmall(t, errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpFileSyncData && (strings.Contains(op.Path, "dropped") || strings.Contains(op.Path, "images")) {
			syncs.Add(1)
		}
		return nil
	})))
	l, _ := openLog(t, s, group)
	defer closeAll(t, l, s)
	content := make([]byte, 2<<20)
	if err := commitImage(l.Images().Create, 5, content); err != nil || syncs.Swap(0) == 0 {
		t.Errorf("an image is not synced before its end: %v", err)
	}
	if _, err := s.(logstore.Archive).AddToArchive(group, "copy", writeBytes(content)); err != nil || syncs.Load() == 0 {
		t.Errorf("a saved copy is not synced before its end: %v", err)
	}
}
