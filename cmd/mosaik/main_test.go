package main

import (
	"os"
	"testing"

	"github.com/mosaik-go/mosaik/internal/testutil/isolate"
	"github.com/mosaik-go/mosaik/internal/testutil/leak"
	"github.com/mosaik-go/mosaik/internal/testutil/parallel"
)

func TestMain(m *testing.M) {
	parallel.Tests(16) // Most tests wait for timers.
	os.Exit(leak.Check(isolate.Run(m)))
}
