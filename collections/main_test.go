package collections_test

import (
	"os"
	"testing"

	"github.com/mosaik-go/mosaik/internal/testutil/leak"
	"github.com/mosaik-go/mosaik/internal/testutil/parallel"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

func TestMain(m *testing.M) {
	parallel.Tests(6)
	tier.RelaxGC()
	os.Exit(leak.Check(m.Run()))
}
