package simnet_test

import (
	"os"
	"testing"

	"github.com/mosaik-go/mosaik/internal/net/transport/simnet"
	"github.com/mosaik-go/mosaik/internal/net/transport/transporttest"
	"github.com/mosaik-go/mosaik/internal/testutil/leak"
	"github.com/mosaik-go/mosaik/internal/testutil/parallel"
)

func TestMain(m *testing.M) {
	parallel.Tests(16) // The conformance tests mostly wait.
	os.Exit(leak.Check(m.Run()))
}

// The suite runs in real time on a single fabric, so that interference between its tests would show.
func TestConformance(t *testing.T) {
	t.Parallel()
	transporttest.Run(t, simnet.New(simnet.Options{Seed: 1}).NewHost)
}
