package member

import (
	"context"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/engine"
	"github.com/mosaik-go/mosaik/collections/internal/exchange"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/internal/base/chans"
	"github.com/mosaik-go/mosaik/internal/bridge/groupformat"
)

// guardTimeout is the time after a change of format until which closing waits for the snapshot that replaces the log's guard.
const guardTimeout = 2 * time.Second

// formatGuard is a guard that this process has added to the local log.
type formatGuard struct {
	added   time.Time
	removed chan struct{}
}

// formats implements groupformat.Formats.
type formats struct {
	instance *instance
	base     replica.Format
}

// Formats implements groupformat.VersionChecker.
func (m *stateMachine) Formats() groupformat.Formats { return formats{m.instance, baseFormat(m.kind)} }

// baseFormat returns the highest format that excludes no release from a kind of collection.
func baseFormat(k engine.Kind) replica.Format {
	switch k.Rows {
	case replica.KindQueue:
		return 0
	case replica.KindLog, replica.KindKeyedLock:
		return replica.FormatDeduplicated
	default:
		return replica.FormatManaged
	}
}

func (formats) Latest() uint8 { return uint8(replica.LatestFormat) }

func (f formats) OfCommand(command []byte, floor uint8) uint8 {
	if format := replica.CommandFormat(command, max(replica.Format(floor), f.base)); format > f.base {
		return uint8(format)
	}
	return floor
}

func (formats) OfSnapshot(prefix []byte) uint8 { return uint8(replica.SnapshotFormat(prefix)) }

func (f formats) SetGuarded(guarded bool) {
	if guarded {
		f.instance.guard.CompareAndSwap(nil, &formatGuard{time.Now(), make(chan struct{})})
		return
	}
	g := f.instance.guard.Swap(nil)
	if g == nil || f.instance.formatLogged.Load() { // a guard from an earlier run may have blocked a rollback
		f.instance.memory.log.Info("a snapshot has replaced the format guard: all releases that support the format can open the collection")
	}
	if g != nil {
		close(g.removed)
	}
}

// awaitUnguarded delays closing until all releases that support the format can open the local store again. The data is safe
// without that, so a timeout is not an error.
func (i *instance) awaitUnguarded(ctx context.Context) {
	g := i.guard.Load()
	if g == nil {
		return
	}
	ctx, cancel := context.WithDeadline(ctx, g.added.Add(guardTimeout))
	defer cancel()
	chans.Wait(ctx, g.removed)
}

// hasHeldData reports whether the collection has been written to. Configuring a new queue does not count.
func (m *stateMachine) hasHeldData() bool {
	if m.kind.Rows == replica.KindQueue {
		return m.data.Size() > 0 || m.data.Token() > 0 || m.data.HasSchedules()
	}
	return m.data.Changed() > 0
}

// logFormat logs that a command has raised the format.
func (m *stateMachine) logFormat() {
	if f, log := m.data.Format(), m.instance.memory.log; f > baseFormat(m.kind) && log != nil {
		m.instance.formatLogged.Store(true)
		log.Info("the collection's format has changed, which limits rollbacks", "format", int(f), "detail", exchange.Formats[f].Rejection)
	}
}
