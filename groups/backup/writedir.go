package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"regexp"
	"slices"
	"strings"
	"unicode"

	"github.com/mosaik-go/mosaik"
	"github.com/mosaik-go/mosaik/groups/internal/capture"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/filelock"
	"github.com/mosaik-go/mosaik/internal/base/fileutil"
	"github.com/mosaik-go/mosaik/internal/base/humanize"
	"github.com/mosaik-go/mosaik/internal/base/platform"
	"github.com/mosaik-go/mosaik/internal/bridge/backupprogress"
)

const (
	lockName        = ".lock"
	incrementSuffix = ".increment"
	// firstRunName marks a directory whose increments have never had a manifest, so they are from an interrupted backup.
	firstRunName = ".first-run"
)

// incrementName matches the files that an incremental backup writes, including incomplete ones.
var incrementName = regexp.MustCompile(`[0-9a-f]{10}\.[0-9a-f]{10}\.increment(\.part)?$`)

// WriteDir saves all groups that the node has joined at one point in time, and writes them to a directory, which it
// creates if needed. Without [Incremental], each group's file is complete by itself, and no file is overwritten.
//
// If a group cannot be saved, an incremental backup fails and leaves the earlier backup in place. Any other backup
// saves the remaining groups, and returns their manifest together with an error. Check [Manifest.Warnings] after a
// success.
//
// If the node's store has a group that is not joined, not excluded and not replaced by a successor, every backup saves
// the other groups, and returns their manifest together with an error.
func WriteDir(ctx context.Context, net *mosaik.Network, dir string, opts ...Option) (*Manifest, error) {
	w := &dirWriter{directory: directory(dir)}
	defer w.unlock()
	m, err := w.write(ctx, net, applyOptions(opts))
	if err != nil {
		err = fmt.Errorf("backup: %w", err)
	}
	return m, err
}

// dirWriter writes one backup to a directory.
type dirWriter struct {
	directory
	lock *os.File
	old  *Manifest // the backup that the directory had; empty if there was none
}

func (w *dirWriter) write(ctx context.Context, net *mosaik.Network, o options) (*Manifest, error) {
	reject := func(capture.Group) error { return nil }
	if !o.incremental {
		reject = w.rejectExisting
	}
	if err := w.loadOld(); err != nil {
		return nil, err
	}
	c, err := takeCut(ctx, net, o, reject)
	if err != nil {
		return nil, err
	}
	defer c.close()
	if err := w.acquire(); err != nil {
		return nil, err
	}
	write := w.writeComplete
	if o.incremental {
		write = w.writeIncremental
	}
	m, err := write(ctx, c)
	if err == nil {
		err = c.checkComplete()
	}
	return m, err
}

func (w *dirWriter) loadOld() (err error) {
	w.old, err = w.readManifest()
	if errors.Is(err, fs.ErrNotExist) {
		w.old, err = new(Manifest), w.checkNoIncrements()
	} else if errors.Is(err, ErrDamaged) {
		err = fmt.Errorf("%s: %w; use a new directory", w.directory, err)
	}
	return err
}

// checkNoIncrements fails if the directory has lost its manifest, because its increments would be removed as obsolete.
func (w *dirWriter) checkNoIncrements() error {
	entries, err := os.ReadDir(string(w.directory))
	has := func(suffix string) bool {
		return slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return strings.HasSuffix(e.Name(), suffix) })
	}
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case has(incrementSuffix) && !has(firstRunName):
		return fmt.Errorf("%s has the files of an incremental backup, but no %s; they are kept, so use a new directory", w.directory, ManifestName)
	}
	return err
}

// acquire creates and locks the directory. It fails if another backup has changed the directory since loadOld.
func (w *dirWriter) acquire() (err error) {
	if err := platform.MkdirAllSynced(string(w.directory), 0o700); err != nil {
		return err
	}
	if w.lock, err = os.OpenFile(w.path(lockName), os.O_RDWR|os.O_CREATE, 0o600); err != nil {
		return err
	}
	busy := fmt.Errorf("another backup is writing to %s", w.directory)
	if !filelock.TryLock(w.lock) {
		return busy
	}
	before := w.old.ID
	if err := w.loadOld(); err != nil || w.old.ID == before {
		return err
	}
	return busy
}

func (w *dirWriter) unlock() {
	if w.lock != nil {
		w.lock.Close()
	}
}

