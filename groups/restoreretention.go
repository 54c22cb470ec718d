package groups

import (
	"cmp"
	"context"
	"io"
	"sync"

	format "github.com/mosaik-go/mosaik/groups/internal/backup"
	"github.com/mosaik-go/mosaik/groups/internal/snap"
	"github.com/mosaik-go/mosaik/groups/internal/transfer"
	"github.com/mosaik-go/mosaik/internal/rollback"
)

// rollbackMeta returns the metadata with which the backup in a rollback.Reader is stored.
func rollbackMeta(ctx context.Context) []byte {
	if rollback.RetentionOf(ctx).Keep {
		return []byte(transfer.KeepExpiredMeta)
	}
	return []byte(transfer.RollbackMeta)
}

// withInspection returns a writer that passes a backup without parts to dst, and to the rollback.Retention of ctx. The caller
// must call finish, which waits for the inspection.
func withInspection(ctx context.Context, dst io.Writer) (_ io.Writer, finish func()) {
	inspect := rollback.RetentionOf(ctx).Inspect
	if inspect == nil {
		return dst, func() {}
	}
	r, w := io.Pipe()
	var reading sync.WaitGroup
	reading.Go(func() {
		g, err := readForInspection(r)
		if err == nil { // otherwise the writer has failed, and reports why
			inspect(g)
		}
		_, _ = io.Copy(io.Discard, r)
	})
	return io.MultiWriter(dst, w), func() {
		_ = w.Close()
		reading.Wait()
	}
}

// readForInspection reads a backup without parts up to its state.
func readForInspection(r io.Reader) (rollback.Group, error) {
	in, err := format.NewRestoredReader(r)
	if err != nil {
		return rollback.Group{}, err
	}
	h := &in.Header
	g := rollback.Group{Name: h.Name, Time: h.Taken}
	if h.State && h.From == nil { // only the backup of a stopped node has ancestors and commands
		g.Time, g.State = cmp.Or(h.Time, h.Taken), in
	}
	return g, in.ReadParts(func(snap.PartRef, io.Reader) error { return nil })
}
