//go:build linux

package faultrun

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"
)

// faultInjector applies random faults to a cluster. It runs one loop of network faults concurrently with one or two
// loops of process faults.
type faultInjector struct {
	c        *cluster
	load     *workload
	faults   []*fault
	maxDelay time.Duration // maximum delay between two faults of a loop
	serial   bool          // run only one loop of process faults

	gate sync.RWMutex // held for writing while no other fault may run

	mu    sync.Mutex // guards all following fields
	count map[string]int
	errs  []error
}

// fault is a kind of fault. Its do function injects the fault and repairs it before returning.
type fault struct {
	name            string
	network         bool // a network fault, as opposed to a process fault
	needsHealthy    bool // starts only when the cluster is healthy
	exclusive       bool // implies needsHealthy, and no other fault runs concurrently
	needsNamespaces bool // skipped on hosts without namespaces
	do              func(fi *faultInjector, ctx context.Context, rng *rand.Rand) error
}

// run injects faults until ctx is canceled. It returns after all faults are repaired.
func (fi *faultInjector) run(ctx context.Context, seed uint64) {
	var wg sync.WaitGroup
	loop := func(stream uint64, network bool) {
		rng := rand.New(rand.NewPCG(seed, 1000+stream))
		var mine []*fault
		for _, f := range fi.faults {
			if f.network == network && (fi.c.net != nil || !network) {
				mine = append(mine, f)
			}
		}
		if len(mine) == 0 {
			return
		}
		wg.Go(func() {
			for fi.sleep(ctx, randDuration(rng, 0, fi.maxDelay)) {
				fi.inject(ctx, mine[rng.IntN(len(mine))], rng)
			}
		})
	}
	loop(0, true)
	loop(1, false)
	if fi.c.durable && !fi.serial {
		loop(2, false)
	}
	wg.Go(func() {
		for fi.sleep(ctx, time.Minute) {
			fi.gate.Lock()
			fi.awaitHealthy(ctx)
			fi.gate.Unlock()
		}
	})
	wg.Wait()
}

func (fi *faultInjector) inject(ctx context.Context, f *fault, rng *rand.Rand) {
	unlock := fi.gate.RUnlock
	if f.needsHealthy || f.exclusive {
		fi.gate.Lock()
		healthy := fi.awaitHealthy(ctx)
		if !healthy || f.exclusive {
			unlock = fi.gate.Unlock
		} else {
			fi.gate.Unlock()
			fi.gate.RLock()
		}
		if !healthy {
			unlock()
			return
		}
	} else {
		fi.gate.RLock()
	}
	defer unlock()
	if ctx.Err() != nil {
		return
	}
	fi.c.logf("fault: %s", f.name)
	err := f.do(fi, ctx, rng)
	if errors.Is(err, errSkipped) {
		return
	}
	fi.mu.Lock()
	defer fi.mu.Unlock()
	fi.count[f.name]++
	if err != nil {
		fi.c.logf("%s: %v", f.name, err)
		fi.errs = append(fi.errs, fmt.Errorf("%s: %w", f.name, err))
	}
}

// recoveryTimeout is how long a cluster may take to become healthy while no fault is active.
const recoveryTimeout = testTimeout

// awaitHealthy waits until the cluster is healthy, and records an error on timeout. No fault may be active.
func (fi *faultInjector) awaitHealthy(ctx context.Context) bool {
	start := time.Now()
	err := fi.c.awaitHealthy(ctx, recoveryTimeout)
	if ctx.Err() != nil {
		return false
	}
	fi.c.logf("healthy after %v: %v", time.Since(start).Round(time.Millisecond), err)
	if err != nil {
		fi.mu.Lock()
		fi.errs = append(fi.errs, err)
		fi.mu.Unlock()
	}
	return err == nil
}

// countOutcome counts an outcome of a fault for the report.
func (fi *faultInjector) countOutcome(what string) {
	fi.mu.Lock()
	defer fi.mu.Unlock()
	fi.count[what]++
}

var errSkipped = errors.New("fault skipped")

// sleep waits for d. It returns false if ctx is canceled.
func (fi *faultInjector) sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return ctx.Err() == nil
	case <-ctx.Done():
		return false
	}
}

func randDuration(rng *rand.Rand, lo, hi time.Duration) time.Duration {
	return lo + time.Duration(rng.Int64N(int64(hi-lo)+1))
}

// faultDuration returns either a short duration, which connections survive, or a long one, in which connections time
// out and members are removed.
func faultDuration(rng *rand.Rand) time.Duration {
	if rng.IntN(3) > 0 {
		return randDuration(rng, 200*time.Millisecond, 4*time.Second)
	}
	return randDuration(rng, 4*time.Second, 14*time.Second)
}

// randomNodes returns between 1 and limit random nodes.
func (fi *faultInjector) randomNodes(rng *rand.Rand, limit int) []int {
	return rng.Perm(len(fi.c.nodes))[:1+rng.IntN(limit)]
}

// victim returns the leader of a random group half of the time, and otherwise a random node.
func (fi *faultInjector) victim(rng *rand.Rand) int {
	if rng.IntN(2) == 0 {
		if i := fi.c.leader(rng.IntN(len(fi.c.names))); i >= 0 {
			return i
		}
	}
	return rng.IntN(len(fi.c.nodes))
}

// reserve locks nodes for a fault. It returns errSkipped if another fault holds any of them.
func (fi *faultInjector) reserve(nodes ...int) (release func(), err error) {
	var have []int
	release = func() {
		for _, i := range have {
			fi.c.nodes[i].busy.Unlock()
		}
	}
	for _, i := range nodes {
		if !fi.c.nodes[i].busy.TryLock() {
			release()
			return nil, errSkipped
		}
		have = append(have, i)
	}
	return release, nil
}
