package spantest_test

import (
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik/internal/testutil/isolate"
	"github.com/mosaik-go/mosaik/internal/testutil/leak"
	"github.com/mosaik-go/mosaik/testnet"
)

func TestMain(m *testing.M) { os.Exit(leak.Check(isolate.Run(m))) }

// simulated runs a test in virtual time, on a network that has no nodes yet. The test fails if it takes more than ten
// virtual minutes.
func simulated(t *testing.T, test func(*testing.T, *testnet.Sim)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		timeout := time.AfterFunc(10*time.Minute, func() { panic(t.Name() + " timed out") })
		defer timeout.Stop()
		test(t, testnet.Simulated(t, 0))
	})
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
