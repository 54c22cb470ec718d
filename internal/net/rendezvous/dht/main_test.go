package dht

import (
	"os"
	"testing"

	"github.com/mosaik-go/mosaik/internal/testutil/leak"
	"github.com/mosaik-go/mosaik/internal/testutil/parallel"
)

func TestMain(m *testing.M) {
	parallel.Tests(16) // the tests mostly wait
	os.Exit(leak.Check(m.Run()))
}
