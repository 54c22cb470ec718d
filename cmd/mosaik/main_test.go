package main

import (
	"os"
	"testing"

	"github.com/mosaik-go/mosaik/internal/testutil/isolate"
	"github.com/mosaik-go/mosaik/internal/testutil/leak"
	"github.com/mosaik-go/mosaik/internal/testutil/parallel"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

func TestMain(m *testing.M) {
	parallel.Tests(16) // Most tests wait for timers.
	tier.RelaxGC()
	os.Exit(leak.Check(isolate.Run(m)))
}
