//go:build linux

package faultrun

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/internal/testutil/netlab"
)

// partition returns a fault that separates a random set of nodes from the rest, in both directions or in one.
func partition(both bool) func(fi *faultInjector, ctx context.Context, rng *rand.Rand) error {
	return func(fi *faultInjector, ctx context.Context, rng *rand.Rand) error {
		if err := fi.partition(both, rng); err != nil {
			return err
		}
		return fi.healAfter(ctx, faultDuration(rng))
	}
}

// longPartition lasts until both sides have purged each other's peer entries.
func longPartition(fi *faultInjector, ctx context.Context, rng *rand.Rand) error {
	if err := fi.partition(true, rng); err != nil {
		return err
	}
	return fi.healAfter(ctx, fi.c.settings.PurgeAfter+randDuration(rng, 3*time.Second, 15*time.Second))
}

func (fi *faultInjector) partition(both bool, rng *rand.Rand) error {
	side := fi.randomNodes(rng, len(fi.c.nodes)-1)
	if rng.IntN(2) == 0 {
		side = []int{fi.victim(rng)}
	}
	outbound := rng.IntN(2) == 0
	fi.c.logf("nodes %v partitioned from the rest, both directions: %t, outbound: %t", side, both, outbound)
	for i := range fi.c.nodes {
		for _, j := range side {
			if slices.Contains(side, i) {
				continue
			}
			var err error
			if both || outbound {
				err = errors.Join(err, fi.c.net.Block(j, i))
			}
			if both || !outbound {
				err = errors.Join(err, fi.c.net.Block(i, j))
			}
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// partialPartition blocks traffic between random pairs of nodes, in both directions or in one.
func partialPartition(fi *faultInjector, ctx context.Context, rng *rand.Rand) error {
	for range 1 + rng.IntN(len(fi.c.nodes)-1) {
		p := rng.Perm(len(fi.c.nodes))
		err := fi.c.net.Block(p[0], p[1])
		if rng.IntN(3) > 0 {
			err = errors.Join(err, fi.c.net.Block(p[1], p[0]))
		}
		if err != nil {
			return err
		}
		fi.c.logf("traffic blocked between nodes %d and %d", p[0], p[1])
	}
	return fi.healAfter(ctx, faultDuration(rng))
}

func unplug(fi *faultInjector, ctx context.Context, rng *rand.Rand) error {
	i := fi.victim(rng)
	fi.c.logf("node %d is unplugged", i)
	if err := fi.c.net.Unplug(i); err != nil {
		return err
	}
	return fi.healAfter(ctx, faultDuration(rng))
}

// slowLinks limits the links of one or more nodes to 1 to 10 Mbit/s, with a delay of 25 to 100 ms in each direction,
// and then saturates them. Stall detection still counts these nodes as connected.
func slowLinks(fi *faultInjector, ctx context.Context, rng *rand.Rand) error {
	for _, i := range fi.randomNodes(rng, len(fi.c.nodes)) {
		rate, delay := 1e6+9e6*rng.Float64(), randDuration(rng, 25*time.Millisecond, 100*time.Millisecond)
		fi.c.logf("the link of node %d has %.1f Mbit/s and %v", i, rate/1e6, delay)
		if err := fi.c.net.Slow(i, rate, delay); errors.Is(err, netlab.ErrNoTun) {
			fi.c.logf("%v", err)
			return errSkipped
		} else if err != nil {
			return err
		}
	}
	wait, cancel := context.WithTimeout(ctx, 2*faultDuration(rng))
	defer cancel()
	fi.flood(wait, fi.c.nodes[rng.IntN(len(fi.c.nodes))], 16<<10) // more than the links can carry
	<-wait.Done()
	return fi.healAfter(ctx, 0)
}

// healAfter waits for d and then removes all network faults.
func (fi *faultInjector) healAfter(ctx context.Context, d time.Duration) error {
	fi.c.recordTopology()
	defer fi.c.recordTopology()
	fi.sleep(ctx, d)
	fi.c.logf("healed")
	return fi.c.net.Heal()
}

// killAndRestart kills the given nodes and restarts them after a random delay.
func (fi *faultInjector) killAndRestart(ctx context.Context, rng *rand.Rand, nodes ...int) error {
	release, err := fi.reserve(nodes...)
	if err != nil {
		return err
	}
	defer release()
	var wg sync.WaitGroup
	for _, i := range nodes {
		wg.Go(fi.c.nodes[i].kill)
	}
	wg.Wait()
	fi.sleep(ctx, randDuration(rng, 0, 3*time.Second))
	errs := make([]error, len(nodes))
	for k, i := range nodes {
		wg.Go(func() { errs[k] = fi.c.nodes[i].start() })
	}
	wg.Wait()
	return errors.Join(errs...)
}

func killOne(fi *faultInjector, ctx context.Context, rng *rand.Rand) error {
	return fi.killAndRestart(ctx, rng, fi.victim(rng))
}

func killMany(fi *faultInjector, ctx context.Context, rng *rand.Rand) error {
	return fi.killAndRestart(ctx, rng, fi.randomNodes(rng, len(fi.c.nodes))...)
}

func killAll(fi *faultInjector, ctx context.Context, rng *rand.Rand) error {
	return fi.killAndRestart(ctx, rng, rng.Perm(len(fi.c.nodes))...)
}

// killMinority kills at most a minority, which is the most that a volatile group tolerates. No other node may be killed
// until the cluster is healthy again, so the fault must set needsHealthy. Network faults may continue.
func killMinority(fi *faultInjector, ctx context.Context, rng *rand.Rand) error {
	nodes := []int{fi.victim(rng)}
	if rng.IntN(3) == 0 {
		nodes = fi.randomNodes(rng, (len(fi.c.nodes)-1)/2)
	}
	return fi.killAndRestart(ctx, rng, nodes...)
}

// restart shuts a node down gracefully and starts it again.
func restart(fi *faultInjector, ctx context.Context, rng *rand.Rand) error {
	i := fi.victim(rng)
	release, err := fi.reserve(i)
	if err != nil {
		return err
	}
	defer release()
	if err := fi.c.nodes[i].shutdown(); err != nil {
		return err
	}
	fi.sleep(ctx, randDuration(rng, 0, 2*time.Second))
	return fi.c.nodes[i].start()
}

// suspendNodes sends SIGSTOP to nodes, and SIGCONT after a random delay.
func suspendNodes(fi *faultInjector, ctx context.Context, rng *rand.Rand) error {
	nodes := []int{fi.victim(rng)}
	if rng.IntN(4) == 0 {
		nodes = fi.randomNodes(rng, len(fi.c.nodes))
	}
	release, err := fi.reserve(nodes...)
	if err != nil {
		return err
	}
	defer release()
	for _, i := range nodes {
		fi.c.nodes[i].suspend()
	}
	fi.sleep(ctx, faultDuration(rng))
	for _, i := range nodes {
		fi.c.nodes[i].resume()
	}
	return nil
}

// transferLeadership requests several leadership transfers.
func transferLeadership(fi *faultInjector, ctx context.Context, rng *rand.Rand) error {
	for range 3 + rng.IntN(8) {
		if p := fi.c.nodes[rng.IntN(len(fi.c.nodes))].process(); p != nil {
			short, cancel := context.WithTimeout(ctx, 4*time.Second)
			q := request{Kind: "transfer", Group: rng.IntN(numKinds), To: fi.c.peer(rng.IntN(len(fi.c.nodes))), Timeout: 3 * time.Second}
			p.send(short, q) // the transfer may be rejected
			cancel()
		}
		if !fi.sleep(ctx, randDuration(rng, 0, 300*time.Millisecond)) {
			break
		}
	}
	return nil
}

// jumpClock steps a node's wall clock up to three times and then resets it.
func jumpClock(fi *faultInjector, ctx context.Context, rng *rand.Rand) error {
	i := rng.IntN(len(fi.c.nodes))
	release, err := fi.reserve(i)
	if err != nil {
		return err
	}
	defer release()
	for range 1 + rng.IntN(3) {
		by := randDuration(rng, -25*time.Second, 25*time.Second)
		if rng.IntN(5) == 0 {
			by = randDuration(rng, -time.Hour, time.Hour)
		}
		if err := fi.c.nodes[i].stepClock(by); errors.Is(err, errClockUnsupported) {
			fi.c.logf("%v", err)
			return errSkipped
		} else if err != nil {
			return err
		}
		if !fi.sleep(ctx, randDuration(rng, 0, 6*time.Second)) {
			break
		}
	}
	return fi.c.nodes[i].stepClock(0)
}

// stepClock sets the offset of the node's wall clock.
func (n *node) stepClock(by time.Duration) error {
	p := n.process()
	if p == nil {
		return nil
	}
	n.suspend()
	defer n.resume()
	n.c.logf("the clock of node %d is off by %v", n.index, by.Round(time.Second))
	if err := awaitStopped(p.Pid()); err != nil {
		return err
	}
	return stepClock(p.Pid(), by)
}
