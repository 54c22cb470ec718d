package pebble

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"io"
	"math/bits"
	"slices"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/wal"

	"github.com/mosaik-go/mosaik/groups/logstore"
)

// A crash can truncate the latest WAL at any point. Corruption in the middle of the WAL initially looks the same,
// namely like an unreadable chunk. The two cases differ in what follows. The store's writer starts a record only after
// the previous record is synced, so a valid record start after the unreadable chunk proves that the chunk was once
// intact.
//
// Pebble has a similar check based on the sync offsets in its chunks, but it searches only from the next 32 KiB block
// on, and does not cover the first WAL of a new database. The check in this file searches at every byte offset. It
// trusts only complete chunks of the same WAL, so it never mistakes a torn write for corruption. Corruption of the very
// last record cannot be distinguished from a torn write.

// These constants describe the chunk format of Pebble's package record. A chunk consists of:
//
//	4 bytes   checksum of everything after the length
//	2 bytes   payload length
//	1 byte    kind
//	4 bytes   WAL number
//	8 bytes   sync offset, only for kinds from walKindSynced on
//	          payload
//
// A chunk never crosses a block boundary. If the rest of a block is too small for a chunk, it is filled with zeros.
const (
	walBlockSize  = 32 << 10
	walHeaderSize = 4 + 2 + 1 + 4

	// Each format has four kinds: a full record, and the first, middle and last fragment of a record.
	walKindRecyclable = 5
	walKindSynced     = 9
	walKinds          = 4
)

// checkWAL fails with [logstore.ErrCorrupt] if the latest WAL is provably corrupt before its end.
func checkWAL(fs vfs.FS, dir string) error {
	names, err := fs.List(dir)
	if err != nil {
		return err
	}
	var latest wal.NumWAL
	name := ""
	for _, n := range names {
		if num, _, ok := wal.ParseLogFilename(n); ok && num >= latest {
			latest, name = num, n
		}
	}
	if name == "" {
		return nil
	}
	f, err := fs.Open(fs.PathJoin(dir, name))
	if err != nil {
		return err
	}
	defer f.Close()
	data, err := readWAL(f)
	if err != nil {
		return err
	}
	if at, proof := walDamage(data, uint32(latest)); proof > 0 {
		return fmt.Errorf("%w: %s is unreadable at offset %d, but a later write is intact at offset %d", logstore.ErrCorrupt, name, at, proof)
	}
	return nil
}

// readWAL returns the contents of a WAL without its trailing blocks of zeros, which are unused preallocated space.
func readWAL(f io.Reader) (log []byte, err error) {
	block := make([]byte, walBlockSize)
	for empty := 0; ; {
		n, err := io.ReadFull(f, block)
		if err != nil && err != io.EOF && err != io.ErrUnexpectedEOF {
			return nil, err
		}
		if isZero(block[:n]) {
			empty += n
		} else {
			log = append(append(log, make([]byte, empty)...), block[:n]...)
			empty = 0
		}
		if err != nil {
			return log, nil
		}
	}
}

// walDamage returns the offset at which a WAL becomes unreadable, and the offset of the next valid record start after
// it. proof is zero if there is no such record.
func walDamage(log []byte, number uint32) (at, proof int) {
	for at < len(log) {
		size, _ := walChunk(log, at, number)
		if size == 0 {
			break
		}
		at += size
		if left := walBlockSize - at%walBlockSize; left < walHeaderSize || left < walHeaderSize+8 && isZero(log[at:min(at+left, len(log))]) {
			at += left
		}
	}
	for p := at + 1; p < len(log); p++ {
		if _, startsRecord := walChunk(log, p, number); startsRecord {
			return at, p
		}
	}
	return at, 0
}

func isZero(b []byte) bool {
	return !slices.ContainsFunc(b, func(x byte) bool { return x != 0 })
}

// walChunk returns the size of the chunk at an offset, including its header, and whether the chunk starts a record. The
// size is zero if there is no complete chunk of this WAL at the offset.
func walChunk(log []byte, at int, number uint32) (size int, startsRecord bool) {
	block := log[at:min(len(log), at-at%walBlockSize+walBlockSize)]
	if len(block) < walHeaderSize || binary.LittleEndian.Uint32(block[7:]) != number {
		return 0, false
	}
	kind := block[6]
	if kind < walKindRecyclable || kind >= walKindSynced+walKinds {
		return 0, false
	}
	size = walHeaderSize + int(binary.LittleEndian.Uint16(block[4:]))
	if kind >= walKindSynced {
		size += 8
	}
	if size > len(block) {
		return 0, false
	}
	sum := bits.RotateLeft32(crc32.Checksum(block[6:size], castagnoli), 17) + 0xa282ead8
	if sum != binary.LittleEndian.Uint32(block) {
		return 0, false
	}
	return size, (kind-walKindRecyclable)%walKinds < 2
}
