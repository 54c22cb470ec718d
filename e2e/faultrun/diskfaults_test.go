//go:build linux

package faultrun

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/mosaik-go/mosaik/groups/logstore"
)

// noSpace is the error message for a full disk.
var noSpace = syscall.ENOSPC.Error()

// diskFull fills a node's disk until it stalls, and then frees the disk. Sometimes it first restarts the node on the full
// disk, which may or may not succeed.
func diskFull(fi *faultInjector, ctx context.Context, rng *rand.Rand) error {
	i := fi.victim(rng)
	release, err := fi.reserve(i)
	if err != nil {
		return err
	}
	defer release()
	n := fi.c.nodes[i]
	stalled, err := fi.fill(ctx, n, rng.IntN(numKinds), 30*time.Second)
	fi.c.logf("the disk of node %d has stalled: %t, %v", i, stalled, err)
	if stalled {
		fi.countOutcome("disk full, detected by the groups")
		fi.sleep(ctx, randDuration(rng, 0, 2*time.Second))
	}
	if n.process() != nil && rng.IntN(3) > 0 {
		err = errors.Join(err, fi.c.freeDisk(i))
		n.setDegraded(false)
		return err
	}
	n.kill()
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
	return errors.Join(err, fi.c.freeDisk(i), n.start())
}

// fill fills a node's disk and writes until the disk stalls or the timeout expires. It reports whether the disk has stalled.
// The store reuses the space of its WALs until four memtables of 16 MiB are full, so fill sends large commands. It
// sends them through another node, because this one rejects them.
func (fi *faultInjector) fill(ctx context.Context, n *node, group int, timeout time.Duration) (stalled bool, err error) {
	if n.process() == nil {
		return false, nil
	}
	fi.c.logf("the disk of node %d is full", n.index)
	n.setDegraded(true)
	write := func() { fi.sleep(ctx, 50*time.Millisecond) } // the nodes generate the load themselves
	if p := fi.c.nodes[(n.index+1)%len(fi.c.nodes)].process(); p != nil && fi.load != nil {
		client, number := fi.load.newClientID(), uint64(0)
		write = func() {
			number++
			fi.load.sendLarge(client, p, number, group, 256<<10)
		}
	}
	for deadline := time.Now().Add(timeout); !stalled && time.Now().Before(deadline) && fi.sleep(ctx, time.Millisecond); {
		if err := fi.c.fillDisk(n.index); err != nil { // repeated because the store also deletes files
			return false, err
		}
		write()
		for _, g := range n.status() {
			if g.Failed != "" {
				return false, fmt.Errorf("node %d failed on a full disk: %s", n.index, g.Failed)
			}
			stalled = stalled || strings.Contains(g.Text, "the disk has confirmed no write")
		}
	}
	return stalled, nil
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
// fails because of the loss, it is restarted with an empty disk.
func (fi *faultInjector) startAfterDataLoss(ctx context.Context, n *node, what string) error {
	if err := fi.awaitOthersCaughtUp(ctx, n.index); err != nil {
		return errors.Join(err, n.start())
	}
	rejoins := func() int {
		log, _ := os.ReadFile(filepath.Join(fi.c.artifactDir, fmt.Sprintf("node%d.log", n.index))) // start reports an unusable file
		return strings.Count(string(log), "store is an old copy")
	}
	before := rejoins()
	err := n.start()
	outcome := ", not detected"
	if errors.Is(err, errCorrupt) {
		outcome = ", detected by the store"
	} else if err == nil && !fi.awaitHealthyOrCorrupt(ctx, n) {
		outcome, err = ", detected by a group", errCorrupt
	} else if rejoins() > before {
		outcome = ", detected by a peer"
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
