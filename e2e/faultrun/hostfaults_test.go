//go:build linux

package faultrun

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"time"
)

// syncFault returns a fault that makes syncs on a node's disk hang for 5 to 40 s, or slows them down. If the node's
// groups fail as a result, the fault restarts the node, as an operator would. Sometimes the node loses power while its
// disk hangs, and loses all unsynced data.
func syncFault(hang bool) func(fi *faultInjector, ctx context.Context, rng *rand.Rand) error {
	return func(fi *faultInjector, ctx context.Context, rng *rand.Rand) error {
		i := fi.victim(rng)
		release, err := fi.reserve(i)
		if err != nil {
			return err
		}
		defer release()
		n := fi.c.nodes[i]
		delay, until := randDuration(rng, 50*time.Millisecond, 500*time.Millisecond), 2*faultDuration(rng)
		if hang {
			delay, until = hangForever, randDuration(rng, 5*time.Second, 40*time.Second)
		}
		if err := n.setSyncDelay(delay); err != nil {
			return err
		}
		if hang && rng.IntN(3) == 0 {
			losePower, err := fi.c.preparePowerLoss(i)
			if err != nil {
				return err
			}
			fi.sleep(ctx, until)
			n.kill()
			fi.countOutcome("power lost while the disk hung")
			return errors.Join(losePower(), n.start())
		}
		wait, cancel := context.WithTimeout(ctx, until)
		defer cancel()
		if hang {
			fi.flood(wait, fi.c.nodes[(i+1)%len(fi.c.nodes)], 256<<10) // enough to overflow the write queues
		}
		<-wait.Done()
		if err := n.setSyncDelay(0); err != nil {
			return err
		}
		fi.sleep(ctx, time.Second)
		for _, g := range n.status() {
			if g.Failed != "" {
				fi.c.logf("node %d has failed: %s", i, g.Failed)
				fi.countOutcome("groups failed because of a hung or slow disk")
				n.kill()
				return n.start()
			}
		}
		return nil
	}
}

// flood makes a node send commands of the given size in sequence, until ctx is canceled or it has sent 80 MiB. The
// commands go to a group that compacts its log.
func (fi *faultInjector) flood(ctx context.Context, n *node, bytes int) {
	p, client := n.process(), fi.load.newClientID()
	if p == nil {
		return
	}
	fi.c.logf("node %d starts sending large commands", n.index)
	for number := uint64(1); number*uint64(bytes) <= 80<<20 && ctx.Err() == nil; number++ {
		fi.load.sendLarge(client, p, number, counterGroup, bytes)
	}
	fi.c.logf("node %d stops sending large commands", n.index)
}

// wrongClock restarts a node with a wall clock offset of up to three hours, and later restarts it without the offset.
func wrongClock(fi *faultInjector, ctx context.Context, rng *rand.Rand) error {
	i := fi.victim(rng)
	release, err := fi.reserve(i)
	if err != nil {
		return err
	}
	defer release()
	n := fi.c.nodes[i]
	by := randDuration(rng, time.Minute, 3*time.Hour)
	if rng.IntN(2) == 0 {
		by = -by
	}
	for _, n.clockOffset = range []time.Duration{by, 0} {
		if rng.IntN(2) == 0 {
			n.kill()
		} else if err := n.shutdown(); err != nil {
			return err
		}
		fi.c.logf("node %d starts with a clock that is off by %v", i, n.clockOffset.Round(time.Second))
		if err := n.start(); errors.Is(err, errClockUnsupported) {
			n.clockOffset = 0
			return errors.Join(n.start(), errSkipped)
		} else if err != nil {
			return err
		}
		if n.clockOffset != 0 {
			fi.sleep(ctx, faultDuration(rng))
		}
	}
	return nil
}

// replaceHost permanently replaces a node by a new one with a new identity and an empty disk, at the same address or a
// new one. It requires a healthy cluster, because one replica of all data is lost.
func replaceHost(fi *faultInjector, ctx context.Context, rng *rand.Rand) error {
	i := fi.victim(rng)
	release, err := fi.reserve(i)
	if err != nil {
		return err
	}
	defer release()
	return fi.replace(ctx, fi.c.nodes[i], rng)
}

// replace is replaceHost for a node that the caller has reserved.
func (fi *faultInjector) replace(ctx context.Context, n *node, rng *rand.Rand) error {
	i := n.index
	n.kill()
	n.mu.Lock()
	n.seed = fmt.Sprint(fi.c.name, " node ", i, " after life ", n.incarnations)
	n.mu.Unlock()
	fi.c.recordTopology()
	moved := rng.IntN(2) == 0
	fi.c.logf("node %d is replaced, at another address: %t", i, moved)
	if moved {
		if err := fi.c.net.Move(i); err != nil {
			return err
		}
	}
	if err := fi.c.wipe(i); err != nil {
		return err
	}
	fi.sleep(ctx, randDuration(rng, 0, 3*time.Second))
	return n.start()
}

