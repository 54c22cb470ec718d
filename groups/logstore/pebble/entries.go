package pebble

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/mosaik-go/mosaik/groups/logstore"
	"github.com/mosaik-go/mosaik/id"
)

// The value of an entry is its type (1 byte), its term (8 bytes) and its data. If the type has the bit inFile, the data
// is in an entry file, and the value has a reference instead: file number (8 bytes), offset (8 bytes), size (4 bytes) and
// CRC-32C (4 bytes).
const (
	entryHeaderSize = 1 + 8
	dataRefSize     = 8 + 8 + 4 + 4
	inFile          = 0x80
)

// dataRef locates the data of an entry in an entry file.
type dataRef struct {
	file     uint64
	offset   int64
	size     int
	checksum uint32
}

func (r dataRef) encode() []byte {
	b := binary.BigEndian.AppendUint64(make([]byte, 0, dataRefSize), r.file)
	b = binary.BigEndian.AppendUint64(b, uint64(r.offset))
	b = binary.BigEndian.AppendUint32(b, uint32(r.size))
	return binary.BigEndian.AppendUint32(b, r.checksum)
}

// decodeDataRef decodes a reference of dataRefSize bytes.
func decodeDataRef(b []byte) dataRef {
	return dataRef{
		file: binary.BigEndian.Uint64(b), offset: int64(binary.BigEndian.Uint64(b[8:])),
		size: int(binary.BigEndian.Uint32(b[16:])), checksum: binary.BigEndian.Uint32(b[20:]),
	}
}

// putEntry adds an entry of a group to b.
func (s *store) putEntry(b *pebble.Batch, group id.ID, e *raftpb.Entry) error {
	kind, data := byte(e.GetType()), e.Data
	if s.files.accepts(e) {
		ref, err := s.files.add(b, group, e)
		if err != nil {
			return err
		}
		kind, data = kind|inFile, ref.encode()
	}
	op := b.SetDeferred(entryKeySize, entryHeaderSize+len(data))
	copy(op.Key, entryKey(group, e.GetIndex()))
	op.Value[0] = kind
	binary.BigEndian.PutUint64(op.Value[1:], e.GetTerm())
	copy(op.Value[entryHeaderSize:], data)
	return op.Finish()
}

// storedEntry is an entry as the database holds it.
type storedEntry struct {
	index, term uint64
	kind        raftpb.EntryType
	// data is the data of a small entry. It is valid only as long as the value from which it was parsed.
	data []byte
	// ref locates the data of a large entry. Its size is zero for a small entry.
	ref dataRef
}

func parseEntry(index uint64, v []byte) (storedEntry, error) {
	if len(v) < entryHeaderSize || v[0]&inFile != 0 && len(v) != entryHeaderSize+dataRefSize {
		return storedEntry{}, fmt.Errorf("%w: entry %d has %d bytes", logstore.ErrCorrupt, index, len(v))
	}
	e := storedEntry{index: index, term: binary.BigEndian.Uint64(v[1:]), kind: raftpb.EntryType(v[0] &^ inFile)}
	if v[0]&inFile != 0 {
		e.ref = decodeDataRef(v[entryHeaderSize:])
	} else {
		e.data = v[entryHeaderSize:]
	}
	return e, nil
}

// size returns the size of the entry with its data.
func (e storedEntry) size() int { return entryHeaderSize + len(e.data) + e.ref.size }

// entryReader reads consecutive entries of one group.
type entryReader struct {
	files *entryFiles
	it    *pebble.Iterator
	done  func()
	// next is the index that the next entry must have.
	next    uint64
	started bool
	// file is the entry file that was read last, or nil. number is its number.
	file   vfs.File
	number uint64
}

// readEntries returns a reader of the entries of a group with keys in [lower, upper). The first of them must have the
// index first. The caller must close the reader.
func (s *store) readEntries(first uint64, lower, upper []byte) (*entryReader, error) {
	done, err := s.startRead()
	if err != nil {
		return nil, err
	}
	it, err := s.db.NewIter(&pebble.IterOptions{LowerBound: lower, UpperBound: upper})
	if err != nil {
		done()
		return nil, classify(err)
	}
	return &entryReader{files: &s.files, it: it, done: done, next: first}, nil
}

// advance returns the next entry, which is valid until the next call, or io.EOF after the last entry.
func (r *entryReader) advance() (storedEntry, error) {
	move := r.it.Next
	if !r.started {
		move, r.started = r.it.First, true
	}
	if !move() {
		if err := r.it.Error(); err != nil {
			return storedEntry{}, classify(err)
		}
		return storedEntry{}, io.EOF
	}
	switch index := indexOf(r.it.Key()); {
	case index < r.next:
		return storedEntry{}, fmt.Errorf("%w: entry %d precedes the first index %d", logstore.ErrCorrupt, index, r.next)
	case index > r.next:
		return storedEntry{}, errMissingEntries(r.next, index)
	}
	v, err := r.it.ValueAndErr()
	if err != nil {
		return storedEntry{}, classify(err)
	}
	r.next++
	return parseEntry(r.next-1, v)
}

// advanceBefore is like advance for a reader whose entries must continue up to the index end, exclusively.
func (r *entryReader) advanceBefore(end uint64) (storedEntry, error) {
	e, err := r.advance()
	if err == io.EOF {
		err = errMissingEntries(r.next, end)
	}
	return e, err
}

func errMissingEntries(from, to uint64) error {
	return fmt.Errorf("%w: entries %d to %d are missing", logstore.ErrCorrupt, from, to-1)
}

// load returns e as a Raft entry with its own copy of the data.
func (r *entryReader) load(e storedEntry) (*raftpb.Entry, error) {
	out := &raftpb.Entry{Type: new(e.kind), Term: new(e.term), Index: new(e.index), Data: append([]byte(nil), e.data...)}
	if e.ref.size == 0 {
		return out, nil
	}
	out.Data = make([]byte, e.ref.size)
	err := r.readData(out.Data, e.ref)
	if errors.Is(err, os.ErrNotExist) || errors.Is(err, io.EOF) || err == nil && crc32.Checksum(out.Data, castagnoli) != e.ref.checksum {
		err = fmt.Errorf("%w: the data of entry %d in %s/%d is damaged or missing", logstore.ErrCorrupt, e.index, entriesDir, e.ref.file)
	}
	return out, err
}

func (r *entryReader) readData(p []byte, ref dataRef) error {
	if r.file == nil || r.number != ref.file {
		r.closeFile()
		file, err := r.files.fs.Open(r.files.path(ref.file))
		if err != nil {
			return err
		}
		r.file, r.number = file, ref.file
	}
	if n, err := r.file.ReadAt(p, ref.offset); n < len(p) {
		return err
	}
	return nil
}

func (r *entryReader) closeFile() {
	if r.file != nil {
		r.file.Close()
		r.file = nil
	}
}

func (r *entryReader) close() {
	r.closeFile()
	r.it.Close()
	r.done()
}
