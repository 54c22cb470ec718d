package groups

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/mosaik-go/mosaik/groups/backup"
	format "github.com/mosaik-go/mosaik/groups/internal/backup"
	"github.com/mosaik-go/mosaik/groups/internal/host"
	"github.com/mosaik-go/mosaik/groups/internal/parts"
	"github.com/mosaik-go/mosaik/groups/internal/transfer"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/fileutil"
	"github.com/mosaik-go/mosaik/internal/base/names"
	"github.com/mosaik-go/mosaik/internal/bridge/rollback"
	"github.com/mosaik-go/mosaik/internal/node/restoring"
)

// RestoreOptions configures [RestoreAll]. The zero value restores all groups of a complete backup.
type RestoreOptions struct {
	// Only selects groups as [backup.Manifest.Find] does. If it is empty, all groups in [backup.Manifest.Groups] are restored.
	Only []string
	// AllowIncomplete accepts a backup in which saving a group has failed. Such a group starts empty. Only implies it.
	AllowIncomplete bool
	// Progress is called often with the number of bytes that were read of a group, unless it is nil.
	Progress func(g *backup.Group, read int64)
}

// RestoreAll writes the groups of a backup into the store of a stopped node, and returns their descriptions. It streams the
// backup, and verifies all selected groups before it restores any of them. If it fails, it has restored no group. The error
// wraps [ErrStored] if the store already contains one of them.
//
// When the node starts and joins a group, the group is bootstrapped from the backup, as with [StartFrom], without waiting for
// earlier members that are unreachable. If the group exists on reachable nodes, the node joins it and discards the backup. If
// [ExpectMembers] is greater than 1, restore the backup on all nodes, or at least on a quorum.
//
// If the process or the store fails during a restore, mosaik.New and [Join] reject the store, provided that it is a
// [logstore.Notebook]. Repeat the restore, or abandon it by calling [DeleteStored] for its groups, which [InspectStore] reports
// with an error.
//
// If other nodes have already bootstrapped one of the groups with an empty state, the node keeps the backup and waits. The group's
// [Status] names those nodes.
//
// Check the [backup.Manifest.Warnings] afterwards.
//
// The holders of the locks and jobs in the backup lose their leases, and fencing tokens continue above the lost ones.
func RestoreAll(ctx context.Context, store logstore.Store, from *backup.Reader, opts RestoreOptions) (_ []BackupInfo, err error) {
	var txn *restoreTxn
	defer func() {
		if err == nil {
			return
		}
		if txn != nil {
			err = errors.Join(err, txn.abort())
		}
		err = fmt.Errorf("groups: restore backup: %w", err)
	}()
	selected, err := opts.selection(from.Manifest())
	if err != nil {
		return nil, err
	}
	txn, err = beginRestore(store, selected)
	if err != nil {
		return nil, err
	}
	for {
		g, err := from.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return nil, err
		}
		if _, ok := selected[g.ID]; !ok {
			continue
		}
		content := io.Reader(from)
		if opts.Progress != nil {
			content = fileutil.ProgressReader(from, func(read int64) { opts.Progress(g, read) })
		}
		in, err := format.NewReader(format.Cancelable(ctx, content))
		if err == nil {
			err = txn.stage(ctx, g.ID, in, rollback.Reader{Reader: content, Size: g.File.Size})
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %w", g.Label(), err)
		}
	}
	if _, err := opts.selection(from.Manifest()); err != nil { // the manifest of an archive is complete only now
		return nil, err
	}
	return txn.commit()
}

// selection returns the groups to restore.
func (o *RestoreOptions) selection(m *backup.Manifest) (restoring.Groups, error) {
	selected := make(restoring.Groups)
	for _, name := range o.Only {
		g, err := m.Find(name)
		if err != nil {
			return nil, err
		}
		selected[g.ID] = g.Name
	}
	if len(selected) > 0 {
		return selected, nil
	}
	for _, omitted := range m.Omitted {
		if omitted.Failed && !o.AllowIncomplete {
			return nil, fmt.Errorf("%w as a whole: saving %s failed, so that group would start empty", ErrBadBackup, omitted.Label())
		}
	}
	for i := range m.Groups {
		selected[m.Groups[i].ID] = m.Groups[i].Name
	}
	return selected, nil
}

