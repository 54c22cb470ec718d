//go:build unix

package discovery

import (
	"crypto/ed25519"
	"log/slog"
	"os"
	"runtime"
	"strconv"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mosaik-go/mosaik/internal/net/agent"
	"github.com/mosaik-go/mosaik/internal/net/transport"
	"github.com/mosaik-go/mosaik/internal/testutil/tier"
)

// Nodes that start together with one seed address converge within five seconds. The test runs 100 nodes, or the number
// in MOSAIK_NODES. bench/README.md has the figures that it logs for 1,000 nodes.
func TestManyNodesConvergeFromOneSeed(t *testing.T) {
	tier.Need(t, tier.CI, "it takes seconds of CPU time")
	t.Parallel()
	n := 100
	if text := os.Getenv("MOSAIK_NODES"); text != "" {
		var err error
		if n, err = strconv.Atoi(text); err != nil || n < 2 {
			t.Fatalf("MOSAIK_NODES is %q", text)
		}
	}
	synctest.Test(t, func(t *testing.T) {
		w := newSimNetwork(t)
		sent := new(atomic.Int64)
		before := usage()
		startedAt := time.Now()
		nodes := make([]*Discovery, n)
		hosts := make([]transport.Host, n)
		for i := range nodes {
			key := numberedKey(i)
			hosts[i] = &countingHost{Host: w.numberedHost(key, i), sent: sent}
			env := agent.Env{Host: hosts[i], Key: key, Network: w.network, Logger: slog.New(slog.DiscardHandler)}
			if i > 0 {
				env.Peers = []string{"/memory/1000000"}
			}
			d, err := start(env, Config{})
			if err != nil {
				t.Fatal(err)
			}
			nodes[i] = d
		}
		defer func() {
			for i, d := range nodes {
				nodeAgent{d}.Kill()
				hosts[i].Kill()
			}
		}()
		all := func() bool {
			for _, d := range nodes {
				if d.Catalog().Len() < n-1 {
					return false
				}
			}
			return true
		}
		for !all() {
			if time.Since(startedAt) > time.Minute {
				fewest := n
				for _, d := range nodes {
					fewest = min(fewest, d.Catalog().Len())
				}
				t.Fatalf("after %v a node sees %d of %d peers", time.Since(startedAt), fewest, n-1)
			}
			time.Sleep(10 * time.Millisecond)
		}
		took := time.Since(startedAt)
		joined := usage().sub(before)
		t.Logf("%d nodes: converged after %v; per node: %d KB sent, %v of CPU time, %d KB of memory, %d connections",
			n, took, sent.Load()/int64(n)/1000, (joined.cpu / time.Duration(n)).Round(time.Millisecond/10), joined.heap/int64(n)/1000, connections(hosts)/n)
		if took > 5*time.Second {
			t.Errorf("converged after %v, want at most 5s", took)
		}
		if n < 400 {
			return
		}
		time.Sleep(20 * time.Second) // let the startup traffic subside
		before, first := usage(), sent.Load()
		const quiet = 50 * time.Second
		time.Sleep(quiet)
		idle := usage().sub(before)
		t.Logf("idle, per node: %.1f KB/s sent, %.2f %% CPU, %d connections",
			float64(sent.Load()-first)/float64(n)/quiet.Seconds()/1000, 100*idle.cpu.Seconds()/float64(n)/quiet.Seconds(), connections(hosts)/n)
	})
}

// numberedHost opens a host at the i-th fixed address.
func (sn *simNetwork) numberedHost(key ed25519.PrivateKey, i int) transport.Host {
	h, err := sn.fabric.NewHost(transport.Config{Network: sn.network, Key: key, Listen: []string{"/memory/" + strconv.Itoa(1_000_000+i)}})
	if err != nil {
		sn.t.Fatal(err)
	}
	return h
}

func connections(hosts []transport.Host) (n int) {
	for _, h := range hosts {
		n += len(h.Peers())
	}
	return n
}

// resourceUsage is the CPU time and memory used by this process.
type resourceUsage struct {
	cpu  time.Duration
	heap int64
}

func usage() resourceUsage {
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		return resourceUsage{}
	}
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return resourceUsage{time.Duration(u.Utime.Nano() + u.Stime.Nano()), int64(m.HeapAlloc + m.StackInuse)}
}

func (u resourceUsage) sub(o resourceUsage) resourceUsage {
	return resourceUsage{u.cpu - o.cpu, u.heap - o.heap}
}
