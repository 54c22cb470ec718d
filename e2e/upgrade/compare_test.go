//go:build unix

package upgrade

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/mosaik-go/mosaik/e2e/internal/build"
)

var buildCommand = sync.OnceValue(func() error { return build.Programs(filepath.Join(binDir, "mosaik"), nil, "./cmd/mosaik") })

// compareStates checks that "mosaik compare" finds no difference, and that it succeeds only if all members support it.
func (c *cluster) compareStates(supported bool) {
	c.t.Helper()
	if err := buildCommand(); err != nil {
		c.t.Fatal(err)
	}
	network := c.args[slices.Index(c.args, "-network")+1]
	c.await(func() error { // A killed worker remains a member for some seconds.
		cmd := exec.Command(filepath.Join(binDir, "mosaik"), "compare", network)
		cmd.Env = append(os.Environ(), "MOSAIK_REGISTRY="+filepath.Join(c.dir, "registry"))
		out, err := cmd.CombinedOutput()
		text := string(out)
		namesRelease := strings.Contains(text, "runs an earlier release") || strings.Contains(text, "runs a version")
		switch {
		case strings.Contains(text, "state diverged"), err == nil && !supported:
			c.t.Fatalf("with all members supporting comparison = %t, mosaik compare printed:\n%s", supported, text)
		case err != nil && (supported || !namesRelease):
			return fmt.Errorf("mosaik compare: %w\n%s", err, text)
		}
		return nil
	})
}