// BackupIn returns a source that reads one group of the backup at path; see [backup.Open] and [backup.Manifest.Find]. An empty
// group selects the only group, as in a file that [Group.Backup] has written. The backup need not exist on every node, and the group
// that starts from it may have another name. As with [RestoreAll], the holders of a collection's locks and jobs lose their leases.
func BackupIn(path, group string) Source {
	s := BackupFrom(func(context.Context) (io.ReadCloser, error) {
		r, err := backup.Open(path)
		if err != nil {
			return nil, err
		}
		name := group
		if m := r.Manifest(); name == "" && len(m.Groups) == 1 && len(m.Earlier) == 0 {
			name = m.Groups[0].ID.String()
		}
		if _, err := r.SkipTo(name); err != nil {
			return nil, errors.Join(err, r.Close())
		}
		return r, nil
	})
	s.rollsBack = true
	return s
}

// restoreGroup implements bridge.Groups.Restore.
func restoreGroup(ctx context.Context, store logstore.Store, group id.ID, r io.Reader) (rollback.Restored, error) {
	const op = "groups: restore backup"
	in, err := format.NewReader(format.Cancelable(ctx, r))
	if err != nil {
		return rollback.Restored{}, fmt.Errorf("%s: %w", op, err)
	}
	group = cmp.Or(group, in.Header.Group)
	txn, err := beginRestore(store, restoring.Groups{group: names.Clean(in.Header.Name)})
	if err != nil {
		return rollback.Restored{}, fmt.Errorf("%s: %w", op, err)
	}
	var all []BackupInfo
	err = txn.stage(ctx, group, in, r)
	if err == nil {
		all, err = txn.commit()
	}
	if err != nil {
		return rollback.Restored{}, fmt.Errorf("%s: %w", op, errors.Join(err, txn.abort()))
	}
	return rollback.Restored{Group: all[0].Group, Index: uint64(all[0].Index), Taken: all[0].Taken}, nil
}

// stagedRestore is a verified backup in a store that had no data of its group. It has no effect until it is committed.
type stagedRestore struct {
	store  logstore.Store
	group  id.ID
	info   BackupInfo
	images logstore.Images
	image  logstore.ImageWriter
	meta   []byte // of image
}

// stage copies the backup of a group into the store. r is the source of in.
func (t *restoreTxn) stage(ctx context.Context, group id.ID, in *format.Reader, r io.Reader) error {
	s := &stagedRestore{store: t.store, group: group}
	source, rollsBack := r.(rollback.Reader)
	if rollsBack {
		s.meta = []byte(transfer.RollbackMeta)
		in.Header.KeepExpired = rollback.RetentionOf(ctx).Keep
	}
	err := withLog(t.store, group, func(log logstore.Log) (err error) {
		s.images = log.Images()
		s.image, err = host.Restore(log)
		if err == nil {
			t.staged = append(t.staged, s)
		}
		return err
	})
	if err == nil {
		err = s.copy(ctx, in, source.Size)
	}
	if err != nil {
		return fmt.Errorf("group %s: %w", group.Short(), err)
	}
	s.info = infoOf(in)
	return nil
}

// copy writes the backup to the store. size is the size of its file, or zero if it is unknown.
func (s *stagedRestore) copy(ctx context.Context, in *format.Reader, size int64) (err error) {
	var store logstore.Parts
	if in.Header.Parts > 0 {
		size = 0 // parts stay on disk, so the size of the file says nothing about the memory that the group needs
		store, err = parts.Enable(s.images)
		if err != nil {
			return err
		}
	}
	importer := parts.NewImporter(store)
	image, finish := withInspection(ctx, s.image, size)
	defer finish()
	err = format.CopyWithoutParts(image, in, importer.Add)
	return asBadBackup(cmp.Or(err, importer.Wait()))
}

// asBadBackup makes the error for a part that does not match its hash wrap [ErrBadBackup].
func asBadBackup(err error) error {
	if errors.Is(err, parts.ErrWrongContent) {
		return fmt.Errorf("%w: %w", ErrBadBackup, err)
	}
	return err
}

func (s *stagedRestore) commit() error {
	err := s.image.Commit(s.meta)
	if err == nil {
		err = host.WriteNote(s.store, s.group, host.Note{Name: s.info.Name, ID: s.group, Restored: true})
	}
	if err != nil {
		return fmt.Errorf("group %s: %w", s.group.Short(), err)
	}
	return nil
}

// discard removes the backup from the store, even if it is committed.
func (s *stagedRestore) discard() error {
	s.image.Abort()
	return transfer.Forget(s.images)
}

// checkNotStored returns [ErrStored] if store contains the group under one of its former ids.
func checkNotStored(store logstore.Store, group id.ID) error {
	l, ok := store.(logstore.Lister)
	if !ok {
		return nil
	}
	all, err := l.Groups()
	for _, g := range all {
		note, failed := host.ReadNote(store, g)
		err = errors.Join(err, failed)
		if note.ID == group {
			return ErrStored
		}
	}
	return err
}
