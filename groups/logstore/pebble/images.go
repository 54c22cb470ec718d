package pebble

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/id"
)

// Images are stored next to the database, in the files images/<group>/<index>. A file has this layout:
//
//	blocks     imageBlockSize bytes each (the last may be smaller), each followed by its checksum
//	metadata   followed by its checksum
//	footer     content size (8 bytes), metadata size (8 bytes), the checksum of both, imageMagic
//
// All checksums are CRC-32C.
const (
	imagesDir      = "images"
	imageBlockSize = 64 << 10
	checksumSize   = 4
	footerSize     = 8 + 8 + checksumSize + 8
	tempSuffix     = ".new"
	imageMagic     = "mosaikIm"
	maxMetaSize    = 64 << 20
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func appendChecksum(b, data []byte) []byte {
	return binary.BigEndian.AppendUint32(b, crc32.Checksum(data, castagnoli))
}

// removeLeftovers removes the incomplete files that a crashed process left behind, and the empty directories of groups. kind
// is imagesDir, partsDir or archiveDir.
func (s *store) removeLeftovers(kind string) error {
	root := s.fs.PathJoin(s.dir, kind)
	groups, err := listDir(s.fs, root)
	if err != nil {
		return err
	}
	for _, g := range groups {
		dir := s.fs.PathJoin(root, g)
		names, err := listDir(s.fs, dir)
		if err != nil {
			return err
		}
		for _, n := range names {
			if strings.HasSuffix(n, tempSuffix) {
				if err := s.fs.Remove(s.fs.PathJoin(dir, n)); err != nil {
					return err
				}
			}
		}
		if kind != partsDir { // an empty directory records that a group has enabled parts
			s.removeIfEmpty(dir)
		}
	}
	return nil
}

// removeIfEmpty removes a directory that has no files. It ignores errors, because the next Open tries again.
func (s *store) removeIfEmpty(dir string) {
	if names, err := s.fs.List(dir); err == nil && len(names) == 0 {
		_ = s.fs.Remove(dir)
	}
}

// groupsWithImages returns the groups that have at least one image.
func (s *store) groupsWithImages() (out []id.ID, err error) {
	names, err := listDir(s.fs, s.fs.PathJoin(s.dir, imagesDir))
	if err != nil {
		return nil, err
	}
	for _, n := range names {
		group, err := id.Parse(n)
		if err != nil {
			continue
		}
		if all, err := newImages(s, group).List(); err != nil {
			return nil, err
		} else if len(all) > 0 {
			out = append(out, group)
		}
	}
	return out, nil
}

// listDir returns the names in a directory, or nil if the directory does not exist.
func listDir(fs vfs.FS, dir string) ([]string, error) {
	names, err := fs.List(dir)
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	return names, err
}

// images implements logstore.Images for one group.
type images struct {
	store *store
	group id.ID
	fs    vfs.FS
	// root is the parent of dir. It is synced to persist the creation of dir.
	root string
	// dir holds the images of the group.
	dir string
}

func newImages(s *store, group id.ID) *images {
	root := s.fs.PathJoin(s.dir, imagesDir)
	return &images{store: s, group: group, fs: s.fs, root: root, dir: s.fs.PathJoin(root, group.String())}
}

func (imgs *images) path(index uint64) string {
	return imgs.fs.PathJoin(imgs.dir, strconv.FormatUint(index, 10))
}

// Lasting implements logstore.Images.
func (imgs *images) Lasting() bool { return true }

// Create implements logstore.Images.
func (imgs *images) Create(index uint64) (logstore.ImageWriter, error) {
	if err := imgs.fs.MkdirAll(imgs.dir, 0o700); err != nil {
		return nil, fmt.Errorf("pebble: image %d: %w", index, imgs.store.space.classify(err))
	}
	w, err := imgs.store.createImage(fmt.Sprint("image ", index), imgs.path(index), imgs.dir, imgs.root, imgs.store.dir)
	if err != nil {
		return nil, err
	}
	return &trackedWriter{imageWriter: w, name: imageName{imgs.dir, index}}, nil
}

// createImage starts writing the file at path. name describes it in errors, and Commit syncs dirs.
func (s *store) createImage(name, path string, dirs ...string) (*imageWriter, error) {
	temp := path + "." + strconv.FormatUint(s.tempFiles.Add(1), 10) + tempSuffix
	f, err := s.fs.Create(temp, vfs.WriteCategoryUnspecified)
	if err != nil {
		return nil, fmt.Errorf("pebble: %s: %w", name, s.space.classify(err))
	}
	return &imageWriter{
		fs: s.fs, space: &s.space, name: name, path: path, temp: temp, dirs: dirs, file: f, block: make([]byte, 0, imageBlockSize+checksumSize),
	}, nil
}

// List implements logstore.Images.
func (imgs *images) List() ([]uint64, error) {
	names, err := listDir(imgs.fs, imgs.dir)
	if err != nil {
		return nil, fmt.Errorf("pebble: list images: %w", err)
	}
	var out []uint64
	for _, n := range names {
		if index, err := strconv.ParseUint(n, 10, 64); err == nil {
			out = append(out, index)
		}
	}
	slices.Sort(out)
	return out, nil
}

// Drop implements logstore.Images.
func (imgs *images) Drop(index uint64) error {
	imgs.store.space.images.drop(imageName{imgs.dir, index}, maxReclaimTime)
	err := imgs.store.reclaimer.removeImage(imgs.fs, imgs.path(index))
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("pebble: drop image %d: %w", index, err)
	}
	return nil
}

