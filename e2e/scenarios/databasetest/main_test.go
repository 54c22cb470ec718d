package databasetest

import (
	"os"
	"testing"

	"github.com/mosaik-go/mosaik/internal/testutil/leak"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

func TestMain(m *testing.M) {
	tier.RelaxGC()
	os.Exit(leak.Check(m.Run()))
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}
