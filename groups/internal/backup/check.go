package backup

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"github.com/zeebo/blake3"

	"github.com/mosaik-go/mosaik/groups/internal/snap"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
)

// Digest identifies the content of a file.
type Digest struct {
	Size int64 // in bytes
	Hash id.ID // BLAKE3 hash of the whole file
}

// Summary describes a file that [Check] has verified.
type Summary struct {
	Digest
	Header *Header
	Stored []id.ID // hashes of the parts whose content the file holds
	Named  []id.ID // hashes of the parts that an increment only names
}

// Check reads a whole backup or increment, and verifies its checksums and the hashes of its parts.
func Check(src io.Reader) (*Summary, error) {
	r, err := newReader(src)
	if err != nil {
		return nil, err
	}
	s := &Summary{Header: &r.Header}
	buf := make([]byte, chunkSize)
	err = r.ReadParts(func(ref snap.PartRef, content io.Reader) error {
		if content == nil {
			s.Named = append(s.Named, ref.Hash)
			return nil
		}
		s.Stored = append(s.Stored, ref.Hash)
		hash := blake3.New()
		if _, err := io.CopyBuffer(hash, content, buf); err != nil {
			return err
		}
		return checkPartHash(ref, hash)
	})
	for err == nil {
		_, err = r.Next()
	}
	if !errors.Is(err, io.EOF) {
		return nil, err
	}
	s.Digest = Digest{r.offset, id.ID(r.hash.Sum(nil))}
	return s, nil
}

func checkPartHash(ref snap.PartRef, hash *blake3.Hasher) error {
	if id.ID(hash.Sum(nil)) != ref.Hash {
		return fmt.Errorf("%w: part %s does not match its hash", ErrFormat, ref.Hash.Short())
	}
	return nil
}

// frameOverhead is the size in bytes of a frame without content.
const frameOverhead = frameHeaderSize + checksumSize

// framedSize returns the size of the frames into which a [Writer] splits a part or a state of the given size.
func framedSize(size int64) int64 { return size + (size+chunkSize-1)/chunkSize*frameOverhead }

// Size returns the size in bytes of a backup that has the given parts, a state of the given size, and no calls.
func Size(h *Header, parts []snap.PartRef, state int64) (int64, error) {
	header, err := json.Marshal(h)
	if err != nil {
		return 0, fmt.Errorf("backup: %w", err)
	}
	size := int64(len(magic)+len(header)+len(binary.AppendUvarint(nil, h.Index))+2*frameOverhead) + framedSize(state)
	for _, ref := range parts {
		size += int64(len(wirefmt.Append(nil, &ref))+frameOverhead) + framedSize(ref.Size)
	}
	return size, nil
}
