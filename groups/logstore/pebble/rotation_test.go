package pebble_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
	"github.com/mosaik-go/mosaik/internal/testutil/vtime"
)

// A group on disk changes its key twice by rolling restarts. A second change without CreatedWith creates no empty group
// beside the stored one, also after another restart, and the data is there once the option is added.
func TestRotateKeyOnDisk(t *testing.T) {
	tier.Need(t, tier.CI, "it restarts many nodes on disk")
	t.Parallel()
	vtime.Run(t, func(t *testing.T) {
		cl := newCluster(t, 3, groups.WithName("journal"))
		cl.waitOnline(0, 1, 2)
		cl.waitVoters(0, 3)
		var lines []string
		roll := func(key groups.Key) {
			t.Helper()
			cl.key = key
			for i := range 3 {
				cl.net.Close(i)
				lines = append(lines, fmt.Sprint(len(lines)))
				cl.write((i+1)%3, lines[len(lines)-1])
				cl.restart(i)
				cl.waitOnline(i)
			}
			cl.checkLines(lines, 0, 1, 2)
		}
		a, b, c := cl.key, groups.RandomKey(), groups.RandomKey()
		roll(a.Changing(b))
		roll(a.Changed(b))

		for i := range 3 {
			cl.net.Close(i)
		}
		cl.key = b.Changing(c)
		for range 2 {
			cl.restart(0)
			cl.restart(1)
			cl.net.WaitFor("the reason", func() bool {
				return strings.Contains(cl.groups[0].Status().Reason, "the store has journal")
			})
			cl.net.Close(0)
			cl.net.Close(1)
		}

		cl.opts = append(slices.Clip(cl.opts), groups.CreatedWith(a))
		for i := range 3 {
			cl.restart(i)
		}
		cl.waitOnline(0, 1, 2)
		roll(c)

		cl.net.Close(2)
		cl.key = b
		cl.restart(2)
		cl.net.WaitFor("the rejection", func() bool { return strings.Contains(cl.groups[2].Status().Reason, "a secret in common") })
	})
}
