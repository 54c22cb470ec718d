package collections_test

import (
	"os"
	"testing"

	"github.com/mosaik-go/mosaik/internal/testutil/leak"
	"github.com/mosaik-go/mosaik/internal/testutil/parallel"
)

func TestMain(m *testing.M) {
	parallel.Tests(6)
	os.Exit(leak.Check(m.Run()))
}
