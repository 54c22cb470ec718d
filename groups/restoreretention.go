package groups

import (
	"cmp"
	"context"
	"errors"
	"io"
	"sync"
	"time"

	format "github.com/mosaik-go/mosaik/groups/internal/backup"
	"github.com/mosaik-go/mosaik/groups/internal/snap"
	"github.com/mosaik-go/mosaik/internal/bridge/rollback"
)

// withInspection returns a writer that passes a backup without parts to dst, and to the rollback.Retention of ctx. size becomes
// rollback.Group.Size. The caller must call finish, which waits for the inspection.
func withInspection(ctx context.Context, dst io.Writer, size int64) (_ io.Writer, finish func()) {
	inspect := rollback.RetentionOf(ctx).Inspect
	if inspect == nil {
		return dst, func() {}
	}
	r, w := io.Pipe()
	var reading sync.WaitGroup
	reading.Go(func() {
		g, err := readForInspection(r)
		if err == nil { // otherwise the writer has failed, and reports why
			g.Size = size
			inspect(g)
		}
		_, _ = io.Copy(io.Discard, r)
	})
	return io.MultiWriter(dst, w), func() {
		_ = w.Close()
		reading.Wait()
	}
}

// readForInspection reads a backup without parts up to its state, or to its end if commands may follow the state.
func readForInspection(r io.Reader) (rollback.Group, error) {
	in, err := format.NewRestoredReader(r)
	if err != nil {
		return rollback.Group{}, err
	}
	h := &in.Header
	if h.State && h.From == nil { // only the backup of a stopped node has ancestors and commands
		g := rollback.Group{Name: h.Name, Time: cmp.Or(h.Time, h.Taken), State: in}
		return g, in.ReadParts(func(snap.PartRef, io.Reader) error { return nil })
	}
	latest, err := latestTime(in) // the node may have stopped long before the backup was taken
	return rollback.Group{Name: h.Name, Time: cmp.Or(latest, h.Taken)}, err
}

// latestTime reads a backup to its end, and returns the latest group time in it, or the zero time.
func latestTime(in *format.Reader) (time.Time, error) {
	latest := in.Header.Time
	for {
		switch call, err := in.Next(); {
		case errors.Is(err, io.EOF):
			return latest, nil
		case err != nil:
			return time.Time{}, err
		case call.Time.After(latest):
			latest = call.Time
		}
	}
}
