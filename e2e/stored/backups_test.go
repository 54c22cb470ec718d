package stored

import (
	"bytes"
	"context"
	"os"
	"path/filepath"
	"testing"

	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/groups/backup"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// TestBackups restores each form of backup into the store of a new node.
func TestBackups(t *testing.T) {
	tier.Need(t, tier.CI, "it restores many groups on disk")
	t.Parallel()
	for _, test := range []struct {
		archive, path, text string
		openers             map[string]opener
		restore             func(ctx context.Context, store logstore.Store, path string)
	}{
		{"v0.2-backups", "state", "v0.2-backups", format2, restoreDirectory}, // without a manifest
		{"v0.2-backups", "log", "v0.2-backups", format2, restoreDirectory},   // with commands after the state
		{"v0.3-backups", "files", "v0.3", format3, restoreDirectory},
		{"v0.7-backups", "directory", "v0.7", format6, restoreDirectory},
		{"v0.7-backups", "incremental", "v0.7", format6, restoreDirectory},
		{"v0.7-backups", "stream", "v0.7", format6, restoreStream},
	} {
		t.Run(test.archive+"/"+test.path, func(t *testing.T) {
			withCluster(t, test.archive, func(c *cluster) {
				func() {
					store := c.openStore(0)
					defer store.Close()
					test.restore(c.t.Context(), store, filepath.Join(c.dir, test.path))
				}()
				want := readTexts(test.text)
				if test.text == "v0.3" { // These sections show leases, which a restore revokes.
					for _, name := range []string{"jobs", "jobs as a state", "lock", "lock as a state"} {
						delete(want, name)
					}
				}
				c.start().compare("restored", test.openers, want, nil)
				c.stop()
				c.start().compare("after a restart", test.openers, want, nil)
			})
		})
	}
}

func restoreDirectory(ctx context.Context, store logstore.Store, path string) {
	restoreAll(ctx, store, must(backup.Open(path)))
}

func restoreStream(ctx context.Context, store logstore.Store, path string) {
	restoreAll(ctx, store, must(backup.NewReader(bytes.NewReader(must(os.ReadFile(path))))))
}

func restoreAll(ctx context.Context, store logstore.Store, from *backup.Reader) {
	defer from.Close()
	must(groups.RestoreAll(ctx, store, from, groups.RestoreOptions{}))
}
