package pebble

import (
	"bytes"
	"errors"
	"fmt"
	"os"

	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/id"
)

// Parts are stored in the files parts/<group>/<hash>, in the format of images. The metadata of a file is its hash, so
// that a file under the wrong name is detected. The directory of a group exists from Enable until Disable, and the
// database has at least partsLayout while any such directory exists.
const partsDir = "parts"

// parts implements logstore.Parts for one group.
type parts struct {
	store *store
	// root is the parent of dir.
	root string
	// dir holds the parts of the group.
	dir string
	// imagesDir holds the images of the group.
	imagesDir string
}

var _ logstore.PartImages = (*images)(nil)

// Parts implements logstore.PartImages.
func (imgs *images) Parts() logstore.Parts {
	s := imgs.store
	root := s.fs.PathJoin(s.dir, partsDir)
	return &parts{store: s, root: root, dir: s.fs.PathJoin(root, imgs.group.String()), imagesDir: imgs.dir}
}

func (p *parts) path(hash id.ID) string { return p.store.fs.PathJoin(p.dir, hash.String()) }

// Enable implements logstore.Parts.
func (p *parts) Enable() error {
	s := p.store
	s.partsMu.Lock()
	defer s.partsMu.Unlock()
	version, err := s.get(versionKey)
	if err == nil && version[0] < partsLayout { // A needless write would fail while the disk is full.
		err = s.writeSync(&job{layout: partsLayout})
	}
	if err != nil {
		return err
	}
	err = s.fs.MkdirAll(p.dir, 0o700)
	// An earlier process may have crashed before it synced these directories.
	for _, dir := range []string{p.dir, p.root, s.dir} {
		if err == nil {
			err = syncDir(s.fs, dir)
		}
	}
	if err != nil {
		return fmt.Errorf("pebble: create the directory for parts: %w", err)
	}
	return nil
}

// Disable implements logstore.Parts.
func (p *parts) Disable() error {
	s := p.store
	s.partsMu.Lock()
	defer s.partsMu.Unlock()
	if _, err := s.fs.Stat(p.root); errors.Is(err, os.ErrNotExist) {
		return nil
	}
	err := p.syncImages() // Otherwise an image could reappear without its parts after a crash.
	if err == nil {
		err = errors.Join(s.fs.RemoveAll(p.dir), syncDir(s.fs, p.root))
	}
	if err != nil {
		return fmt.Errorf("pebble: delete parts: %w", err)
	}
	return nil
}

// Create implements logstore.Parts.
func (p *parts) Create(hash id.ID) (logstore.ImageWriter, error) {
	w, err := p.store.createImage("part "+hash.Short(), p.path(hash), p.dir)
	if err != nil {
		return nil, err
	}
	return partWriter{w, hash}, nil
}

// partWriter stores the hash of a part as its metadata.
type partWriter struct {
	*imageWriter
	hash id.ID
}

func (w partWriter) Commit([]byte) error { return w.imageWriter.Commit(w.hash[:]) }

// Open implements logstore.Parts.
func (p *parts) Open(hash id.ID) (logstore.Image, error) {
	im, err := openImage(p.store.fs, "part "+hash.Short(), p.path(hash))
	if err != nil {
		return nil, err
	}
	if !bytes.Equal(im.meta, hash[:]) {
		im.Close()
		return nil, fmt.Errorf("pebble: part %s: %w: the file holds another part", hash.Short(), logstore.ErrCorrupt)
	}
	return im, nil
}

// List implements logstore.Parts.
func (p *parts) List() (hashes []id.ID, err error) {
	names, err := listDir(p.store.fs, p.dir)
	if err != nil {
		return nil, fmt.Errorf("pebble: list parts: %w", err)
	}
	for _, name := range names {
		if hash, err := id.Parse(name); err == nil {
			hashes = append(hashes, hash)
		}
	}
	return hashes, nil
}

// Drop implements logstore.Parts.
func (p *parts) Drop(hashes ...id.ID) error {
	if err := p.syncImages(); err != nil {
		return fmt.Errorf("pebble: drop parts: %w", err)
	}
	var failed error
	for _, hash := range hashes {
		if err := p.store.fs.Remove(p.path(hash)); err != nil && !errors.Is(err, os.ErrNotExist) {
			failed = fmt.Errorf("pebble: drop part %s: %w", hash.Short(), err)
		}
	}
	return failed
}

// syncImages makes the removal of the group's images durable.
func (p *parts) syncImages() error {
	if err := syncDir(p.store.fs, p.imagesDir); !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return nil
}
