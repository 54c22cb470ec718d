package pebble

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"strconv"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/id"
)

// archiveDir holds the plain files dropped/<short group ID>/<name>. Releases without it ignore the directory, so it does not
// change the layout version.
const archiveDir = "dropped"

// temporaryAllowance is how many bytes of a temporary file may use the reserve. Small groups therefore merge on a full disk, and a
// few dozen of them at once still leave most of the smallest reserve to the logs.
const temporaryAllowance = 1 << 20

var _ logstore.TemporaryArchive = (*store)(nil)

// archiveOf returns the directory of a group's files.
func (s *store) archiveOf(group id.ID) string { return s.fs.PathJoin(s.dir, archiveDir, group.Short()) }

// ListArchive implements logstore.Archive.
func (s *store) ListArchive(group id.ID) (paths []string, err error) {
	dir := s.archiveOf(group)
	names, err := listDir(s.fs, dir)
	if err != nil {
		return nil, fmt.Errorf("pebble: list the archive: %w", err)
	}
	for _, name := range names {
		if !strings.HasSuffix(name, tempSuffix) {
			paths = append(paths, s.fs.PathJoin(dir, name))
		}
	}
	return paths, nil
}

// AddToArchive implements logstore.Archive.
func (s *store) AddToArchive(group id.ID, name string, write func(io.Writer) error) (path string, err error) {
	return s.addToArchive(group, name, 0, write)
}

// AddTemporaryFile implements logstore.TemporaryArchive.
func (s *store) AddTemporaryFile(group id.ID, name string, write func(io.Writer) error) (path string, err error) {
	return s.addToArchive(group, name, temporaryAllowance, write)
}

// RemoveFromArchive implements logstore.TemporaryArchive. The group's directory stays, because another file may be written concurrently.
func (s *store) RemoveFromArchive(group id.ID, name string) error {
	path := s.fs.PathJoin(s.archiveOf(group), name)
	if err := s.fs.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("pebble: remove %s: %w", path, err)
	}
	return nil
}

// addToArchive writes a file, of which allowance bytes may use the reserve.
func (s *store) addToArchive(group id.ID, name string, allowance int, write func(io.Writer) error) (path string, err error) {
	dir := s.archiveOf(group)
	path = s.fs.PathJoin(dir, name)
	temp := path + "." + strconv.FormatUint(s.tempFiles.Add(1), 10) + tempSuffix
	err = s.fs.MkdirAll(dir, 0o700)
	if err == nil {
		err = s.writeArchiveFile(temp, allowance, write)
	}
	if err == nil {
		err = s.fs.Rename(temp, path)
	}
	// A failed or a concurrent call may have created the directories without syncing their parents.
	for _, d := range []string{dir, s.fs.PathDir(dir), s.dir} {
		if err == nil {
			err = syncDir(s.fs, d)
		}
	}
	if err != nil {
		_ = s.fs.Remove(temp) // it may not exist, and the next Open tries again
		return "", fmt.Errorf("pebble: write %s: %w", path, s.space.classify(err))
	}
	return path, nil
}

// writeArchiveFile creates and syncs a file.
func (s *store) writeArchiveFile(path string, allowance int, write func(io.Writer) error) error {
	f, err := s.fs.Create(path, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	w := bufio.NewWriterSize(&archiveWriter{store: s, file: f, allowance: allowance}, imageBlockSize)
	err = write(w)
	if err == nil {
		err = w.Flush()
	}
	if err == nil {
		err = f.Sync()
	}
	return errors.Join(err, f.Close())
}

// archiveWriter writes a file without taking the space or the bandwidth that the logs need.
type archiveWriter struct {
	store     *store
	file      vfs.File
	allowance int // further bytes that may use the reserve
	unsynced  int // bytes written since the last sync; see maxUnsyncedBytes
}

func (w *archiveWriter) Write(p []byte) (int, error) {
	w.allowance = max(w.allowance-len(p), 0)
	if w.allowance == 0 && w.store.Space().Full {
		return 0, fmt.Errorf("%w above its reserve", logstore.ErrNoSpace)
	}
	w.store.space.countWritten(len(p))
	w.unsynced += len(p)
	if w.unsynced > maxUnsyncedBytes {
		if err := w.file.SyncData(); err != nil {
			return 0, err
		}
		w.unsynced = 0
	}
	return w.file.Write(append([]byte(nil), p...)) // a vfs.File may modify its argument
}
