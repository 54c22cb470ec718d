//go:build linux

package failover

import (
	"fmt"
	"os"
	"testing"

	"github.com/mosaik-go/mosaik/internal/testutil/leak"
	"github.com/mosaik-go/mosaik/internal/testutil/netlab"
)

// driverEnv is the environment variable that makes the test binary run as the Go driver. It holds the nodes' addresses.
const driverEnv = "MOSAIK_FAILOVER_DRIVER"

func TestMain(m *testing.M) {
	if peers := os.Getenv(driverEnv); peers != "" {
		if err := runGoDriver(peers); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		os.Exit(0)
	}
	os.Setenv("MOSAIK_OPEN", "on") // the hosts are in private namespaces
	os.Exit(netlab.Main(func() int { return leak.Check(m.Run()) }))
}
