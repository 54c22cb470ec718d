package pebble

import (
	"errors"
	"hash/crc32"
	"os"
	"slices"
	"strconv"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"go.etcd.io/raft/v3/raftpb"
	"golang.org/x/sync/errgroup"

	"github.com/mosaik-go/mosaik/id"
)

// Pebble writes each value to its write-ahead log, to a table, and again in compactions. The data of a large entry is
// therefore appended to an entry file, entries/<number>, and the database holds only a reference with a checksum. A file
// belongs to one group, and is removed when the group's log has been compacted past its last entry.
//
// The database lists the files in the batches that add and delete their entries. A commit syncs the files before its
// batch, and removes files after it, so a crash can leave only data that nothing refers to. Open removes the files that
// are not listed, and a reopened store never appends to an old file.
const (
	entriesDir = "entries"

	// minFileEntryBytes is the size from which an entry's data goes to a file. For smaller entries, the additional sync
	// costs more than the writes that it saves.
	minFileEntryBytes = 128 << 10
	// entryFileBytes is the size from which a group starts a new file.
	entryFileBytes = 8 << 20
	// maxConcurrentSyncs is the number of files that one commit writes at the same time.
	maxConcurrentSyncs = 8
)

// entryFile describes one entry file.
type entryFile struct {
	number uint64
	// last is an upper bound for the indices of the log's entries in the file.
	last uint64
	size int64
	// sealed is true if no entry may be appended, because the file was written before the store was opened or before a purge.
	sealed bool
}

// fileWrite is the data that one commit appends to a file.
type fileWrite struct {
	number uint64
	offset int64
	data   [][]byte
}

// entryFiles writes and removes the entry files of a store. Only the writer goroutine uses it, unless noted otherwise.
type entryFiles struct {
	// fs, root and dir are constant. root is the parent of dir.
	fs        vfs.FS
	root, dir string
	// minEntryBytes is the size from which an entry's data goes to a file.
	minEntryBytes int
	// fileBytes is the size from which a group starts a new file.
	fileBytes int64
	// bytes is the size of all files. Any goroutine may read it.
	bytes atomic.Int64

	// byGroup holds the files of each group that has any, oldest first.
	byGroup map[id.ID][]entryFile
	// lastNumber is the highest number of a file. Numbers are not reused while the store is open.
	lastNumber uint64
	// dirSynced is true once dir is known to exist durably.
	dirSynced bool

	// writes and obsolete collect the work of the current commit.
	writes   []fileWrite
	obsolete []uint64
}

func (f *entryFiles) path(number uint64) string {
	return f.fs.PathJoin(f.dir, strconv.FormatUint(number, 10))
}

// load reads the list of files from the database and removes all other files. A missing file affects only its group,
// and is reported when that group's log is opened.
func (f *entryFiles) load(scan func(lower, upper []byte, visit func(key, value []byte) error) error) error {
	f.byGroup = make(map[id.ID][]entryFile)
	listed := make(map[uint64]bool)
	err := scan(fileKey(0), filesEnd, func(key, v []byte) error {
		group, file, err := decodeFile(key, v)
		if err != nil {
			return err
		}
		info, err := f.fs.Stat(f.path(file.number))
		if err == nil {
			file.size = info.Size()
		} else if !errors.Is(err, os.ErrNotExist) {
			return err
		}
		file.sealed = true
		f.byGroup[group] = append(f.byGroup[group], file)
		f.bytes.Add(file.size)
		f.lastNumber, listed[file.number] = file.number, true
		return nil
	})
	if err != nil {
		return err
	}
	names, err := listDir(f.fs, f.dir)
	if err != nil {
		return err
	}
	for _, name := range names {
		if number, err := strconv.ParseUint(name, 10, 64); err == nil && !listed[number] {
			if err := f.fs.Remove(f.fs.PathJoin(f.dir, name)); err != nil {
				return err
			}
		}
	}
	return nil
}

// inUse reports whether the database lists any file.
func (f *entryFiles) inUse() bool { return len(f.byGroup) > 0 }

// accepts reports whether the data of e belongs in a file.
func (f *entryFiles) accepts(e *raftpb.Entry) bool { return len(e.Data) >= f.minEntryBytes }

