package discovery

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/internal/net/rendezvous/local"
	"github.com/mosaik-go/mosaik/internal/testutil/ostest"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// These tests run in real time, because they depend on the modification times of real files.

func registryDir(t *testing.T) string {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "mosaik")
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	return dir
}

func TestNodesFindEachOtherThroughTheRegistry(t *testing.T) {
	t.Parallel()
	w := newSimNetwork(t)
	o := nodeOptions{registry: true, RegistryDir: registryDir(t)}
	a, b, c := w.start(o), w.start(o), w.start(o)
	waitConverged(t, time.Minute, a, b, c)
	s := b.Status()
	if len(s.Registry.Dirs) != 1 || s.Registry.Dirs[0] != o.RegistryDir || s.Registry.Err != nil {
		t.Errorf("status %+v", s.Registry)
	}
	files := func() int {
		reg, err := local.Open(o.RegistryDir, w.network, PeerID{})
		if err != nil {
			t.Fatal(err)
		}
		found, err := reg.List()
		if err != nil {
			t.Fatal(err)
		}
		return len(found)
	}
	if n := files(); n != 3 {
		t.Errorf("%d files, want 3", n)
	}
	b.stop()
	if n := files(); n != 2 {
		t.Errorf("%d files after a node closed, want 2", n)
	}
	c.kill()
	if n := files(); n != 2 {
		t.Errorf("%d files after a node was killed without cleanup, want 2", n)
	}
	// A node that changes its address is found at the new address.
	w.fabric.Readdress(a.self)
	eventually(t, time.Minute, "the new address is in the registry", func() bool {
		d := w.start(o)
		defer d.stop()
		deadline := time.Now().Add(2 * time.Second)
		for time.Now().Before(deadline) {
			if d.sees(a) {
				return true
			}
			time.Sleep(10 * time.Millisecond)
		}
		return false
	})
}

// An unusable registry directory is reported, and the node works without it.
func TestUnusableRegistryIsReported(t *testing.T) {
	ostest.NeedModes(t)
	t.Parallel()
	w := newSimNetwork(t)
	dir := registryDir(t)
	if err := os.Chmod(dir, 0o777); err != nil {
		t.Fatal(err)
	}
	a := w.node()
	b := w.start(nodeOptions{registry: true, bootstrap: []*testNode{a}, RegistryDir: dir})
	waitConverged(t, time.Minute, a, b)
	s := b.Status()
	if s.Registry.Err == nil || !containsAll(s.String(), "same-host registry not used", "open to other users") {
		t.Errorf("status %v", s)
	}
	if !b.log.has("same-host registry not used") {
		t.Error("the unusable registry was not logged")
	}
}

// When a user logs out, the runtime directory is removed and cannot be recreated, so the node uses the other directory.
// Each transition is logged once, and the status lists the directories in use.
func TestRegistryAfterLogout(t *testing.T) {
	tier.Need(t, tier.CI, "it waits for many seconds")
	run, temp := t.TempDir(), t.TempDir()
	session := filepath.Join(run, "1000")
	t.Setenv(local.Env, "")
	t.Setenv("XDG_RUNTIME_DIR", session)
	t.Setenv("TMPDIR", temp)
	node := newSimNetwork(t).start(nodeOptions{registry: true})
	usable := func(n int) func() bool {
		return func() bool { s := node.Status().Registry; return s.Err == nil && len(s.Dirs) == n }
	}
	eventually(t, time.Minute, "both directories are in use", usable(2))
	eventually(t, time.Minute, "the directory is replaced by a file", func() bool {
		os.Rename(session, filepath.Join(t.TempDir(), "gone"))
		return os.WriteFile(session, nil, 0o600) == nil
	})
	eventually(t, time.Minute, "one directory is in use", usable(1))
	time.Sleep(2 * registryPollAlone)
	if n := node.log.count("same-host registry"); n != 1 || node.log.has("level=WARN") {
		t.Errorf("%d lines about the registry after a logout, want one line below warning level:\n%s", n, node.log.warnings())
	}
	if err := os.Remove(session); err != nil {
		t.Fatal(err)
	}
	eventually(t, time.Minute, "both are in use again", usable(2))
}