// RemoveEmptyDirs implements transfer.dirRemover.
func (imgs *images) RemoveEmptyDirs() {
	imgs.store.removeIfEmpty(imgs.dir)
	imgs.store.removeIfEmpty(imgs.store.archiveOf(imgs.group))
}

// Open implements logstore.Images.
func (imgs *images) Open(index uint64) (logstore.Image, error) {
	release := imgs.store.reclaimer.useImage(imgs.path(index))
	im, err := openImage(imgs.fs, fmt.Sprint("image ", index), imgs.path(index))
	if err != nil {
		release()
		return nil, err
	}
	imgs.store.space.images.set(imageName{imgs.dir, index}, im.size)
	return usedImage{im, release}, nil
}

// usedImage is an image whose space is not freed before it is closed.
type usedImage struct {
	*image
	release func()
}

func (im usedImage) Close() error {
	defer im.release()
	return im.image.Close()
}

// openImage opens the file at path and reads its metadata. name describes it in errors.
func openImage(fs vfs.FS, name, path string) (*image, error) {
	f, err := fs.Open(path)
	if errors.Is(err, os.ErrNotExist) {
		return nil, fmt.Errorf("%w: %s", logstore.ErrNoImage, name)
	}
	if err != nil {
		return nil, fmt.Errorf("pebble: %s: %w", name, err)
	}
	im := &image{name: name, file: f}
	if err := im.load(); err != nil {
		f.Close()
		return nil, fmt.Errorf("pebble: %s: %w", name, err)
	}
	return im, nil
}

// imageWriter writes an image to a temporary file, and renames the file on Commit.
type imageWriter struct {
	fs    vfs.FS
	space *spaceMonitor
	name  string
	// path is the name of the committed file, and temp the name of the temporary file.
	path, temp string
	// dirs are the directories that Commit syncs.
	dirs []string
	// file is the temporary file. It is nil after Commit or Abort.
	file vfs.File
	// block buffers the current block.
	block []byte
	// size is the number of content bytes written.
	size uint64
	// unsynced is the number of bytes that were written to the file since its last sync.
	unsynced int
}

// maxUnsyncedBytes limits the dirty pages of an image. The syncs of the log would otherwise wait for the disk to write
// all of a large image.
const maxUnsyncedBytes = 1 << 20

func (w *imageWriter) Write(p []byte) (int, error) {
	if w.file == nil {
		return 0, io.ErrClosedPipe
	}
	n := len(p)
	for len(p) > 0 {
		part := p[:min(len(p), imageBlockSize-len(w.block))]
		w.block = append(w.block, part...)
		p = p[len(part):]
		if len(w.block) == imageBlockSize {
			if err := w.flush(); err != nil {
				return 0, w.space.classify(err)
			}
		}
	}
	w.size += uint64(n)
	return n, nil
}

func (w *imageWriter) flush() error {
	if len(w.block) == 0 {
		return nil
	}
	w.unsynced += len(w.block)
	if w.unsynced > maxUnsyncedBytes {
		if err := w.file.SyncData(); err != nil {
			return err
		}
		w.unsynced = len(w.block)
	}
	_, err := w.file.Write(appendChecksum(w.block, w.block))
	w.block = w.block[:0]
	return err
}

func (w *imageWriter) Commit(meta []byte) error {
	if w.file == nil {
		return io.ErrClosedPipe
	}
	if err := w.finish(meta); err != nil {
		w.Abort()
		return fmt.Errorf("pebble: %s: %w", w.name, w.space.classify(err))
	}
	return nil
}

