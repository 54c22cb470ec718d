package host

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/internal/base/backoff"
	"github.com/mosaik-go/mosaik/internal/base/humanize"
	"github.com/mosaik-go/mosaik/internal/net/reason"
	"github.com/mosaik-go/mosaik/status"
)

// The scrubber finds damaged files before a restart, a backup or another member needs them. A damaged part is fetched from
// another member. A damaged snapshot or entry file is replaced by a purge, which writes a new snapshot from the state in
// memory.
const (
	scrubBytesPerSecond = 8 << 20
	// minScrubReadBytes is the size that a small read counts for, which limits the files per second.
	minScrubReadBytes = 64 << 10
	// scrubBurstBytes is the size that is read without a delay, so that the process does not wake up for each small file.
	scrubBurstBytes = 1 << 20

	firstScrubDelay = 30 * time.Second
	// The time between two passes is scrubIdleFactor times the duration of the last pass, within these bounds.
	scrubIdleFactor  = 9
	minScrubInterval = time.Minute
	maxScrubInterval = 24 * time.Hour
)

// scrubber verifies the files of the groups in one store.
type scrubber struct {
	finished atomic.Pointer[time.Time] // end of the latest pass; nil before the first
	burst    int                       // bytes that run has read since its last delay
}

// run verifies the groups in passes until ctx is done.
func (s *scrubber) run(ctx context.Context, groups func() []*Group) {
	for delay := firstScrubDelay; backoff.Sleep(ctx, delay); {
		start := time.Now()
		for _, g := range groups() {
			err := s.scrubGroup(ctx, g)
			if err != nil && ctx.Err() == nil && g.Err() == nil {
				g.log.Warn("cannot verify the stored data of the group", "err", err)
			}
		}
		s.finished.Store(new(time.Now()))
		delay = min(max(scrubIdleFactor*time.Since(start), minScrubInterval), maxScrubInterval)
	}
}

// scrubGroup verifies the entry files, snapshots and parts of a group.
func (s *scrubber) scrubGroup(ctx context.Context, g *Group) error {
	pace := func(bytes int) error {
		g.metrics.verifiedBytes.Add(bytes)
		s.burst += max(bytes, minScrubReadBytes)
		if s.burst >= scrubBurstBytes {
			backoff.Sleep(ctx, time.Duration(s.burst)*time.Second/scrubBytesPerSecond)
			s.burst = 0
		}
		return cmp.Or(ctx.Err(), g.Err())
	}
	if err := pace(0); err != nil {
		return err
	}
	if v, ok := g.cfg.Storage.(logstore.Verifier); ok {
		entries, err := v.VerifyLog(g.store.storedAs, pace)
		if err != nil {
			return err
		}
		reportDamage(g, "entry files", g.store.damage.setEntries(entries))
	}
	found, err := g.snapshots.Verify(pace)
	reportDamage(g, "snapshots", found)
	return err
}

// reportDamage logs and counts newly found damage.
func reportDamage(g *Group, what string, found int) {
	if found > 0 {
		g.metrics.damageFound.Add(found)
		g.log.Warn(what+" of the group are damaged or missing on this member; check the disk", "files", found)
	}
}

// damage tracks the damaged entry files of a group. It is safe for concurrent use.
type damage struct {
	mu      sync.Mutex // guards entries
	entries []uint64   // the last damaged entry of each file
}

// setEntries records the result of logstore.Verifier, and returns the number of files that were not known to be damaged.
func (d *damage) setEntries(entries []uint64) (found int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	found = max(len(entries)-len(d.entries), 0)
	d.entries = entries
	return found
}

// refresh forgets the entries that have been compacted, publishes the number of damaged entry files and snapshots, and
// reports whether there are any.
func (d *damage) refresh(g *Group) bool {
	s := g.State()
	d.mu.Lock()
	d.entries = slices.DeleteFunc(d.entries, func(index uint64) bool { return index < s.LogFirst })
	n := len(d.entries)
	d.mu.Unlock()
	n += g.snapshots.Damaged()
	if n != s.DamagedLogFiles {
		g.state.update(func(s *State) {
			s.DamagedLogFiles = n
			g.metrics.damagedFiles.Set(int64(s.damagedFiles()))
		})
		if n == 0 {
			g.log.Info("the damaged files of the group have been replaced")
		}
	}
	return n > 0
}

// damagedFiles returns the number of files of all kinds that are damaged and not repaired yet.
func (s *State) damagedFiles() int { return s.DamagedParts + s.DamagedLogFiles }

// damageNote describes damaged entry files and snapshots. canPurge reports whether the state machine supports snapshots.
func (s *State) damageNote(canPurge bool, target core.Target) (notes reason.List) {
	if s.DamagedLogFiles == 0 {
		return nil
	}
	remedy := "it replaces them with a new snapshot; do not restart it until then"
	if !canPurge {
		remedy = "it cannot replace them, because the state machine is not a Snapshotter"
	}
	notes.Addf(status.CodeDataDamaged, "this member has %s in its log or its snapshots; %s; if this note stays and other members have the group, stop the node and run %s",
		humanize.Count(s.DamagedLogFiles, "damaged file"), remedy, target.Command("store delete DIR GROUP --yes"))
	return notes
}
