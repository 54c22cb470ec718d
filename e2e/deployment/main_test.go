//go:build linux

package deployment

import (
	"fmt"
	"os"
	"testing"

	"github.com/mosaik-go/mosaik/internal/testutil/leak"
	"github.com/mosaik-go/mosaik/internal/testutil/netlab"
	"github.com/mosaik-go/mosaik/internal/testutil/parallel"
)

// serviceEnv is the environment variable that makes the test binary run as the service.
const serviceEnv = "MOSAIK_DEPLOYMENT_SERVICE"

func TestMain(m *testing.M) {
	if os.Getenv(serviceEnv) != "" {
		if err := serve(os.Args[1:]); err != nil {
			fmt.Fprintln(os.Stderr, "prices:", err)
			os.Exit(1)
		}
		os.Exit(0)
	}
	parallel.Tests(8)
	os.Setenv("MOSAIK_OPEN", "on") // the hosts are in private namespaces
	os.Exit(netlab.Main(func() int { return leak.Check(m.Run()) }))
}
