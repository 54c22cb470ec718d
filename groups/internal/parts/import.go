package parts

import (
	"bytes"
	"cmp"
	"io"
	"slices"
	"sync"

	"github.com/zeebo/blake3"

	"github.com/mosaik-go/mosaik/groups/internal/snap"
	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/id"
)

const (
	importWorkers  = 8        // parts that an Importer stores concurrently, so that their syncs overlap
	maxImportedBuf = 12 << 20 // size in bytes above which a part is stored without a buffer
)

// Importer writes parts to the store of a stopped node. Its methods must not be called concurrently.
type Importer struct {
	store   logstore.Parts
	buffers chan []byte // the unused buffers; limits the number of workers
	workers sync.WaitGroup

	mu  sync.Mutex // guards err
	err error
}

// NewImporter returns an importer. The caller must call Wait.
func NewImporter(store logstore.Parts) *Importer {
	im := &Importer{store: store, buffers: make(chan []byte, importWorkers)}
	for range importWorkers {
		im.buffers <- nil
	}
	return im
}

// Add reads the content of a part and starts storing it. It may return the error of an earlier part, which is ErrWrongContent
// if that part does not match its hash.
func (im *Importer) Add(ref snap.PartRef, content io.Reader) error {
	if ref.Size > maxImportedBuf {
		return im.record(im.write(ref, content))
	}
	buf := slices.Grow((<-im.buffers)[:0], int(ref.Size))[:ref.Size]
	if _, err := io.ReadFull(content, buf); err != nil {
		im.buffers <- buf
		return err
	}
	im.workers.Go(func() {
		_ = im.record(im.write(ref, bytes.NewReader(buf)))
		im.buffers <- buf
	})
	return im.record(nil)
}

// Wait waits until all parts are durable, and returns the first error.
func (im *Importer) Wait() error {
	im.workers.Wait()
	return im.record(nil)
}

// record returns the first error that it has received.
func (im *Importer) record(err error) error {
	im.mu.Lock()
	defer im.mu.Unlock()
	im.err = cmp.Or(im.err, err)
	return im.err
}

func (im *Importer) write(ref snap.PartRef, content io.Reader) error {
	w, err := im.store.Create(ref.Hash)
	if err != nil {
		return err
	}
	defer w.Abort()
	hash := blake3.New()
	if _, err := io.Copy(io.MultiWriter(hash, w), content); err != nil {
		return err
	}
	if id.ID(hash.Sum(nil)) != ref.Hash {
		return ErrWrongContent
	}
	return w.Commit(nil)
}
