//go:build linux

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

var buildCommand = sync.OnceValue(func() error { return buildProgram(filepath.Join(build.Root(), "cmd", "mosaik"), "mosaik") })

// compareStates checks that "mosaik compare" finds no difference.
func (c *cluster) compareStates() {
	c.t.Helper()
	if err := buildCommand(); err != nil {
		c.t.Fatal(err)
	}
	network := c.args[slices.Index(c.args, "-network")+1]
	c.await(func() error { // A killed worker remains a member for some seconds.
		cmd := exec.Command(filepath.Join(binDir, "mosaik"), "compare", network)
		cmd.Env = append(os.Environ(), "MOSAIK_REGISTRY="+filepath.Join(c.dir, "registry"))
		out, err := cmd.CombinedOutput()
		if strings.Contains(string(out), "state diverged") {
			c.t.Fatalf("mosaik compare printed:\n%s", out)
		}
		if err != nil {
			return fmt.Errorf("mosaik compare: %w\n%s", err, out)
		}
		return nil
	})
}
