//go:build unix

package upgrade

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
)

// TestRollbackAfterFormatChange kills all members right after the write that changes the format.
func TestRollbackAfterFormatChange(t *testing.T) {
	for _, tc := range []struct {
		refuses, reads release
		write          string
		keys           []string
	}{
		{oldRelease, "v0.4", "Enqueue b", []string{"a", "b"}},
		{"v0.4", "v0.5", "push-numbered b", []string{"a", "b"}},
		{"v0.5", format6Release, "SetPaused", []string{"a"}},
		{format6Release, "v0.8", "step b", []string{"b", "a"}},
	} {
		t.Run(string(tc.refuses)+"/snapshot", func(t *testing.T) {
			needPrograms(t, tc.refuses, tc.reads, currentRelease)
			c := &cluster{t: t, dir: t.TempDir()}
			c.args = []string{"-expect=1", "-network", fmt.Sprintf("rollback %x", rand.Uint64()), "-journal", c.journal()}
			n := c.start(tc.refuses, "server", true)
			for _, r := range []release{currentRelease, tc.refuses, currentRelease} { // an upgrade alone changes no format
				n.retry("push a")
				n.restart(r)
			}
			n.retry(tc.write)
			n.stop()
			n.start(tc.refuses)
			t.Log(c.awaitLine(n.logFile, "damaged"))
			n.restart(tc.reads)
			expectKeys(t, n, tc.keys)
		})
		t.Run(string(tc.refuses)+"/guard", func(t *testing.T) {
			needPrograms(t, tc.refuses)
			c := newCluster(t, currentRelease)
			c.servers[0].retry("push a")
			var unblock []func()
			for _, n := range c.servers {
				unblock = append(unblock, n.blockSnapshots())
			}
			c.servers[0].retry(tc.write)
			for _, n := range c.servers {
				expectKeys(t, n, tc.keys)
			}
			for _, n := range c.servers {
				n.Kill()
			}
			for i, n := range c.servers {
				unblock[i]()
				n.start(tc.refuses)
				t.Log(c.awaitLine(n.logFile, "in collection format"))
				if n.Wait() == nil {
					t.Errorf("%s has opened the store of %s", tc.refuses, n.name)
				}
			}
			for _, n := range c.servers {
				n.start(currentRelease)
			}
			c.awaitHealthy()
			expectKeys(t, c.servers[1], tc.keys)
		})
	}
}

// restart kills the process and starts a release on its store.
func (n *node) restart(r release) {
	n.Kill()
	n.start(r)
}

// blockSnapshots replaces the directory of the node's snapshots, of which there must be none, with a file.
func (n *node) blockSnapshots() (unblock func()) {
	check := func(err error) {
		if err != nil {
			n.c.t.Fatal(err)
		}
	}
	dir := filepath.Join(n.c.dir, n.name, "images")
	check(os.RemoveAll(dir))
	check(os.WriteFile(dir, nil, 0o600))
	return func() {
		check(os.Remove(dir))
		check(os.Mkdir(dir, 0o700))
	}
}
