package logread

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
)

// View is an immutable view of the items in the local replica. Reading it does not block the state machine.
type View struct {
	replica.LogView
	// Types holds the versions of the value type; see replica.Schema.Types.
	Types []string
	// Now is the group's time at which the view was taken, in Unix nanoseconds.
	Now int64
	// Read reads the parts. It fails with groups.ErrNoPart if a part has been removed since the view was taken.
	Read replica.PartReader

	ctx           context.Context
	parts         *groups.Parts
	repairTimeout time.Duration
	// rolledBack reports that the log may once have had items beyond its end.
	rolledBack bool
}

// repairTimeout limits how long a read waits for a damaged part to be fetched from another member.
const repairTimeout = 10 * time.Second

// Set makes v a view of a log at the group's time now. rolledBack is replica.History.RolledBack. Reads of the parts fail once ctx is
// done. Set does not take the replica itself, because this package and its importers would then compile the replica's B-trees.
func (v *View) Set(ctx context.Context, log replica.LogView, parts *groups.Parts, types []string, now int64, rolledBack bool) {
	v.LogView, v.Types, v.Now = log, types, now
	v.Read, v.ctx, v.parts, v.repairTimeout, v.rolledBack = v.read, ctx, parts, repairTimeout, rolledBack
}

// ReadBestEffort makes reads of a damaged part fail immediately.
func (v *View) ReadBestEffort() { v.repairTimeout = 0 }

// read is a replica.PartReader that allocates its results.
func (v *View) read(key uint64, position, size int) ([]byte, error) {
	buf := make([]byte, size)
	return buf, v.fill(key, buf, int64(position))
}

// fill fills buf from a position of a part. If the part is damaged, it waits for the repair.
func (v *View) fill(key uint64, buf []byte, position int64) error {
	if v.ctx.Err() != nil {
		return context.Cause(v.ctx)
	}
	part, err := v.parts.Open(key)
	if err != nil {
		return err
	}
	defer part.Close()
	if part.Size() == 0 { // see backup.SkipDamaged
		return fmt.Errorf("collections: the items in the part that starts at offset %d are lost, because the log was restored from a backup that lacks them", key)
	}
	_, damage := part.ReadAt(buf, position)
	if !errors.Is(damage, groups.ErrPartDamaged) {
		return damage
	}
	repair, cancel := context.WithTimeout(v.ctx, v.repairTimeout)
	defer cancel()
	switch err = part.Wait(repair); {
	case err == nil:
		_, err = part.ReadAt(buf, position)
		return err
	case repair.Err() == nil || v.ctx.Err() != nil:
		return err
	default:
		return fmt.Errorf("collections: no member has repaired the items from offset %d on: %w", key, damage)
	}
}

// diverges reports whether a position identifies a previous item that the view lacks, other than a trimmed item.
func (v *View) diverges(p Position) (bool, error) {
	if p.Time == 0 || p.Offset > v.Next() {
		return p.Time != 0, nil
	}
	t, err := v.TimeBefore(v.Read, p.Offset)
	return err == nil && t != 0 && t != p.Time, err
}
