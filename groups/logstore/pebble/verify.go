package pebble

import (
	"maps"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/platform"
)

var _ logstore.Verifier = (*store)(nil)

// VerifyLog implements logstore.Verifier. It verifies the entry files. Pebble verifies its own files when it reads them.
func (s *store) VerifyLog(group id.ID, pace func(bytes int) error) (damaged []uint64, err error) {
	entries, err := s.fileEntries(group)
	if err != nil {
		return nil, err
	}
	lastDamaged := make(map[uint64]uint64) // by file number
	for i, e := range entries {
		if err := pace(e.ref.size); err != nil {
			return nil, err
		}
		if i == 0 || e.ref.file != entries[i-1].ref.file {
			s.evictEntryFile(e.ref.file)
		}
		intact, err := s.verifyEntry(group, e)
		if err != nil {
			return nil, err
		}
		if !intact {
			lastDamaged[e.ref.file] = e.index
		}
	}
	return slices.Sorted(maps.Values(lastDamaged)), nil
}

// evictEntryFile removes an entry file from the page cache. It leaves errors to the read that follows.
func (s *store) evictEntryFile(number uint64) {
	f, err := s.fs.Open(s.files.path(number))
	if err == nil {
		platform.EvictFile(f.Fd())
		f.Close()
	}
}

var _ logstore.Evicter = usedImage{}

// Evict implements logstore.Evicter.
func (im *image) Evict() error {
	platform.EvictFile(im.file.Fd())
	return im.load()
}

// fileEntries returns the entries of a group whose data is in entry files.
func (s *store) fileEntries(group id.ID) (entries []storedEntry, err error) {
	done, err := s.startRead()
	if err != nil {
		return nil, err
	}
	defer done()
	last, err := s.lastFileEntry(group)
	if err != nil || last == 0 {
		return nil, err
	}
	err = s.scan(entryKey(group, 0), entryKey(group, last+1), func(key, v []byte) error {
		e, err := parseEntry(indexOf(key), v)
		if e.ref.size > 0 {
			entries = append(entries, e)
		}
		return err
	})
	return entries, err
}

// lastFileEntry returns an upper bound for the indices of a group's entries in entry files, or zero if it has no files.
func (s *store) lastFileEntry(group id.ID) (last uint64, err error) {
	err = s.scan(fileKey(0), filesEnd, func(key, v []byte) error {
		owner, file, err := decodeFile(key, v)
		if owner == group {
			last = max(last, file.last)
		}
		return err
	})
	return last, err
}

// scan calls visit for each key in [lower, upper), until it returns an error. The caller must have called startRead, or
// must be opening the database.
func (s *store) scan(lower, upper []byte, visit func(key, value []byte) error) error {
	it, err := s.db.NewIter(&pebble.IterOptions{LowerBound: lower, UpperBound: upper})
	if err != nil {
		return classify(err)
	}
	defer it.Close()
	for ok := it.First(); ok; ok = it.Next() {
		v, err := it.ValueAndErr()
		if err != nil {
			return classify(err)
		}
		if err := visit(it.Key(), v); err != nil {
			return err
		}
	}
	return classify(it.Error())
}

// verifyEntry reads the data of an entry. An entry that has been deleted or replaced in the meantime counts as intact.
func (s *store) verifyEntry(group id.ID, e storedEntry) (intact bool, err error) {
	r := entryReader{files: &s.files}
	defer r.closeFile()
	if _, err := r.load(e); err == nil {
		return true, nil
	}
	v, err := s.get(entryKey(group, e.index))
	if err != nil || v == nil {
		return true, err
	}
	current, err := parseEntry(e.index, v)
	return current.ref != e.ref, err
}
