package restorecmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/daemon"
	"github.com/mosaik-go/mosaik/cmd/mosaik/internal/storecmd"
	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/groups/backup"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/app/jsoncollection"
	"github.com/mosaik-go/mosaik/internal/app/metastore"
	"github.com/mosaik-go/mosaik/internal/base/fileutil"
	"github.com/mosaik-go/mosaik/internal/bridge"
	"github.com/mosaik-go/mosaik/internal/bridge/rollback"
)

// restoreRunning restores one collection into the storage nodes of a network.
func restoreRunning(ctx context.Context, from *backup.Reader, f *flags, p *progress, out io.Writer) error {
	all := from.Manifest().Groups
	if len(f.only) == 0 && len(all) != 1 {
		return errors.New("--network requires --only, which names the collection to restore")
	}
	g, err := from.SkipTo(append(f.only, all[0].ID.String())[0])
	if err != nil {
		return err
	}
	kind, name, _ := strings.Cut(g.Name, " ")
	if jsoncollection.KindOf(kind) == nil {
		return fmt.Errorf("%s is not a collection; restore it with --data, or with groups.StartFrom in its program", g.Label())
	}
	key, err := metastore.ParseKey(kind, cmp.Or(f.as, name))
	if err != nil {
		return err
	}
	// The name does not depend on the run, so that a repeated command replaces or continues an interrupted restore.
	dir := filepath.Join(f.scratch, "mosaik-restore-"+id.Of(f.network+"\n"+key.String()).Short())
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return fmt.Errorf("--scratch: %w", err)
	}
	store, err := storecmd.OpenStore(filepath.Join(dir, daemon.StoreName))
	if err != nil {
		return err
	}
	summary := key.Kind + " " + key.Name + ": continued an unfinished restore"
	r := metastore.Restore{Key: key, Scratch: store, MinSize: g.File.Size, Waiting: p.Waiting, Load: func(group id.ID) error {
		content := fileutil.ProgressReader(from, func(n int64) { p.reading(g, n) })
		info, err := bridge.Groups.Restore(ctx, store, group, rollback.Reader{Reader: content, Size: g.File.Size})
		summary = describe(key.Kind+" "+key.Name, info.Index, info.Taken)
		for err == nil { // an archive is known to be complete only at its end
			_, err = from.Next()
		}
		if err == io.EOF {
			return nil
		}
		return err
	}}
	restore := func(waitCtx context.Context, s *metastore.Store) error {
		deadline, _ := waitCtx.Deadline()
		r.Timeout = time.Until(deadline)
		_, err = s.Restore(ctx, r)
		return err
	}
	earlier := hasGroups(ctx, &r)
	runErr := f.nodes.Run(ctx, f.network, restore, f.nodes.DefaultIdentity(filepath.Join(dir, "node.key")), mosaik.WithTags(metastore.RestoreTag))
	closeErr := store.Close()
	if errors.Is(err, metastore.ErrRestoreUnfinished) || earlier && r.Timeout == 0 {
		return fmt.Errorf("%w; keep %s, and repeat the command", cmp.Or(err, runErr), dir)
	}
	if err := errors.Join(runErr, closeErr, os.RemoveAll(dir)); err != nil {
		return err
	}
	fmt.Fprintf(out, "%s\nrestored the %v on the running nodes\n", summary, key)
	return nil
}

// hasGroups reports whether the scratch store may hold an unfinished restore.
func hasGroups(ctx context.Context, r *metastore.Restore) bool {
	stored, err := groups.InspectStore(ctx, r.Scratch)
	return err != nil || len(stored) > 0
}
