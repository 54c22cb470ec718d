package pebble

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/id"
)

// archiveDir holds the plain files dropped/<short group ID>/<name>. Releases without it ignore the directory, so it does not
// change the layout version.
const archiveDir = "dropped"

var _ logstore.Archive = (*store)(nil)

// ListArchive implements logstore.Archive.
func (s *store) ListArchive(group id.ID) (paths []string, err error) {
	dir := s.fs.PathJoin(s.dir, archiveDir, group.Short())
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
	dir := s.fs.PathJoin(s.dir, archiveDir, group.Short())
	path = s.fs.PathJoin(dir, name)
	temp := path + "." + strconv.FormatUint(s.tempFiles.Add(1), 10) + tempSuffix
	err = makeDir(s.fs, dir)
	if err == nil {
		err = s.writeArchiveFile(temp, write)
	}
	if err == nil {
		err = s.fs.Rename(temp, path)
	}
	if err == nil {
		err = syncDir(s.fs, dir)
	}
	if err != nil {
		_ = s.fs.Remove(temp) // it may not exist, and the next Open tries again
		return "", fmt.Errorf("pebble: write %s: %w", path, s.space.classify(err))
	}
	return path, nil
}

// writeArchiveFile creates and syncs a file.
func (s *store) writeArchiveFile(path string, write func(io.Writer) error) error {
	f, err := s.fs.Create(path, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	w := bufio.NewWriterSize(&archiveWriter{store: s, file: f}, imageBlockSize)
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
	store    *store
	file     vfs.File
	unsynced int // bytes written since the last sync; see maxUnsyncedBytes
}

func (w *archiveWriter) Write(p []byte) (int, error) {
	if w.store.Space().Full {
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
