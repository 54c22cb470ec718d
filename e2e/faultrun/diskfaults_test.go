//go:build linux

package faultrun

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/mosaik-go/mosaik/groups/logstore"
)

// noSpace is the error message for a full disk.
var noSpace = syscall.ENOSPC.Error()

// diskFull fills a node's disk until its groups fail, then frees the disk and restarts the node. Sometimes it first
// restarts the node on the full disk, which may or may not succeed.
func diskFull(fi *faultInjector, ctx context.Context, rng *rand.Rand) error {
	i := fi.victim(rng)
	release, err := fi.reserve(i)
	if err != nil {
		return err
	}
	defer release()
	n := fi.c.nodes[i]
	failed, err := fi.fill(ctx, n, rng.IntN(numKinds), 30*time.Second)
	fi.c.logf("all groups of node %d have failed: %t, %v", i, failed, err)
	if failed {
		fi.countOutcome("disk full, detected by the groups")
		fi.sleep(ctx, randDuration(rng, 0, 2*time.Second))
	}
	n.kill()
	if failed && rng.IntN(3) == 0 {
		first := n.start()
		if first == nil {
			fi.countOutcome("disk full, restart succeeded")
			fi.sleep(ctx, randDuration(rng, 0, 2*time.Second))
			n.kill()
		} else {
			fi.countOutcome("disk full, restart failed")
			if !strings.Contains(first.Error(), noSpace) {
				err = errors.Join(err, first)
			}
		}
	}
	return errors.Join(err, fi.c.freeDisk(i), n.start())
}

// fill fills a node's disk and makes the node write until all its groups have failed or the timeout expires. It reports
// whether they failed. The store preallocates its WAL in steps of about 18 MiB, so fill sends large commands to use up
// that space.
func (fi *faultInjector) fill(ctx context.Context, n *node, group int, timeout time.Duration) (failed bool, err error) {
	p := n.process()
	if p == nil {
		return false, nil
	}
	fi.c.logf("the disk of node %d is full", n.index)
	n.setDegraded(true)
	write := func() { fi.sleep(ctx, 50*time.Millisecond) } // the nodes generate the load themselves
	if fi.load != nil {
		client, number := fi.load.newClientID(), uint64(0)
		write = func() {
			number++
			fi.load.sendLarge(client, p, number, group, 64<<10)
		}
	}
	for deadline := time.Now().Add(timeout); time.Now().Before(deadline) && fi.sleep(ctx, time.Millisecond); {
		if err := fi.c.fillDisk(n.index); err != nil { // repeated because the store also deletes files
			return false, err
		}
		write()
		st := n.status()
		failed = st != nil
		for _, g := range st {
			failed = failed && g.Failed != ""
			if g.Failed != "" && !strings.Contains(g.Failed, noSpace) {
				return failed, fmt.Errorf("node %d failed for a reason other than a full disk: %s", n.index, g.Failed)
			}
		}
		if failed {
			break
		}
	}
	return failed, nil
}

// tornTail kills a node and simulates an interrupted last write.
func tornTail(fi *faultInjector, ctx context.Context, rng *rand.Rand) error {
	i := fi.victim(rng)
	release, err := fi.reserve(i)
	if err != nil {
		return err
	}
	defer release()
	fi.c.nodes[i].kill()
	what, err := fi.c.corrupt(i, corruptTorn, rng)
	if err != nil {
		return err
	}
	fi.c.logf("node %d: %s", i, what)
	fi.sleep(ctx, randDuration(rng, 0, 2*time.Second))
	return fi.c.nodes[i].start()
}

// corruptLog returns a fault that kills a node and corrupts its synced data. Only the other members' copies can make up
// for that loss. The fault therefore requires a healthy cluster, and restarts the node only after the others have all
// acknowledged commands. It runs to completion even if the run stops.
func corruptLog(how int) func(fi *faultInjector, ctx context.Context, rng *rand.Rand) error {
	return func(fi *faultInjector, ctx context.Context, rng *rand.Rand) error {
		ctx = context.WithoutCancel(ctx)
		i := fi.victim(rng)
		n := fi.c.nodes[i]
		n.kill()
		what, err := fi.c.corrupt(i, how, rng)
		if err != nil {
			return err
		}
		fi.c.logf("node %d: %s", i, what)
		return fi.startAfterDataLoss(ctx, n, corruptionNames[how])
	}
}

// startAfterDataLoss starts a node that has lost acknowledged data, once the other nodes have caught up. If the node
// detects the loss, it is restarted with an empty disk.
func (fi *faultInjector) startAfterDataLoss(ctx context.Context, n *node, what string) error {
	if err := fi.awaitOthersCaughtUp(ctx, n.index); err != nil {
		return errors.Join(err, n.start())
	}
	err := n.start()
	outcome := ", not detected"
	if errors.Is(err, errCorrupt) {
		outcome = ", detected by the store"
	} else if err == nil && !fi.awaitHealthyOrCorrupt(ctx, n) {
		outcome, err = ", detected by a group", errCorrupt
	}
	if errors.Is(err, errCorrupt) {
		n.kill()
		err = errors.Join(fi.c.wipe(n.index), n.start())
	}
	fi.countOutcome(what + outcome)
	if err == nil {
		fi.awaitHealthy(ctx)
	}
	return err
}

// awaitHealthyOrCorrupt waits until the cluster is healthy or a group on n fails with ErrCorrupt. It returns false in
// the second case.
func (fi *faultInjector) awaitHealthyOrCorrupt(ctx context.Context, n *node) bool {
	for deadline := time.Now().Add(recoveryTimeout); time.Now().Before(deadline); {
		for _, g := range n.status() {
			if strings.Contains(g.Failed, logstore.ErrCorrupt.Error()) {
				return false
			}
		}
		if fi.c.checkHealthy() == nil || !fi.sleep(ctx, 100*time.Millisecond) {
			break
		}
	}
	return true // on timeout, the next health check reports the failure
}

// awaitOthersCaughtUp waits until each group has a leader other than the excluded node, and all other nodes have
// reached that leader's commit index.
func (fi *faultInjector) awaitOthersCaughtUp(ctx context.Context, excluded int) error {
	for deadline := time.Now().Add(recoveryTimeout); time.Now().Before(deadline) && fi.sleep(ctx, 100*time.Millisecond); {
		var target [numKinds]uint64
		for k := range numKinds {
			l := fi.c.leader(k)
			if l < 0 || l == excluded {
				break
			}
			if st := fi.c.nodes[l].status(); st != nil && st[k].Online && st[k].IsLeader {
				target[k] = st[k].Committed + 1
			}
		}
		agree := !slices.Contains(target[:], 0)
		for wait := 50; agree && wait > 0; wait-- {
			behind := false
			for i, n := range fi.c.nodes {
				if i == excluded {
					continue
				}
				st := n.status()
				for k := range target {
					behind = behind || st == nil || !st[k].Online || st[k].Committed+1 < target[k]
				}
			}
			if !behind {
				return nil
			}
			fi.sleep(ctx, 100*time.Millisecond)
		}
	}
	return fmt.Errorf("the nodes other than %d did not catch up", excluded)
}
