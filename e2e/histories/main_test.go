package histories

import (
	"os"
	"testing"

	"github.com/mosaik-go/mosaik/internal/testutil/isolate"
	"github.com/mosaik-go/mosaik/internal/testutil/leak"
	"github.com/mosaik-go/mosaik/internal/testutil/netlab"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

func TestMain(m *testing.M) {
	tier.RelaxGC()
	os.Exit(netlab.Main(func() int { return leak.Check(isolate.Run(m)) }))
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}