func (w *dirWriter) rejectExisting(g capture.Group) error {
	name := fileStem(g) + groupSuffix
	if old := w.old.find(g.ID); old != nil {
		name = old.File.Name
	}
	if _, err := os.Lstat(w.path(name)); err == nil {
		return fmt.Errorf("%s already exists; use a new directory for each backup, or --incremental", w.path(name))
	}
	return nil
}

// find returns a group of Groups or Earlier, or nil.
func (m *Manifest) find(group id.ID) *Group {
	for _, g := range m.all() {
		if g.ID == group {
			return g
		}
	}
	return nil
}

func (w *dirWriter) writeComplete(ctx context.Context, c *cut) (*Manifest, error) {
	m := c.manifest
	if slices.ContainsFunc(m.Omitted, func(o Omitted) bool { return o.Failed && w.old.has(o.ID) }) {
		c.members = nil // further groups would make the earlier backup inconsistent
	}
	if len(c.members) > 0 {
		if err := os.WriteFile(w.path(pendingName), nil, 0o600); err != nil {
			return nil, err
		}
	}
	for _, member := range c.members {
		g, err := w.writeGroup(ctx, c, member, fileStem(member.Group)+groupSuffix, nil)
		switch {
		case ctx.Err() != nil:
			return nil, context.Cause(ctx)
		case err != nil:
			m.Omitted = append(m.Omitted, Omitted{ID: member.ID, Name: member.Name, Reason: err.Error(), Failed: true})
		default:
			m.Groups = append(m.Groups, g)
		}
	}
	if len(m.Groups) > 0 {
		if err := w.commit(m.addedTo(w.old)); err != nil {
			return nil, err
		}
		c.record(ctx)
	}
	failed := slices.DeleteFunc(slices.Clone(m.Omitted), func(o Omitted) bool { return !o.Failed })
	if len(failed) > 0 {
		return m, fmt.Errorf("failed to back up %d of %s, including %s", len(failed), humanize.Count(len(failed)+len(m.Groups), "group"), failed[0].Label())
	}
	return m, w.verifyKept(ctx, m)
}

// addedTo returns the manifest of a directory that also holds the groups of another backup.
func (m *Manifest) addedTo(old *Manifest) *Manifest {
	both := *m
	both.Groups = slices.Concat(m.Groups, groupsNotIn(m, old.Groups))
	both.Earlier = groupsNotIn(m, old.Earlier)
	if len(both.Groups) > len(m.Groups) {
		both.Consistent, both.Reasons = false, append(slices.Clone(m.Reasons), "the directory holds the groups of several backups")
	}
	both.Omitted = slices.DeleteFunc(slices.Clone(m.Omitted), func(o Omitted) bool { return both.has(o.ID) })
	return &both
}

// groupsNotIn returns the groups of a list that a newer manifest lacks.
func groupsNotIn(newer *Manifest, list []Group) []Group {
	return slices.DeleteFunc(slices.Clone(list), func(g Group) bool { return newer.has(g.ID) })
}

func (w *dirWriter) writeIncremental(ctx context.Context, c *cut) (*Manifest, error) {
	m := c.manifest
	if err := m.firstFailure(); err != nil {
		return nil, err
	}
	if err := w.removeObsolete(w.old); err != nil { // the files of an interrupted backup
		return nil, err
	}
	if len(w.old.Groups) == 0 {
		if err := os.WriteFile(w.path(firstRunName), nil, 0o600); err != nil {
			return nil, err
		}
	}
	for _, member := range c.members {
		stored, damage := w.intactParts(ctx, member.ID)
		g, err := w.writeGroup(ctx, c, member, fileStem(member.Group)+"."+m.ID.Short()+incrementSuffix, stored)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", member.Name, err)
		}
		if old := w.old.find(g.ID); old != nil && (old.History != g.History || old.Index > g.Index) {
			return nil, errors.Join(fmt.Errorf("%s holds a backup of %s that its current state does not continue, as after a loss of data, "+
				"a restore or a recovery; that backup is kept, so use a new directory", w.directory, g.Label()), w.removeObsolete(w.old))
		}
		if damage != nil && len(g.Missing) > 0 { // the damaged file may have the only copy of the missing parts
			return nil, errors.Join(fmt.Errorf("%s is damaged both on the node and in %s; that backup is kept, so use a new directory: %w",
				g.Label(), w.directory, damage), w.removeObsolete(w.old))
		} else if damage != nil {
			m.Notes = append(m.Notes, fmt.Sprintf("%s was copied again, because the previous backup was damaged; check the disk of the backup (%v)", g.Label(), damage))
		}
		m.Groups = append(m.Groups, g)
	}
	m.Earlier = groupsNotIn(m, slices.Concat(w.old.Groups, w.old.Earlier))
	for i := range m.Earlier {
		m.Earlier[i].Earlier = true
	}
	if err := w.commit(m); err != nil {
		return nil, err
	}
	c.record(ctx)
	return m, errors.Join(w.removeObsolete(m), w.verifyKept(ctx, m))
}

