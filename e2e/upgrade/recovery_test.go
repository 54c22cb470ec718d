//go:build unix

package upgrade

import (
	"fmt"
	"strings"
	"testing"
)

// TestOldHostsReturn kills two of three servers, recovers the third, and completes jobs on it. When the two return with their
// stores, the recovered history wins. If either leader runs v0.11, the other history wins, and the merge still completes.
func TestOldHostsReturn(t *testing.T) {
	for _, tc := range []struct{ survivor, oldHosts release }{
		{currentRelease, currentRelease}, {latestRelease, currentRelease}, {currentRelease, latestRelease},
		{oldMergeRelease, currentRelease}, {currentRelease, oldMergeRelease},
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
			prevails := tc.survivor != oldMergeRelease && tc.oldHosts != oldMergeRelease
			if merged := survivor.status().History; (merged == recovered) != prevails {
				t.Errorf("the recovered history is %s, and the merged history is %s", recovered, merged)
			}
			if journal := c.read(c.journal()); prevails && strings.Count(journal, "start") != 3 {
				t.Errorf("three jobs must run once each:\n%s", journal)
			}
		})
	}
}