func (w *imageWriter) finish(meta []byte) error {
	if len(meta) > maxMetaSize {
		return fmt.Errorf("the metadata has %d bytes; the limit is %d", len(meta), maxMetaSize)
	}
	if err := w.flush(); err != nil {
		return err
	}
	b := appendChecksum(append([]byte(nil), meta...), meta)
	at := len(b)
	b = binary.BigEndian.AppendUint64(b, w.size)
	b = binary.BigEndian.AppendUint64(b, uint64(len(meta)))
	b = append(appendChecksum(b, b[at:]), imageMagic...)
	if _, err := w.file.Write(b); err != nil {
		return err
	}
	if err := w.file.Sync(); err != nil {
		return err
	}
	if err := w.file.Close(); err != nil {
		return err
	}
	w.file = nil
	if err := w.fs.Rename(w.temp, w.path); err != nil {
		return err
	}
	for _, dir := range w.dirs {
		if err := syncDir(w.fs, dir); err != nil {
			return err
		}
	}
	return nil
}

func syncDir(fs vfs.FS, path string) error {
	d, err := fs.OpenDir(path)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}

func (w *imageWriter) Abort() {
	if w.file != nil {
		w.file.Close()
		w.file = nil
	}
	w.fs.Remove(w.temp) // This is a no-op after Commit. If it fails, the next start removes the file.
}

// image is a committed image file. It stays readable after it is dropped, because the file is open.
type image struct {
	name string
	file vfs.File
	size int64
	meta []byte
}

func (im *image) load() error {
	info, err := im.file.Stat()
	if err != nil {
		return err
	}
	total := info.Size()
	foot := make([]byte, footerSize)
	if total < footerSize {
		return fmt.Errorf("%w: file has only %d bytes", logstore.ErrCorrupt, total)
	}
	if _, err := im.file.ReadAt(foot, total-footerSize); err != nil {
		return err
	}
	size, meta := binary.BigEndian.Uint64(foot), binary.BigEndian.Uint64(foot[8:])
	if string(foot[footerSize-8:]) != imageMagic || binary.BigEndian.Uint32(foot[16:]) != crc32.Checksum(foot[:16], castagnoli) {
		return fmt.Errorf("%w: invalid footer", logstore.ErrCorrupt)
	}
	blocks := (size + imageBlockSize - 1) / imageBlockSize
	if meta > maxMetaSize || uint64(total) != size+blocks*checksumSize+meta+checksumSize+footerSize {
		return fmt.Errorf("%w: footer declares %d bytes of content and %d of metadata, but the file has %d", logstore.ErrCorrupt, size, meta, total)
	}
	im.size = int64(size)
	im.meta = make([]byte, meta+checksumSize)
	if _, err := im.file.ReadAt(im.meta, total-footerSize-int64(len(im.meta))); err != nil {
		return err
	}
	im.meta, err = verifyChecksum(im.meta)
	return err
}

// verifyChecksum verifies the checksum at the end of b and returns the bytes before it.
func verifyChecksum(b []byte) ([]byte, error) {
	n := len(b) - checksumSize
	if binary.BigEndian.Uint32(b[n:]) != crc32.Checksum(b[:n], castagnoli) {
		return nil, fmt.Errorf("%w: checksum mismatch", logstore.ErrCorrupt)
	}
	return b[:n:n], nil
}

// blockBuffers holds buffers for one block and its checksum.
var blockBuffers = sync.Pool{New: func() any { return new([imageBlockSize + checksumSize]byte) }}

// ReadAt implements io.ReaderAt. It reads and verifies whole blocks.
func (im *image) ReadAt(p []byte, off int64) (int, error) {
	if off < 0 {
		return 0, fmt.Errorf("pebble: %s: negative offset %d", im.name, off)
	}
	buf := blockBuffers.Get().(*[imageBlockSize + checksumSize]byte)
	defer blockBuffers.Put(buf)
	n := 0
	for n < len(p) && off < im.size {
		number := off / imageBlockSize
		length := min(imageBlockSize, im.size-number*imageBlockSize)
		b := buf[:length+checksumSize]
		inPlace := off%imageBlockSize == 0 && len(b) <= len(p)-n // the next block then overwrites the checksum
		if inPlace {
			b = p[n:][:len(b)]
		}
		if _, err := im.file.ReadAt(b, number*(imageBlockSize+checksumSize)); err != nil {
			return n, fmt.Errorf("pebble: %s: %w", im.name, err)
		}
		b, err := verifyChecksum(b)
		if err != nil {
			return n, fmt.Errorf("pebble: %s, block %d: %w", im.name, number, err)
		}
		k := len(b)
		if !inPlace {
			k = copy(p[n:], b[off%imageBlockSize:])
		}
		n += k
		off += int64(k)
	}
	if n < len(p) {
		return n, io.EOF
	}
	return n, nil
}

func (im *image) Size() int64  { return im.size }
func (im *image) Meta() []byte { return im.meta }
func (im *image) Close() error { return im.file.Close() }
