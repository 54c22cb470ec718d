package fileutil

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func write(t *testing.T, path, text string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

func asText(b []byte) (string, error) { return string(b), nil }

// A file that is being written changes the revision only when two successive reads agree.
func TestRevisionChangesAfterTwoEqualReads(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "revoked")
	now := time.Now()
	f := &Reloader[string]{Path: path, Parse: ParseSingle(asText)}
	step := func(text string, changes bool) {
		t.Helper()
		write(t, path, text)
		before := f.Revision(now)
		now = now.Add(ReloadInterval)
		if changed := f.Revision(now) != before; changed != changes {
			t.Errorf("%q: the revision changed: %v, want %v", text, changed, changes)
		}
	}
	step("one\ntwo\n", false)
	step("one\ntwo\n", false)
	step("on", false)
	step("one\ntwo\nthree\n", false)
	step("one\ntwo\nthree\n", true)
	step("one\ntwo\nthree\n", false)
}

// The files of a directory are parsed together, and an invalid file keeps its previous content.
func TestReloadDirectory(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	now := time.Now()
	f := &Reloader[string]{Path: dir, AllowDir: true, Parse: func(files []File) (string, error) {
		all := ""
		for _, p := range files {
			if p.Text == "bad" {
				return "", p.Wrap(errors.New("it is bad"))
			}
			all += p.Name + "=" + p.Text + " "
		}
		return all, nil
	}}
	want := func(content, reason string) {
		t.Helper()
		now = now.Add(ReloadInterval)
		got, err := f.Load(now)
		if got != content || reason == "" && err != nil || reason != "" && (err == nil || !strings.Contains(err.Error(), reason)) {
			t.Errorf("got %q, %v, want %q, %q", got, err, content, reason)
		}
	}
	want("", "")
	write(t, filepath.Join(dir, "b.json"), "2")
	write(t, filepath.Join(dir, "a.json"), "1")
	write(t, filepath.Join(dir, "notes.txt"), "x")
	write(t, filepath.Join(dir, ".a.json.swp.json"), "x")
	want("a.json=1 b.json=2 ", "")
	write(t, filepath.Join(dir, "b.json"), "bad")
	want("a.json=1 b.json=2 ", dir+": b.json: it is bad")
	alone := &Reloader[string]{Path: filepath.Join(dir, "b.json"), AllowDir: true, Parse: f.Parse}
	if _, err := alone.Load(now); err == nil || err.Error() != alone.Path+": it is bad" {
		t.Errorf("an invalid file: %v", err)
	}
	remove := func(name string) {
		t.Helper()
		if err := os.Remove(filepath.Join(dir, name)); err != nil {
			t.Fatal(err)
		}
	}
	write(t, filepath.Join(dir, "c.json"), "bad")
	write(t, filepath.Join(dir, "D.JSON"), "4")
	remove("a.json")
	want("D.JSON=4 b.json=2 ", "b.json: it is bad") // changes of other files apply
	remove("c.json")
	write(t, filepath.Join(dir, "b.json"), strings.Repeat("x", MaxReloadBytes+1))
	write(t, filepath.Join(dir, "D.JSON"), "5")
	want("D.JSON=5 b.json=2 ", "b.json: it has more than")
	write(t, filepath.Join(dir, "b.json"), strings.Repeat("x", MaxReloadBytes))
	want("D.JSON=5 b.json=2 ", "bytes together")
	remove("b.json")
	want("D.JSON=5 ", "")

	one := &Reloader[string]{Path: dir, Parse: ParseSingle(asText)}
	if _, err := one.Load(now); err == nil {
		t.Error("a directory was read as a file")
	}
	missing := &Reloader[string]{Path: filepath.Join(dir, "none"), AllowDir: true}
	if _, err := missing.Load(now); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("a missing directory: %v", err)
	}
}
