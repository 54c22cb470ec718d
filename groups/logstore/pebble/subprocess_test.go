package pebble_test

import (
	"os"
	"testing"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
)

// subprocessEnv marks a process that runs a single test and may leak goroutines.
const subprocessEnv = "MOSAIK_TEST_LONELY"

// scratchEnv names a directory that the parent removes after the subprocess has exited. A failed store keeps its files
// open, so on Windows the subprocess cannot remove them.
const scratchEnv = "MOSAIK_TEST_SCRATCH"

var otherGroup = id.Of("an idle group")

func inSubprocess() bool { return os.Getenv(subprocessEnv) != "" }

// runInSubprocess runs the current test in a separate process. After some failures, Pebble hangs and cannot be closed.
func runInSubprocess(t *testing.T) {
	t.Helper()
	cmd := proctest.Self(subprocessEnv+"=1", scratchEnv+"="+t.TempDir())
	cmd.Args = append(cmd.Args, "-test.run=^"+t.Name()+"$", "-test.v")
	t.Log(proctest.MustRun(t, cmd))
}