// add assigns the data of e a place in a file of the group, lists that file in b, and returns the reference. The data is
// written by the next call of sync.
func (f *entryFiles) add(b *pebble.Batch, group id.ID, e *raftpb.Entry) (dataRef, error) {
	files := f.byGroup[group]
	if n := len(files); n == 0 || files[n-1].sealed || files[n-1].size >= f.fileBytes {
		f.lastNumber++
		files = append(files, entryFile{number: f.lastNumber})
		f.byGroup[group] = files
	}
	file := &files[len(files)-1]
	ref := dataRef{file: file.number, offset: file.size, size: len(e.Data), checksum: crc32.Checksum(e.Data, castagnoli)}
	i := slices.IndexFunc(f.writes, func(w fileWrite) bool { return w.number == file.number })
	if i < 0 {
		i, f.writes = len(f.writes), append(f.writes, fileWrite{number: file.number, offset: file.size})
	}
	f.writes[i].data = append(f.writes[i].data, e.Data)
	file.last = max(file.last, e.GetIndex())
	file.size += int64(ref.size)
	f.bytes.Add(int64(ref.size))
	return ref, b.Set(fileKey(file.number), encodeFile(group, *file), nil)
}

// seal makes the next entry of the group start a new file.
func (f *entryFiles) seal(group id.ID) {
	if files := f.byGroup[group]; len(files) > 0 {
		files[len(files)-1].sealed = true
	}
}

// truncate records in b that the files of the group have no entries from an index on.
func (f *entryFiles) truncate(b *pebble.Batch, group id.ID, from uint64) error {
	for i := range f.byGroup[group] {
		if file := &f.byGroup[group][i]; file.last >= from {
			file.last = from - 1
			if err := b.Set(fileKey(file.number), encodeFile(group, *file), nil); err != nil {
				return err
			}
		}
	}
	return nil
}

// drop unlists in b the files of the group that have no entry after the index upTo. The next task of takeObsolete
// removes them.
func (f *entryFiles) drop(b *pebble.Batch, group id.ID, upTo uint64) error {
	var kept []entryFile
	for _, file := range f.byGroup[group] {
		if file.last > upTo {
			kept = append(kept, file)
			continue
		}
		if err := b.Delete(fileKey(file.number), nil); err != nil {
			return err
		}
		f.obsolete = append(f.obsolete, file.number)
		f.bytes.Add(-file.size)
	}
	f.byGroup[group] = kept
	if kept == nil {
		delete(f.byGroup, group)
	}
	return nil
}

// sync writes the data that was added since the last call, blocks until it is on disk, and returns its size.
func (f *entryFiles) sync() (bytes int, err error) {
	if len(f.writes) == 0 {
		return 0, nil
	}
	writes := f.writes
	f.writes = nil
	if !f.dirSynced {
		// An earlier process may have created the directory, and crashed before it synced the parent.
		if err := errors.Join(f.fs.MkdirAll(f.dir, 0o700), syncDir(f.fs, f.root)); err != nil {
			return 0, err
		}
		f.dirSynced = true
	}
	var running errgroup.Group
	running.SetLimit(maxConcurrentSyncs)
	for _, w := range writes {
		running.Go(func() error { return f.write(w) })
		for _, data := range w.data {
			bytes += len(data)
		}
	}
	err = running.Wait()
	if err == nil && slices.ContainsFunc(writes, func(w fileWrite) bool { return w.offset == 0 }) {
		err = syncDir(f.fs, f.dir)
	}
	return bytes, err
}

// write appends to one file and syncs it. Files are not kept open, so that the number of groups does not determine the
// number of file descriptors.
func (f *entryFiles) write(w fileWrite) (err error) {
	path := f.path(w.number)
	if w.offset == 0 {
		// Only Create sets the owner of a file, and only OpenReadWrite supports WriteAt.
		created, err := f.fs.Create(path, vfs.WriteCategoryUnspecified)
		if err != nil {
			return err
		}
		if err := created.Close(); err != nil {
			return err
		}
	}
	file, err := f.fs.OpenReadWrite(path, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, file.Close()) }()
	for _, data := range w.data {
		if _, err := file.WriteAt(data, w.offset); err != nil {
			return err
		}
		w.offset += int64(len(data))
	}
	return file.SyncData()
}

// takeObsolete returns a task that removes the dropped files. The batch that unlists them must be synced.
func (f *entryFiles) takeObsolete() reclaimTask {
	numbers := f.obsolete
	f.obsolete = nil
	if numbers == nil {
		return reclaimTask{}
	}
	return reclaimTask{steps: len(numbers), step: func(remaining int) {
		_ = f.fs.Remove(f.path(numbers[remaining])) // A disk error fails the store, and a missing file is harmless.
	}}
}
