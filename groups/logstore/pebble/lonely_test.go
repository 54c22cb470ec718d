package pebble_test

import (
	"os"
	"testing"

	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
)

// lonely marks a process that runs one test by itself, and may leave goroutines behind.
const lonely = "MOSAIK_TEST_LONELY"

var otherGroup = id.Of("an idle group")

func isLonely() bool { return os.Getenv(lonely) != "" }

// runLonely runs the test in a process of its own: after some failures the database stands still, and cannot be closed.
func runLonely(t *testing.T) {
	t.Helper()
	cmd := proctest.Self(lonely + "=1")
	cmd.Args = append(cmd.Args, "-test.run=^"+t.Name()+"$", "-test.v")
	t.Log(proctest.MustRun(t, cmd))
}
