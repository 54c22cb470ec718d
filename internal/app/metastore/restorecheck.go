package metastore

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/app/jsoncollection"
	"github.com/mosaik-go/mosaik/internal/base/backoff"
	"github.com/mosaik-go/mosaik/internal/bridge"
	"github.com/mosaik-go/mosaik/status"
)

const (
	// spaceTimeout is how long a restore waits for space, because a store reports a recent deletion with a delay.
	spaceTimeout = 3 * time.Second
	// clockTolerance is the largest difference between two clocks that agree.
	clockTolerance = time.Minute
)

func isNow(t time.Time) bool { return time.Since(t).Abs() <= clockTolerance }

// advanceTime gives a restored replica the current time, however old the backup is, if the time of the map confirms this node's
// clock. The storage nodes join too late to confirm it as voters.
func advanceTime(ctx context.Context, m *recordMap, replica jsoncollection.Handle) error {
	if !isNow(bridge.Collections.Replica(m).GroupTime()) || time.Since(bridge.Collections.Replica(replica).GroupTime()) <= clockTolerance {
		return nil
	}
	return bridge.Collections.Replica(replica).AdvanceTime(ctx)
}

// load writes the backup into the scratch store. It fails if the collection does not fit on a node, or would get a wrong time.
func (s *Store) load(ctx context.Context, r *Restore) error {
	group, nodes := s.groupOf(r.Key), s.statusOf(ctx, s.storageNodes())
	if len(nodes) > 0 && !slices.ContainsFunc(nodes, func(n status.Node) bool { return n.At.IsZero() || isNow(n.At) }) {
		return errors.New("the clock of this host differs from the clocks of the nodes by more than a minute; correct it, or restore on the host of a node")
	}
	if err := groups.DeleteStored(ctx, r.Scratch, group); err != nil {
		return err
	}
	if err := s.awaitSpace(ctx, r, r.MinSize, r.MinSize); err != nil {
		return err
	}
	if err := r.Load(group); err != nil {
		return err
	}
	snapshot, parts, err := storedSize(r.Scratch, group)
	if err != nil {
		return err
	}
	if err := s.awaitMemory(ctx, r, snapshot); err != nil {
		return err
	}
	return s.awaitSpace(ctx, r, 2*snapshot+parts, 0) // a store reserves space for the next snapshot
}

// memoryTimeout exceeds the longest time between two garbage collections, until which a node counts deleted data.
const memoryTimeout = 150 * time.Second

// awaitMemory fails unless a state of the given size in bytes fits into the memory of each reachable storage node.
func (s *Store) awaitMemory(ctx context.Context, r *Restore, size int64) error {
	for start := time.Now(); ; {
		nodes := s.statusOf(ctx, s.storageNodes())
		i := slices.IndexFunc(nodes, func(n status.Node) bool { return n.Memory != nil && n.Memory.DataBytes+size > n.Memory.CapacityBytes })
		if i < 0 {
			return nil
		}
		m := nodes[i].Memory
		err := fmt.Errorf("the %v does not fit: it needs at least %.1f MiB, which the memory limit of %s does not leave; delete data, or raise the limit",
			r.Key, float64(size)/(1<<20), s.net.Discovery().Describe(nodes[i].ID))
		if size > m.CapacityBytes || time.Since(start) >= memoryTimeout {
			return err
		}
		r.Waiting(err.Error())
		slept := backoff.Sleep(ctx, time.Second)
		if !slept {
			return errors.Join(err, context.Cause(ctx))
		}
	}
}

// awaitSpace fails unless each reachable storage node and the scratch store have the given bytes free above their reserves.
func (s *Store) awaitSpace(ctx context.Context, r *Restore, onNodes, inScratch int64) error {
	for start := time.Now(); ; {
		var errs []error
		check := func(where string, size, available, needed int64) {
			if size > 0 && needed > max(available, 0) {
				errs = append(errs, fmt.Errorf("the %v does not fit: it needs at least %.1f MiB, and %s has %.1f MiB above its reserve; free space there",
					r.Key, float64(needed)/(1<<20), where, float64(max(available, 0))/(1<<20)))
			}
		}
		for _, n := range s.statusOf(ctx, s.storageNodes()) {
			for _, store := range n.Stores {
				check(s.net.Discovery().Describe(n.ID), store.SizeBytes, store.FreeBytes-store.ReserveBytes, onNodes)
			}
		}
		if scratch, ok := r.Scratch.(logstore.SpaceReporter); ok {
			space := scratch.Space()
			check("the scratch directory", space.Size, space.Free-space.Reserve, inScratch)
		}
		if len(errs) == 0 || time.Since(start) >= spaceTimeout || !backoff.Sleep(ctx, restorePollInterval) {
			return errors.Join(append(errs, context.Cause(ctx))...)
		}
	}
}

// storedSize returns the sizes in bytes of the snapshot and of the parts of a stored group.
func storedSize(store logstore.Store, group id.ID) (snapshot, parts int64, err error) {
	log, err := store.Open(group, func(uint64, error) {})
	if err != nil {
		return 0, 0, err
	}
	defer log.Close()
	snapshot, err = totalSize(log.Images().List, log.Images().Open)
	if images, ok := log.Images().(logstore.PartImages); ok && err == nil {
		parts, err = totalSize(images.Parts().List, images.Parts().Open)
	}
	return snapshot, parts, err
}

func totalSize[K any](list func() ([]K, error), open func(K) (logstore.Image, error)) (size int64, err error) {
	keys, err := list()
	for _, key := range keys {
		image, err := open(key)
		if err != nil {
			return 0, err
		}
		size += image.Size()
		_ = image.Close() // it was only read
	}
	return size, err
}
