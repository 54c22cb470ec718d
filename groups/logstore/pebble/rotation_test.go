package pebble_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// A group on disk changes its key twice by rolling restarts. A second change without CreatedWith creates no empty group
// beside the stored one, also after another restart, and the data is there once the option is added.
func TestRotateKeyOnDisk(t *testing.T) {
	tier.Need(t, tier.CI, "it restarts many nodes in real time")
	t.Parallel()
	tm := newTeam(t, 3, groups.WithName("journal"))
	tm.online(0, 1, 2)
	tm.voters(0, 3)
	var lines []string
	roll := func(key groups.Key) {
		t.Helper()
		tm.key = key
		for i := range 3 {
			tm.net.Close(i)
			lines = append(lines, fmt.Sprint(len(lines)))
			tm.write((i+1)%3, lines[len(lines)-1])
			tm.restart(i)
			tm.online(i)
		}
		tm.reads(lines, 0, 1, 2)
	}
	a, b, c := tm.key, groups.RandomKey(), groups.RandomKey()
	roll(a.Changing(b))
	roll(a.Changed(b))

	for i := range 3 {
		tm.net.Close(i)
	}
	tm.key = b.Changing(c)
	for range 2 {
		tm.restart(0)
		tm.restart(1)
		tm.net.WaitFor("the reason", func() bool {
			return strings.Contains(tm.groups[0].Status().Reason, "the secret is being changed, but the store has journal")
		})
		tm.net.Close(0)
		tm.net.Close(1)
	}

	tm.opts = append(slices.Clip(tm.opts), groups.CreatedWith(a))
	for i := range 3 {
		tm.restart(i)
	}
	tm.online(0, 1, 2)
	roll(c)

	tm.net.Close(2)
	tm.key = b
	tm.restart(2)
	tm.net.WaitFor("the refusal", func() bool { return strings.Contains(tm.groups[2].Status().Reason, "a secret in common") })
}