// intactParts returns the parts in the intact files of a group, and the error of the first other file.
func (w *dirWriter) intactParts(ctx context.Context, group id.ID) (stored partIndex, damage error) {
	old := w.old.find(group)
	if old == nil {
		return nil, nil
	}
	stored = make(partIndex)
	for _, file := range old.files() {
		_, err := w.check(ctx, file)
		if err == nil {
			err = stored.add(w.directory, file)
		}
		damage = cmp.Or(damage, err)
	}
	return stored, damage
}

// verifyKept verifies the groups that the directory keeps from earlier backups, because the new backup m lacks them.
func (w *dirWriter) verifyKept(ctx context.Context, m *Manifest) error {
	for _, g := range groupsNotIn(m, slices.Concat(w.old.Groups, w.old.Earlier)) {
		if err := w.verify(ctx, &g); err != nil {
			return fmt.Errorf("saved the running groups, but cannot read the earlier backup of %s; use a new directory: %w", g.Label(), err)
		}
	}
	return nil
}

// removeObsolete removes the increments and the files of the replaced backup that the current manifest does not need.
func (w *dirWriter) removeObsolete(current *Manifest) error {
	needed, replaced := current.fileNames(), w.old.fileNames()
	entries, err := os.ReadDir(string(w.directory))
	for _, e := range entries {
		if name := e.Name(); !needed[name] && (replaced[name] || incrementName.MatchString(name)) {
			err = errors.Join(err, platform.Remove(w.path(name)))
		}
	}
	return err
}

func (m *Manifest) fileNames() map[string]bool {
	set := make(map[string]bool)
	for _, g := range m.all() {
		for _, f := range g.files() {
			set[f.Name] = true
		}
	}
	return set
}

// writeGroup creates the file of one group.
func (w *dirWriter) writeGroup(ctx context.Context, c *cut, m *member, name string, stored partIndex) (g Group, err error) {
	state := m.provider.saved(m.ID)
	defer state.discard(ctx)
	if err := state.load(ctx, c, stored); err != nil {
		return g, err
	}
	err = fileutil.AtomicFile{Path: w.path(name), TempPath: w.path(name + ".part"), NoReplace: true}.Write(func(out io.Writer) error {
		g, err = state.write(ctx, backupprogress.Writer(ctx, out, m.Name, 0))
		return err
	})
	g.File.Name = name
	return g, err
}

// commit replaces the manifest.
func (w *dirWriter) commit(m *Manifest) error {
	data, err := m.encode()
	if err != nil {
		return err
	}
	// A failed write removes its temporary file, so that file cannot be the one that marks the backup as pending.
	if err := (fileutil.AtomicFile{Path: w.path(ManifestName), TempPath: w.path(ManifestName + ".new")}).WriteBytes(data); err != nil {
		return err
	}
	for _, mark := range []string{pendingName, firstRunName} {
		_ = platform.Remove(w.path(mark)) // it has no meaning next to a manifest
	}
	return nil
}

// fileStem returns the name of a group's file without a suffix. It replaces each character of the group's name other
// than a letter or digit with a dash.
func fileStem(g capture.Group) string {
	name := strings.Map(func(r rune) rune {
		if unicode.IsLetter(r) || unicode.IsDigit(r) {
			return r
		}
		return '-'
	}, g.Name)
	name = strings.Trim(name, "-")
	if name == "" {
		return g.ID.Short()
	}
	const maxLen = 100 // bytes; file systems allow 255
	for len(name) > maxLen {
		name = name[:strings.LastIndexFunc(name, func(rune) bool { return true })]
	}
	return name + "-" + g.ID.Short()
}
