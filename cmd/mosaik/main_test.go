package main

import (
	"os"
	"testing"

	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/cli"
	"github.com/mosaik-go/mosaik/internal/testutil/isolate"
	"github.com/mosaik-go/mosaik/internal/testutil/leak"
	"github.com/mosaik-go/mosaik/internal/testutil/parallel"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

func TestMain(m *testing.M) {
	parallel.Tests(16) // Most tests wait for timers.
	tier.RelaxGC()
	cli.FailOnClosedPipe() // The first call of signal.Notify must not be in a synctest bubble.
	os.Exit(leak.Check(isolate.Run(m)))
}
