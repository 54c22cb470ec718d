package stored

import (
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// TestSnapshotBytes checks that old commands still result in the snapshots that their release has written. A node that lacks a
// snapshot rebuilds it from the log, and compares its hash with the root in the log.
func TestSnapshotBytes(t *testing.T) {
	tier.Need(t, tier.CI, "it unpacks and replays large stores")
	t.Parallel()
	for archive, openers := range archives {
		// A group has up to two snapshots, whose random names do not show which is the later one.
		for order, direction := range map[string]int{"ascending": 1, "descending": -1} {
			t.Run(archive+"/"+order, func(t *testing.T) {
				withCluster(t, archive, func(c *cluster) {
					equal("a snapshot was removed", removeRedundantSnapshots(c, direction) > 0, true)
					c.start().compare("replay", openers, readTexts(archive), nil)
				})
			})
		}
	}
}

// removeRedundantSnapshots removes each snapshot without which the store still has the whole group, and returns their number. It
// tries them in the order of their names, which a direction of -1 reverses.
func removeRedundantSnapshots(c *cluster, direction int) (removed int) {
	store, aside := c.openStore(0), filepath.Join(c.dir, "removed")
	defer store.Close()
	for _, group := range must(store.(logstore.Lister).Groups()) {
		files := must(filepath.Glob(filepath.Join(c.nodeDir(0), "store", "images", group.String(), "*")))
		slices.SortFunc(files, func(a, b string) int { return direction * strings.Compare(a, b) })
		for _, file := range files {
			check(os.Rename(file, aside))
			if _, err := groups.BackupStore(c.t.Context(), store, group, io.Discard); err != nil {
				check(os.Rename(aside, file))
			} else {
				removed++
			}
		}
	}
	return removed
}
