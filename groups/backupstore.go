package groups

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	format "github.com/mosaik-go/mosaik/groups/internal/backup"
	"github.com/mosaik-go/mosaik/groups/internal/clock"
	"github.com/mosaik-go/mosaik/groups/internal/core"
	"github.com/mosaik-go/mosaik/groups/internal/host"
	"github.com/mosaik-go/mosaik/groups/internal/parts"
	"github.com/mosaik-go/mosaik/groups/internal/snap"
	"github.com/mosaik-go/mosaik/groups/internal/transfer"
	"github.com/mosaik-go/mosaik/groups/internal/wire"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/humanize"
	"github.com/mosaik-go/mosaik/internal/node/restoring"
)

// BackupInfo describes a backup.
type BackupInfo struct {
	Group     id.ID
	Name      string // name of the group; empty if unknown
	Signature id.ID  // signature of the state machine; zero if unknown
	History   string // short name of the history, as in Status
	Commands  string // codec and type of the commands
	Index     Index  // index of the last command in the backup
	Taken     time.Time

	// Replay is the number of commands that the backup stores as commands instead of as part of the state. They come
	// from the log of a stopped node. A group that starts from the backup applies them, which requires a state machine
	// with the same signature.
	Replay Index
}

// String returns a one-line description of the backup.
func (b BackupInfo) String() string {
	text := fmt.Sprintf("backup of group %s after %s, taken at %s", b.Group.Short(), humanize.Count(b.Index, "command"), b.Taken.Format(time.RFC3339))
	if b.Replay > 0 {
		text += ", " + humanize.Number(b.Replay) + " of them to be replayed"
	}
	return text
}

// ErrStored indicates that a store already contains the group.
var ErrStored = host.ErrNotEmpty

// CheckBackup reads and verifies a whole backup and returns its description. The error wraps [ErrBadBackup]
// if the backup is damaged or truncated.
func CheckBackup(r io.Reader) (BackupInfo, error) {
	in, err := format.NewReader(r)
	if err != nil {
		return BackupInfo{}, fmt.Errorf("groups: check backup: %w", err)
	}
	info, err := readInfo(in)
	if err != nil {
		return BackupInfo{}, fmt.Errorf("groups: check backup: %w", err)
	}
	return info, nil
}

// readInfo reads and verifies the rest of a backup and returns its description.
func readInfo(in *format.Reader) (BackupInfo, error) {
	for {
		if _, err := in.Next(); errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			return BackupInfo{}, err
		}
	}
	return infoOf(in), nil
}

// infoOf describes a backup that has been read to its end.
func infoOf(in *format.Reader) BackupInfo {
	h := &in.Header
	return BackupInfo{
		Group: h.Group, Name: h.Name, Signature: h.Signature, History: h.History, Commands: h.Commands, Taken: h.Taken,
		Index: Index(in.Last()), Replay: Index(in.Last() - h.Index),
	}
}

// BackupStore reads a group from the store of a stopped node and writes a backup to w, in the format of [Group.Backup].
// It returns the index of the last command. It does not modify the store.
//
// The backup includes the whole log. If several nodes are available, choose as for [RecoverStore]: the log with the
// highest term and, within that term, the highest index. BackupStore needs no state machine. It writes the commands
// that follow the stored snapshot as commands, and a group that starts from the backup applies them.
func BackupStore(ctx context.Context, store logstore.Store, group id.ID, w io.Writer) (Index, error) {
	return backupStore(ctx, store, group, w, func(*format.Header, logstore.Log, []snap.PartRef) error { return nil })
}

// SalvageStore is like [BackupStore], but replaces damaged and missing [Parts] with empty parts instead of failing. It
// returns a description of each, such as "the items at offsets 410 to 819".
func SalvageStore(ctx context.Context, store logstore.Store, group id.ID, w io.Writer) (last Index, missing []string, err error) {
	last, err = backupStore(ctx, store, group, w, func(h *format.Header, log logstore.Log, refs []snap.PartRef) error {
		stored := parts.Stored(log.Images())
		err := h.SkipDamaged(refs, func(ref snap.PartRef) (bool, error) {
			if stored == nil || ctx.Err() != nil {
				return false, context.Cause(ctx)
			}
			err := parts.CopyStored(io.Discard, stored, ref.Hash)
			if errors.Is(err, parts.ErrNoCopy) {
				return true, nil
			}
			return false, err
		})
		for _, m := range h.Missing {
			missing = append(missing, m.Describe(h.Name))
		}
		return err
	})
	return last, missing, err
}

// partFilter may modify the header and the parts of a backup before they are written.
type partFilter func(*format.Header, logstore.Log, []snap.PartRef) error