// copyDisk copies a crash-consistent image of the node's store to the disk with index to.
func (n *node) copyDisk(to int) error {
	n.suspend()
	defer n.resume()
	if p := n.process(); p != nil {
		if err := awaitStopped(p.Pid()); err != nil {
			return err
		}
	}
	return errors.Join(n.c.wipe(to), os.CopyFS(n.c.store(to), os.DirFS(n.c.store(n.index))))
}

// pickFollower returns a node that leads no group. Only the leader knows which entries a member has acknowledged. A
// stale copy of the leader itself could therefore vote for a member that lacks committed entries before any member
// detects the data loss.
func (fi *faultInjector) pickFollower(rng *rand.Rand) (int, error) {
	for _, i := range rng.Perm(len(fi.c.nodes)) {
		leads := false
		for k := range numKinds {
			leads = leads || fi.c.leader(k) == i
		}
		if !leads {
			return i, nil
		}
	}
	return 0, errSkipped
}

// cloneHost starts a copy of a running node, with the same identity and store, at another address. At least one of the
// two must detect the duplicate. The fault then kills both and restarts the original.
func cloneHost(fi *faultInjector, ctx context.Context, rng *rand.Rand) error {
	i, err := fi.pickFollower(rng)
	if err != nil {
		return err
	}
	return fi.clone(context.WithoutCancel(ctx), fi.c.nodes[i], faultDuration(rng), rng.Uint64())
}

func (fi *faultInjector) clone(ctx context.Context, n *node, d time.Duration, seed uint64) error {
	at := len(fi.c.nodes)
	if err := n.copyDisk(at); err != nil {
		return err
	}
	fi.c.logf("node %d is cloned", n.index)
	n.setDegraded(true)
	duplicate := &node{c: fi.c, index: at, seed: n.identity()}
	defer fi.c.wipe(at)
	defer duplicate.kill()
	if err := duplicate.start(); err != nil {
		fi.countOutcome("clone, rejected: " + err.Error())
	} else {
		calling, stop := context.WithCancel(ctx)
		defer stop()
		fi.load.start(calling, duplicate, seed)
		detector, err := fi.awaitDuplicateDetected(ctx, n, duplicate)
		if err != nil {
			return err
		}
		fi.countOutcome("clone, detected by " + detector)
		fi.sleep(ctx, d)
		stop()
	}
	duplicate.kill()
	n.kill()
	return fi.startAfterDataLoss(ctx, n, "clone removed")
}

// awaitDuplicateDetected waits until a node or its clone reports a duplicate identity or fails. It returns which of the
// two did.
func (fi *faultInjector) awaitDuplicateDetected(ctx context.Context, n, duplicate *node) (string, error) {
	for deadline := time.Now().Add(testTimeout); time.Now().Before(deadline) && fi.sleep(ctx, 100*time.Millisecond); {
		for role, x := range map[string]*node{"the original": n, "the clone": duplicate} {
			p := x.process()
			short, cancel := context.WithTimeout(ctx, 15*time.Second)
			r, err := p.send(short, request{Kind: "status"})
			cancel()
			if errors.Is(err, errExited) || r.Duplicate {
				return role, nil
			}
			for _, g := range r.Status {
				if g.Failed != "" {
					fi.c.logf("%s has failed: %s", role, g.Failed)
					return role, nil
				}
			}
		}
	}
	return "", fmt.Errorf("neither node %d nor its clone detected the other", n.index)
}

// rollBackDisk kills a node and replaces its store by an earlier copy, as if the disk were restored from a backup.
func rollBackDisk(fi *faultInjector, ctx context.Context, rng *rand.Rand) error {
	i, err := fi.pickFollower(rng)
	if err != nil {
		return err
	}
	ctx = context.WithoutCancel(ctx)
	age := randDuration(rng, 500*time.Millisecond, 10*time.Second)
	return fi.rollBack(ctx, fi.c.nodes[i], func() { fi.sleep(ctx, age) })
}

// rollBack copies a node's store, calls advance to let the copy become outdated, and restarts the node with the copy.
func (fi *faultInjector) rollBack(ctx context.Context, n *node, advance func()) error {
	backup := len(fi.c.nodes)
	if err := n.copyDisk(backup); err != nil {
		return err
	}
	defer fi.c.wipe(backup)
	advance()
	n.kill()
	fi.c.logf("node %d gets an old copy of its store", n.index)
	if err := errors.Join(fi.c.wipe(n.index), os.CopyFS(fi.c.store(n.index), os.DirFS(fi.c.store(backup)))); err != nil {
		return err
	}
	return fi.startAfterDataLoss(ctx, n, "old copy restored")
}
