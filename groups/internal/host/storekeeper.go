package host

import (
	"context"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/internal/base/chans"
	"github.com/mosaik-go/mosaik/internal/policy/memory"
	"github.com/mosaik-go/mosaik/status"
)

const (
	// upkeepInterval is the time between two visits of a store's groups.
	upkeepInterval = time.Second
	// idleAfter is the time without a new entry after which a log counts as idle.
	idleAfter = 10 * time.Second

	// A purge starts eraseDelay after the state machine has requested it, but at most once per eraseInterval.
	eraseDelay    = 10 * time.Second
	eraseInterval = 30 * time.Second
	// On a full disk, purges are limited only by minPurgeInterval, and by purgeBytesPerSecond for the snapshots that they write.
	minPurgeInterval    = 5 * time.Second
	purgeBytesPerSecond = 8 << 20
)

// storeKeeper does the background work for the groups in one durable store. It divides the budget among their logs, tells
// them when the disk is full, starts their purges, and verifies their files. The groups themselves may be quiescent.
type storeKeeper struct {
	svc      *Service
	store    logstore.Store
	space    func() logstore.Space
	scrubber scrubber
	due      chan struct{} // requests a visit; capacity 1

	// These fields describe the latest request. Only storeKeepers.tick uses them.
	wasFull     bool
	requestedAt time.Duration
}

// storeKeepers holds the keepers of a node's stores. There is rarely more than one.
type storeKeepers struct {
	mu  sync.Mutex // guards all
	all []*storeKeeper
}

// keeperFor returns the keeper of a store, and starts it on first use. It returns nil if the store is not durable, or
// cannot be told apart from other stores.
func (s *Service) keeperFor(store logstore.Store) *storeKeeper {
	if !store.Durable() || !reflect.TypeOf(store).Comparable() {
		return nil
	}
	s.keepers.mu.Lock()
	defer s.keepers.mu.Unlock()
	for _, k := range s.keepers.all {
		if k.store == store {
			return k
		}
	}
	k := &storeKeeper{svc: s, store: store, due: make(chan struct{}, 1), space: func() logstore.Space { return logstore.Space{} }}
	if r, ok := store.(logstore.SpaceReporter); ok {
		k.space = r.Space
	}
	s.keepers.all = append(s.keepers.all, k)
	s.background(func() { k.run(s.ctx) })
	s.background(func() { k.scrubber.run(s.ctx, k.groups) })
	return k
}

// groups returns the running groups of the store.
func (k *storeKeeper) groups() []*Group {
	return slices.DeleteFunc(k.svc.allGroups(), func(g *Group) bool { return g.store.keeper != k || g.stopped.Load() })
}

// tick requests a visit of each store periodically, and whenever its disk has become full or has space again. The node's ticker
// calls it, so that the keepers need no timer that wakes an idle process.
func (ks *storeKeepers) tick(now time.Duration) {
	ks.mu.Lock()
	defer ks.mu.Unlock()
	for _, k := range ks.all {
		if full := k.space().Full; full != k.wasFull || now-k.requestedAt >= upkeepInterval {
			k.wasFull, k.requestedAt = full, now
			chans.Signal(k.due)
		}
	}
}

// run visits the groups on request, until ctx is done.
func (k *storeKeeper) run(ctx context.Context) {
	for chans.Wait(ctx, k.due) {
		k.visit(k.svc.now(), k.space())
	}
}

