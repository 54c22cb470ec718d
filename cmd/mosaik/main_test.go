package main

import (
	"fmt"
	"os"
	"testing"

	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/cli"
	"github.com/mosaik-go/mosaik/internal/testutil/isolate"
	"github.com/mosaik-go/mosaik/internal/testutil/leak"
	"github.com/mosaik-go/mosaik/internal/testutil/parallel"
	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// asProgramEnv makes the test binary act as mosaik. "mosaik lock" needs that, because it starts its program again.
const asProgramEnv = "TEST_AS_MOSAIK"

func TestMain(m *testing.M) {
	// If a test runs "mosaik lock" in its own process by mistake, the keeper must not run all tests again.
	if os.Getenv(asProgramEnv) != "" || os.Args[0] == "lock-keeper" {
		main()
		return
	}
	parallel.Tests(16) // Most tests wait for timers.
	tier.RelaxGC()
	cli.FailOnClosedPipe() // The first call of signal.Notify must not be in a synctest bubble.
	os.Exit(leak.Check(isolate.Run(m)))
}

// runAsProgram runs mosaik in a separate process. If that fails, the error contains its output.
func runAsProgram(t *testing.T, args ...string) error {
	cmd := proctest.Self(asProgramEnv + "=1")
	cmd.Args = append(cmd.Args, args...)
	if out, err := proctest.Run(t, cmd, proctest.MergeStderr()); err != nil {
		return fmt.Errorf("%w: %s", err, out)
	}
	return nil
}