func backupStore(ctx context.Context, store logstore.Store, group id.ID, w io.Writer, filter partFilter) (Index, error) {
	op := "groups: back up " + group.Short()
	var last uint64
	note, err := host.ReadNote(store, group)
	if err != nil {
		return 0, fmt.Errorf("%s: %w", op, err)
	}
	err = withOfflineLog(store, group, func(o *core.Offline, log logstore.Log) (err error) {
		stored := StoredGroup{Group: cmp.Or(note.ID, group), Name: note.Name}
		stored.fill(o, log)
		if stored.Self.IsZero() {
			return errors.New(stored.Why)
		}
		last, err = writeStoredBackup(ctx, log, &stored, w, filter)
		return err
	})
	if err != nil {
		return 0, fmt.Errorf("%s: %w", op, err)
	}
	return Index(last), nil
}

func writeStoredBackup(ctx context.Context, log logstore.Log, stored *StoredGroup, w io.Writer, filter partFilter) (last uint64, err error) {
	var out *format.Writer
	started := func(state io.Reader, refs []snap.PartRef, index core.Index, at clock.Time) (err error) {
		h := &format.Header{
			ID: id.Random(), Group: stored.Group, Name: stored.Name, History: stored.History, Index: index, State: state != nil, Commands: stored.Schema,
			Schema: log.Schema(), Taken: time.Now().UTC(), Time: at.UTC(), Timed: true, From: []format.Ancestor{}, Parts: len(refs),
		}
		for _, a := range stored.Lineage {
			if a.How != MergedInto {
				h.From = append(h.From, format.Ancestor{History: a.History, Commands: uint64(a.Commands), How: uint8(a.How), Lossy: a.Lossy})
			}
		}
		if storedSchema, err := decodeSchema(h.Schema); err == nil {
			h.Signature = storedSchema.signature
		}
		refs = slices.Clone(refs)
		if err := filter(h, log, refs); err != nil {
			return err
		}
		if out, err = format.NewWriter(w, h); err != nil || state == nil {
			return err
		}
		if err := writeStoredParts(ctx, out, log, refs); err != nil {
			return err
		}
		_, err = io.Copy(out, format.Cancelable(ctx, state))
		return err
	}
	var types wire.Types
	call := func(it *core.Item, term uint64) error {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if it.Types != types {
			types = it.Types
			if err := out.WriteCall(format.Call{First: it.First, Term: term, Time: it.Time.UTC(), Payload: []byte(types)}); err != nil {
				return err
			}
		}
		return out.WriteCall(format.Call{First: it.First, Term: term, Count: it.Count, Time: it.Time.UTC(), Payload: it.Payload})
	}
	if _, err := host.ReadOffline(log, started, call); err != nil {
		return 0, err
	}
	if out == nil { // the log has neither a snapshot nor commands
		if err := started(nil, nil, 0, 0); err != nil {
			return 0, err
		}
	}
	return out.Last(), out.Close()
}

// writeStoredParts copies the parts of a snapshot from the store to a backup.
func writeStoredParts(ctx context.Context, out *format.Writer, log logstore.Log, refs []snap.PartRef) error {
	store := parts.Stored(log.Images())
	if store == nil && len(refs) > 0 {
		return errors.New("the snapshot has parts, but the store does not support them")
	}
	for _, ref := range refs {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if err := out.WritePart(ref, func(w io.Writer) error { return parts.CopyStored(w, store, ref.Hash) }); err != nil {
			return err
		}
	}
	return nil
}

// storedBackup describes the restored backup from which the group will be bootstrapped. It returns nil if log has none.
func storedBackup(log logstore.Log) (*BackupInfo, error) {
	image, err := transfer.OpenBackup(log.Images())
	if err != nil || image == nil {
		return nil, err
	}
	defer image.Close()
	in, err := format.NewRestoredReader(io.NewSectionReader(image, 0, image.Size()))
	if err != nil {
		return nil, err
	}
	info, err := readInfo(in)
	return &info, err
}

// DeleteStored deletes a group from the store of a stopped node: its log, its snapshots and parts, and any backup
// written by [RestoreAll]. If the node joins the group again, it is a new member and fetches the state from the other
// members. If no other node has the group, its commands are lost. A store that is a [logstore.Eraser] also deletes a
// group whose log is damaged.
func DeleteStored(ctx context.Context, store logstore.Store, group id.ID) error {
	op := "groups: delete " + group.Short()
	if ctx.Err() != nil {
		return fmt.Errorf("%s: %w", op, context.Cause(ctx))
	}
	unfinished, err := restoring.Load(store)
	if err == nil {
		err = host.Forget(store, group)
	}
	if _, ok := unfinished[group]; ok && err == nil {
		err = restoring.Remove(store, group)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", op, err)
	}
	return nil
}
