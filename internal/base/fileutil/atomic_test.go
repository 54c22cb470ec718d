package fileutil

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"testing"

	"github.com/mosaik-go/mosaik/internal/testutil/filecalls"
)

// checkOnlyFile checks that path has the given content and is the only file in its directory.
func checkOnlyFile(t *testing.T, path, want string) {
	t.Helper()
	if got, err := os.ReadFile(path); err != nil || string(got) != want {
		t.Errorf("content = %q, %v; want %q", got, err, want)
	}
	if entries, err := os.ReadDir(filepath.Dir(path)); err != nil || len(entries) != 1 {
		t.Errorf("directory = %v, %v; want one file", entries, err)
	}
}

func TestAtomicFileIsDurable(t *testing.T) {
	t.Parallel()
	intercept := filecalls.New(t)
	for _, noReplace := range []bool{false, true} {
		dir := t.TempDir()
		a := AtomicFile{Path: filepath.Join(dir, "f"), TempPattern: ".f-*", NoReplace: noReplace}
		if err := intercept.Durably(dir, func() error { return a.WriteBytes([]byte("new")) }); err != nil {
			t.Errorf("NoReplace %v: %v", noReplace, err)
		}
	}
}

func TestAtomicFileReplaces(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "f")
	for _, a := range []AtomicFile{
		{Path: path, TempPattern: ".f-*"},
		{Path: path, TempPattern: ".f-*", NoSync: true},
		{Path: path, TempPath: path + ".new"},
	} {
		write(t, path, "old")
		if a.TempPath != "" {
			write(t, a.TempPath, "left by a crash")
		}
		if err := a.WriteBytes([]byte("new")); err != nil {
			t.Fatal(err)
		}
		checkOnlyFile(t, path, "new")
		if info, err := os.Stat(path); err != nil || runtime.GOOS != "windows" && info.Mode().Perm() != 0o600 {
			t.Errorf("Stat = %v, %v; want mode 0600", info, err)
		}
	}
}

func TestAtomicFileKeepsContentOnFailure(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "f")
	write(t, path, "old")
	failure := errors.New("failure")
	if err := (AtomicFile{Path: path}).Write(func(io.Writer) error { return failure }); !errors.Is(err, failure) {
		t.Errorf("failed write: got %v", err)
	}
	invalid := AtomicFile{Path: path, Validate: func(temp string) error {
		if got, _ := os.ReadFile(temp); string(got) != "new" {
			t.Errorf("Validate read %q, want the new content", got)
		}
		return failure
	}}
	if err := invalid.WriteBytes([]byte("new")); !errors.Is(err, failure) {
		t.Errorf("failed validation: got %v", err)
	}
	checkOnlyFile(t, path, "old")
}

func TestAtomicFileNoReplace(t *testing.T) {
	t.Parallel()
	a := AtomicFile{Path: filepath.Join(t.TempDir(), "f"), NoReplace: true}
	if err := a.WriteBytes([]byte("first")); err != nil {
		t.Fatal(err)
	}
	if err := a.WriteBytes([]byte("second")); !errors.Is(err, fs.ErrExist) {
		t.Errorf("second write: got %v, want ErrExist", err)
	}
	checkOnlyFile(t, a.Path, "first")
}

func TestAtomicFileExclusiveKeepsOtherTempFile(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "f")
	a := AtomicFile{Path: path, TempPath: path + ".part", Exclusive: true}
	write(t, a.TempPath, "other writer")
	if err := a.WriteBytes(nil); !errors.Is(err, fs.ErrExist) {
		t.Errorf("got %v, want ErrExist", err)
	}
	checkOnlyFile(t, a.TempPath, "other writer")
}
