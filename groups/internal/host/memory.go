package host

import (
	"time"

	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/internal/policy/memory"
)

// entryMemory estimates the bytes that an entry or an applied command needs besides its data.
const entryMemory = 128

// cachingLog is a log on disk that caches recent entries.
type cachingLog interface {
	// LimitCache limits the cache to a size in bytes, and returns its size and its number of entries.
	LimitCache(bytes int64) (size int64, entries int)
}

// logMemory is the loop's state for keeping the log within the node's memory budget.
type logMemory struct {
	told   core.Memory // the value that the engine has
	warned bool        // about the compaction of a log that a merge may need
}

// wake makes the loop run, also if the group is quiescent.
func (g *Group) wake() { g.post(func(b *batch) { b.wake = true }) }

// checkMemory runs before each flush on a node with a memory limit. It keeps the log within its share, and reports to the engine
// whether the memory is full.
func (l *loop) checkMemory(now time.Duration) {
	m := core.Memory{Full: l.svc.node.Memory.Full()}
	if log, ok := l.store.log.(cachingLog); ok {
		size, entries := log.LimitCache(l.logCache.Share())
		l.logCache.SetSize(size + int64(entries)*entryMemory)
	} else if !l.cfg.Engine.Durable && l.cfg.Engine.Snapshots {
		m.LogShare = l.memoryLogShare()
	}
	if m != l.logMemory.told {
		l.logMemory.told = m
		l.engine.SetMemory(now, m)
	}
}

// memoryLogShare accounts for a log in memory, and returns the value for core.Memory.LogShare.
func (l *loop) memoryLogShare() int64 {
	log, s := l.store.log, l.State()
	first, _ := log.FirstIndex()
	last, _ := log.LastIndex()
	size := log.Size() + int64(last+1-first)*entryMemory
	l.logCache.ShrinkLast(s.MergeNeedsLog())
	l.logCache.SetSize(size)
	share := l.logCache.Share()
	if size <= share {
		return 0
	}
	if s.MergeNeedsLog() && !l.logMemory.warned {
		l.logMemory.warned = true
		l.log.Warn("compacting the log to stay within the memory limit; if this group of fewer than three voters meets another history, "+
			"a merge can lose commands", "size", size)
	}
	const fill = 0.75 // the part of its share that a compacted log keeps, so that it can grow for a while
	target := max(int64(float64(log.Size())/float64(size)*float64(share)*fill), 1)
	// Each update would keep the group from quiescing. The previous value may exceed the target only by less than the room that fill leaves.
	told := l.logMemory.told.LogShare
	if closeEnough := told >= target/2 && told <= target+target/8; told != 0 && closeEnough {
		return told
	}
	return target
}

// memoryWatcher wakes the groups of a node when its memory becomes full or recovers, so that they announce it to their peers.
type memoryWatcher struct{ wasFull bool }

func (w *memoryWatcher) check(budget *memory.Budget, groups func() []*Group) {
	if full := budget.Full(); full != w.wasFull {
		w.wasFull = full
		for _, g := range groups() {
			g.wake()
		}
	}
}
