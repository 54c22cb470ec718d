//go:build linux

package faultrun

import (
	"os"
	"testing"

	"github.com/mosaik-go/mosaik/internal/testutil/leak"
	"github.com/mosaik-go/mosaik/internal/testutil/netlab"
	"github.com/mosaik-go/mosaik/internal/testutil/parallel"
)

// nodeEnv is the environment variable that makes the test binary run as a node. It holds a nodeSpec in JSON.
const nodeEnv = "MOSAIK_FAULTRUN_NODE"

func TestMain(m *testing.M) {
	if spec := os.Getenv(nodeEnv); spec != "" {
		os.Exit(nodeMain(spec))
	}
	parallel.Tests(4)
	os.Setenv("MOSAIK_OPEN", "on") // the hosts are in private namespaces
	os.Exit(netlab.Main(func() int { return leak.Check(m.Run()) }))
}
