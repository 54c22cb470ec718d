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
	Read  replica.PartReader
	parts *groups.Parts
	// rolledBack reports that the log may once have had items beyond its end.
	rolledBack bool
}

// repairTimeout limits how long a read waits for a damaged part to be fetched from another member.
const repairTimeout = 10 * time.Second

// Set makes v a view of a replica at the group's time now. Reads of its parts fail once ctx is done. The caller must be in a query
// of the state machine.
func (v *View) Set(ctx context.Context, r *replica.Replica, parts *groups.Parts, now int64) {
	v.LogView, v.Types, v.Now = r.Log().View(), r.Schema().Types, max(now, r.Applied().Time)
	v.Read, v.parts, v.rolledBack = partReader(ctx, parts, repairTimeout), parts, r.History().RolledBack()
}

// ReadBestEffort makes reads of a damaged part fail immediately.
func (v *View) ReadBestEffort(ctx context.Context) { v.Read = partReader(ctx, v.parts, 0) }

// partReader returns a reader that waits for up to the timeout until a damaged part is repaired.
func partReader(ctx context.Context, parts *groups.Parts, timeout time.Duration) replica.PartReader {
	return func(key uint64, buf []byte, position int64) error {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		part, err := parts.Open(key)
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
		repair, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		switch err = part.Wait(repair); {
		case err == nil:
			_, err = part.ReadAt(buf, position)
			return err
		case repair.Err() == nil || ctx.Err() != nil:
			return err
		default:
			return fmt.Errorf("collections: no member has repaired the items from offset %d on: %w", key, damage)
		}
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
