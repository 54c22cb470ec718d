//go:build linux

package upgrade

import (
	"fmt"
	"maps"
	"path/filepath"
	"strings"
	"testing"
)

// TestOldHostsReturn kills two of three servers, recovers the third, and completes jobs on it. When the two return with their
// stores, the recovered history wins.
func TestOldHostsReturn(t *testing.T) {
	for _, tc := range []struct{ survivor, oldHosts release }{
		{currentRelease, currentRelease}, {previousRelease, currentRelease}, {currentRelease, previousRelease},
	} {
		t.Run(fmt.Sprintf("survivor %s, old hosts %s", tc.survivor, tc.oldHosts), func(t *testing.T) {
			needPrograms(t, tc.survivor, tc.oldHosts)
			c := newCluster(t, tc.survivor)
			survivor, oldHosts := c.servers[0], c.servers[1:]
			survivor.retry("push before")
			for _, n := range oldHosts {
				n.Kill()
			}
			survivor.retry("recover")
			survivor.retry("push after")
			recovered := survivor.status().History
			ask[any](survivor, "work")
			c.await(func() error {
				if st := survivor.status(); st.Len != 0 {
					return fmt.Errorf("the jobs are not completed: %+v", st)
				}
				return nil
			})

			for _, n := range oldHosts {
				n.start(tc.oldHosts)
			}
			c.awaitHealthy()
			survivor.retry("push merged")
			c.awaitLine(c.journal(), "finish merged")
			if merged := survivor.status().History; merged != recovered {
				t.Errorf("the recovered history is %s, and the merged history is %s", recovered, merged)
			}
			if journal := c.read(c.journal()); strings.Count(journal, "start") != 3 {
				t.Errorf("three jobs must run once each:\n%s", journal)
			}
		})
	}
}

// TestOldHostsReturnWithRemovals is like TestOldHostsReturn, but the old hosts have popped an entry and overwritten another that
// the survivor pops and overwrites too. The merge drops both writes. The old hosts save a copy, which the previous release keeps.
func TestOldHostsReturnWithRemovals(t *testing.T) {
	for _, tc := range []struct{ survivor, oldHosts release }{
		{currentRelease, currentRelease}, {previousRelease, currentRelease}, {currentRelease, previousRelease},
	} {
		t.Run(fmt.Sprintf("survivor %s, old hosts %s", tc.survivor, tc.oldHosts), func(t *testing.T) {
			needPrograms(t, previousRelease)
			c := newCluster(t, tc.oldHosts)
			survivor, oldHosts := c.servers[0], c.servers[1:]
			run := func(n *node, commands ...string) {
				for _, command := range commands {
					n.retry(command)
				}
			}
			run(survivor, "push first", "put shared=before")
			survivor.stop()
			run(oldHosts[0], "values", "pop", "put shared=old") // the read waits for a leader, so that the pop is not repeated
			for _, n := range oldHosts {
				n.Kill()
			}
			survivor.start(tc.survivor)
			run(survivor, "recover", "values", "pop", "push new", "put shared=new")
			recovered := survivor.status().History

			for _, n := range oldHosts {
				n.start(tc.oldHosts)
			}
			c.awaitHealthy()
			if merged := survivor.status().History; merged != recovered {
				t.Errorf("the recovered history is %s, and the merged history is %s", recovered, merged)
			}
			run(oldHosts[0], "put merged=yes")
			want := map[string]string{"new": "new", "shared": "new", "merged": "yes"}
			expectValues := func() {
				t.Helper()
				for _, n := range c.servers {
					if got := ask[map[string]string](n, "values"); !maps.Equal(got, want) {
						t.Errorf("%s has %v, want %v", n.name, got, want)
					}
				}
			}
			expectValues()
			if tc.survivor != tc.oldHosts {
				return
			}

			savedCopies := func() []string {
				paths, _ := filepath.Glob(filepath.Join(c.dir, "server*", "dropped", "*", "*.backup")) // the pattern is valid
				return paths
			}
			saved := len(savedCopies())
			if saved == 0 {
				t.Fatal("no store has a saved copy")
			}
			for _, n := range c.servers {
				n.stop()
			}
			for _, n := range c.servers {
				n.start(previousRelease)
			}
			c.awaitHealthy()
			expectValues()
			if left := savedCopies(); len(left) != saved {
				t.Errorf("%s has kept %q of %d copies", previousRelease, left, saved)
			}
		})
	}
}
