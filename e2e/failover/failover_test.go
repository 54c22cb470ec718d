//go:build linux

package failover

import (
	"context"
	"flag"
	"math/rand/v2"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/mosaik-go/mosaik/e2e/internal/build"
	"github.com/mosaik-go/mosaik/internal/testutil/netlab"
	"github.com/mosaik-go/mosaik/internal/testutil/proctest"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

var (
	runFor   = flag.Duration("failover.for", time.Minute, "duration of the faults in each run")
	maxPause = flag.Duration("failover.pause", 5*time.Second, "longest time that a call may take")
	runSeed  = flag.Uint64("failover.seed", 0, "seed for faults and requests (default random)")
	runFault = flag.String("failover.fault", "", "name prefix of the faults to inject")
)

func TestClientsUnderFaults(t *testing.T) {
	tier.Need(t, tier.Long, "it takes minutes and limits the duration of each call")
	if !netlab.Private() {
		tier.Unavailable(t, "network namespaces are not available")
	}
	command := filepath.Join(t.TempDir(), "mosaik")
	if err := build.Programs(command, nil, "./cmd/mosaik"); err != nil {
		t.Fatal(err)
	}
	clients := filepath.Join(build.Root(), "web", "clients")

	t.Run("http", func(t *testing.T) {
		c := startCluster(t, command)
		url := c.startProxy()
		python := exec.Command(tier.Tool(t, "python3"), "-B", "testdata/driver.py", url)
		python.Env = append(c.environment(), "PYTHONPATH="+clients)
		node := exec.Command(tier.Tool(t, "node"), "testdata/driver.mjs", filepath.Join(clients, "mosaik.mjs"), url)
		node.Env = c.environment()
		pools := startProcessPools(c, clients, url)
		run(t, c, map[string]*exec.Cmd{"python": python, "node": node})
		pools.finish()
	})
	t.Run("go", func(t *testing.T) {
		c := startCluster(t, command)
		driver := func() *exec.Cmd {
			return proctest.Self(append(c.environment(), driverEnv+"="+strings.Join(c.addresses(), ","))...)
		}
		run(t, c, map[string]*exec.Cmd{"go1": driver(), "go2": driver()})
	})
}

// run starts the drivers, injects faults under load, and checks the history.
func run(t *testing.T, c *cluster, drivers map[string]*exec.Cmd) {
	seed := *runSeed
	if seed == 0 {
		seed = rand.Uint64()
	}
	t.Logf("seed %d; logs are in %s (use -artifacts to keep them)", seed, t.ArtifactDir())
	w := startWorkload(c, drivers, seed)
	ctx, cancel := context.WithTimeout(t.Context(), *runFor)
	defer cancel()
	faults := c.injectFaults(ctx, rand.New(rand.NewPCG(seed, 0)))
	h := w.finish()
	h.completed = c.drainQueue("jobs")
	h.starts = w.jobStarts()
	t.Logf("faults: %v\n%s", faults, h.summary())
	for _, violation := range h.check(*maxPause) {
		t.Error(violation)
	}
}
