package pebble

import (
	"errors"
	"fmt"
	"os"

	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/id"
)

// Temporary files are stored as images/scratch-<random>/<name>.new, in the format of images. They look like incomplete
// images, so every release removes them after a crash.
const scratchPrefix = "scratch-"

// scratchMarginDivisor gives the space that a temporary file leaves above the reserve, as a fraction of the reserve. A file
// that ended exactly at the reserve would make the next write fail.
const scratchMarginDivisor = 8

// scratch implements logstore.Scratch.
type scratch struct {
	store *store
	dir   string
}

var _ logstore.Scratcher = (*store)(nil)

// NewScratch implements logstore.Scratcher.
func (s *store) NewScratch() (logstore.Scratch, error) {
	if s.ctx.Err() != nil {
		return nil, s.stopError()
	}
	dir := s.fs.PathJoin(s.dir, imagesDir, scratchPrefix+id.Random().Short())
	if err := s.fs.MkdirAll(dir, 0o700); err != nil {
		return nil, fmt.Errorf("pebble: create a directory for temporary files: %w", s.space.classify(err))
	}
	return &scratch{s, dir}, nil
}

func (x *scratch) path(name id.ID) string {
	return x.store.fs.PathJoin(x.dir, name.String()+tempSuffix)
}

// checkRoom fails unless the disk can take a number of bytes without approaching its reserve.
func (x *scratch) checkRoom(bytes int64) error {
	if x.store.ctx.Err() != nil { // the free space is no longer measured
		return x.store.stopError()
	}
	space := x.store.Space()
	isMeasured := space.Size > 0
	if space.Full || isMeasured && space.Free-bytes < space.Reserve+space.Reserve/scratchMarginDivisor {
		return fmt.Errorf("%w above its reserve", logstore.ErrNoSpace)
	}
	return nil
}

// Create implements logstore.Scratch.
func (x *scratch) Create(name id.ID, size int64) (logstore.ImageWriter, error) {
	if err := x.checkRoom(size); err != nil {
		return nil, err
	}
	w, err := x.store.createImage("temporary file "+name.Short(), x.path(name))
	if err != nil {
		return nil, err
	}
	return scratchWriter{w, x}, nil
}

// scratchWriter stops before the reserve, because the logs keep using space while it writes.
type scratchWriter struct {
	*imageWriter
	scratch *scratch
}

func (w scratchWriter) Write(p []byte) (int, error) {
	if err := w.scratch.checkRoom(int64(len(p))); err != nil {
		return 0, err
	}
	w.space.countWritten(len(p))
	return w.imageWriter.Write(p)
}

// KeepPart implements logstore.Scratch with a hard link.
func (x *scratch) KeepPart(group, hash id.ID) error {
	fs := x.store.fs
	switch err := fs.Link(fs.PathJoin(x.store.dir, partsDir, group.String(), hash.String()), x.path(hash)); {
	case err == nil, errors.Is(err, os.ErrExist): // parts with equal content share a file
		return nil
	case errors.Is(err, os.ErrNotExist):
		return fmt.Errorf("%w: part %s", logstore.ErrNoImage, hash.Short())
	default:
		return fmt.Errorf("pebble: keep part %s: %w", hash.Short(), err)
	}
}

// Open implements logstore.Scratch.
func (x *scratch) Open(name id.ID) (logstore.Image, error) {
	im, err := openImage(x.store.fs, "temporary file "+name.Short(), x.path(name))
	if err != nil {
		return nil, err
	}
	if isOtherPart := len(im.meta) > 0 && string(im.meta) != string(name[:]); isOtherPart {
		im.Close()
		return nil, fmt.Errorf("pebble: part %s: %w: the file holds another part", name.Short(), logstore.ErrCorrupt)
	}
	return im, nil
}

// Close implements logstore.Scratch.
func (x *scratch) Close() error {
	fs := x.store.fs
	names, err := listDir(fs, x.dir)
	for _, name := range names {
		err = errors.Join(err, x.store.reclaimer.removeImage(fs, fs.PathJoin(x.dir, name)))
	}
	if err = errors.Join(err, fs.RemoveAll(x.dir)); err != nil {
		return fmt.Errorf("pebble: remove temporary files: %w", err)
	}
	return nil
}