// visit updates the shares of the logs, and starts the purges that are due.
func (k *storeKeeper) visit(now time.Duration, space logstore.Space) {
	groups := k.groups()
	var sizes memory.Sizes
	for _, g := range groups {
		u, s := &g.store.upkeep, g.State()
		if s.LogLast != u.lastIndex {
			u.lastIndex, u.idleAt = s.LogLast, now+idleAfter
		}
		if g.store.sharesBudget(space) {
			sizes.Add(s.LogBytes, now < u.idleAt)
		}
	}
	busyShare, idleShare := sizes.Shares(logBudgetFor(space), minLogShare)
	for _, g := range groups {
		u, disk := &g.store.upkeep, core.Disk{Full: space.Full}
		size, snapshotSize, busy := g.State().LogBytes, g.snapshots.MaxSize(), now < u.idleAt
		// A leader compacts at half its share, so a smaller log needs none. Each update would keep the group from quiescing.
		if g.store.sharesBudget(space) && (size > minLogShare/2 || u.disk.LogShare != 0) {
			share := idleShare
			if busy {
				share = busyShare
			}
			disk.LogShare = max(share, snapshotSize) // keeps the cost of snapshots proportional to the commands
		}
		// An idle group is woken only if it has work to do.
		exceedsShare := disk.LogShare != 0 && size > disk.LogShare
		if hasWork := busy || disk.Full != u.disk.Full || exceedsShare; hasWork && disk != u.disk {
			u.disk = disk
			g.post(func(b *batch) { b.disk = &disk })
		}
		if g.cfg.Parts != nil && u.eraseAt == 0 {
			requested := g.cfg.Parts.TakeErasure()
			if requested {
				u.eraseAt = now + eraseDelay
			}
		}
		damaged := g.store.damage.refresh(g)
		reclaimable := space.Full && g.Progress.Applied() != u.purgedIndex && size+snapshotSize >= minLogShare
		if u.purgeDue(now, space.Full, damaged || reclaimable) {
			u.eraseAt, u.purgedAt, u.purgedIndex = 0, now, g.Progress.Applied()
			u.nextPurge = now + max(minPurgeInterval, time.Duration(snapshotSize/purgeBytesPerSecond)*time.Second)
			g.post(func(b *batch) { b.purge = true })
		}
	}
}

// sharesBudget reports whether the group's log counts toward the budget of its store. A log without snapshots cannot be
// compacted. A log that the application has given a higher limit is exempt, unless the disk is full.
func (gs *groupStore) sharesBudget(space logstore.Space) bool {
	return gs.cfg.Engine.Snapshots && (gs.cfg.Engine.MaxLogBytes <= logBudget || space.Full)
}

// upkeep is the keeper's state for one group. Only the keeper's goroutine uses it. Times are zero for never.
type upkeep struct {
	lastIndex uint64        // last index of the log at the latest visit
	idleAt    time.Duration // time from which the log counts as idle
	disk      core.Disk     // the value that the engine has

	eraseAt     time.Duration // time at which a requested erasure is due
	purgedAt    time.Duration // start of the latest purge
	purgedIndex core.Index    // applied index at that time
	nextPurge   time.Duration // time before which no purge starts
}

// purgeDue reports whether a purge should start. needed reports that there is a reason for one other than an erasure.
func (u *upkeep) purgeDue(now time.Duration, full, needed bool) bool {
	// A purge rewrites the whole state, so only a full disk justifies frequent ones.
	purgedRecently := u.purgedAt != 0 && now-u.purgedAt < eraseInterval
	if now < u.nextPurge || purgedRecently && !full {
		return false
	}
	erasureDue := u.eraseAt != 0 && (full || now >= u.eraseAt)
	return needed || erasureDue
}

// describeStores adds the durable stores to the node's status.
func (s *Service) describeStores(n *status.Node) {
	s.keepers.mu.Lock()
	keepers := slices.Clone(s.keepers.all)
	s.keepers.mu.Unlock()
	for _, k := range keepers {
		space := k.space()
		out := status.Store{Dir: space.Dir, SizeBytes: space.Size, FreeBytes: space.Free, ReserveBytes: space.Reserve, Full: space.Full}
		for _, g := range k.groups() {
			out.Damaged += g.State().damagedFiles()
			out.DamageFound += int(g.metrics.damageFound.Get())
		}
		if at := k.scrubber.finished.Load(); at != nil {
			out.Verified = *at
		}
		n.Stores = append(n.Stores, out)
		if space.Full {
			n.Notes, n.NoteCodes = append(n.Notes, "the disk is full: "+describeSpace(space)), append(n.NoteCodes, status.CodeDiskFull)
		}
	}
}
