package restoretest

import (
	"flag"
	"fmt"
	"os"
	"testing"

	"github.com/mosaik-go/mosaik/internal/testutil/leak"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

var firstSeed = flag.Uint64("seed", 1, "the first seed")

func TestMain(m *testing.M) {
	tier.RelaxGC()
	os.Exit(leak.Check(m.Run()))
}

func TestWholeOrReported(t *testing.T) {
	tier.Need(t, tier.CI, "it runs several nodes on disk")
	for _, part := range []struct {
		name  string
		seeds uint64
		run   func(*testing.T, uint64)
	}{
		{"backup", tier.Pick[uint64](0, 1, 3), interruptBackups}, // needs Linux 5.5
		{"store", tier.Pick[uint64](1, 1, 3), interruptStoreRestore},
		{"online", tier.Pick[uint64](1, 1, 10), interruptOnlineRestore},
		{"start", tier.Pick[uint64](2, 6, 100), startRestoredHosts},
	} {
		for i := range part.seeds {
			t.Run(fmt.Sprintf("%s/%d", part.name, *firstSeed+i), func(t *testing.T) { part.run(t, *firstSeed+i) })
		}
	}
}

func must[T any](v T, err error) func(*testing.T) T {
	return func(t *testing.T) T {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return v
	}
}
