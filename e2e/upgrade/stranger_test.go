//go:build linux

package upgrade

import (
	"fmt"
	"path/filepath"
	"slices"
	"testing"
)

// TestLoneNodeArrives lets a node on disk run alone with more commands than the service, and then connects it. Both
// ask for automatic merges. The service wins, and the merge keeps all entries.
func TestLoneNodeArrives(t *testing.T) {
	for _, tc := range []struct{ service, lone release }{
		{currentRelease, currentRelease}, {previousRelease, currentRelease}, {currentRelease, previousRelease},
	} {
		t.Run(fmt.Sprintf("service %s, lone node %s", tc.service, tc.lone), func(t *testing.T) {
			needPrograms(t, previousRelease)
			c := newCluster(t, tc.service, "-merge")
			want := []string{"order"}
			c.servers[0].retry("push order")
			ofService := c.servers[0].status().History

			apart := &cluster{t: t, dir: t.TempDir(), args: c.args}
			lone := apart.start(tc.lone, "lone", true, "-expect", "1")
			for i := range 20 {
				want = append(want, fmt.Sprint("test", i))
				lone.retry("push " + want[i+1])
			}
			lone.stop()
			lone.c = c
			lone.start(tc.lone)
			c.awaitHealthy(lone)

			if merged := lone.status().History; merged != ofService {
				t.Errorf("the service had the history %s, and the merged history is %s", ofService, merged)
			}
			slices.Sort(want)
			for _, n := range append(c.servers, lone) {
				if got := ask[[]string](n, "keys"); !slices.Equal(slices.Sorted(slices.Values(got)), want) {
					t.Errorf("%s has %v, want %v", n.name, got, want)
				}
			}
			c.await(func() error {
				for _, dir := range []string{c.dir, apart.dir} {
					copies, _ := filepath.Glob(filepath.Join(dir, "*", "dropped", "*", "*")) // the pattern is valid
					if len(copies) > 0 {
						return fmt.Errorf("the merge has dropped nothing, but has left %q", copies)
					}
				}
				return nil
			})
		})
	}
}
