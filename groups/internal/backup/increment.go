package backup

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"github.com/zeebo/blake3"

	"github.com/mosaik-go/mosaik/groups/internal/snap"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
)

// maxRefSize limits the size in bytes of an encoded snap.PartRef.
const maxRefSize = 64

// IndexParts returns the offset of the content of each part in a backup or an increment, by hash. It does one small
// read per part and verifies no checksums; [CopyPart] verifies the content.
func IndexParts(file io.ReaderAt) (map[id.ID]int64, error) {
	offsets := make(map[id.ID]int64)
	buf := make([]byte, frameHeaderSize+maxRefSize)
	for at := int64(len(magic)); ; {
		n, err := file.ReadAt(buf, at)
		if n < frameHeaderSize {
			return nil, readError(err)
		}
		kind, size := buf[0], int64(binary.BigEndian.Uint32(buf[1:]))
		at += size + frameOverhead
		switch kind {
		case kindHeader, kindPartRef:
			continue
		case kindState, kindCommands, kindEnd:
			return offsets, nil
		}
		var ref snap.PartRef
		if kind != kindPart || frameHeaderSize+size > int64(n) || wirefmt.Decode(buf[frameHeaderSize:][:size], &ref) != nil {
			return nil, fmt.Errorf("%w: invalid part before byte %d", ErrFormat, at)
		}
		offsets[ref.Hash] = at
		at += framedSize(ref.Size)
	}
}

// readError returns the error for a read that returned too few bytes.
func readError(err error) error {
	if errors.Is(err, io.EOF) {
		return fmt.Errorf("%w: the file is truncated", ErrFormat)
	}
	return err
}

// CopyPart writes the content of a part to w, from an offset that [IndexParts] returned. It fails after the last write
// if the content does not match its hash.
func CopyPart(w io.Writer, file io.ReaderAt, offset int64, ref snap.PartRef) error {
	hash := blake3.New()
	buf := make([]byte, min(ref.Size, chunkSize))
	for missing := ref.Size; missing > 0; missing -= chunkSize {
		chunk := buf[:min(missing, chunkSize)]
		if n, err := file.ReadAt(chunk, offset+frameHeaderSize); n < len(chunk) {
			return readError(err)
		}
		offset += chunkSize + frameOverhead
		hash.Write(chunk)
		if _, err := w.Write(chunk); err != nil {
			return err
		}
	}
	return checkPartHash(ref, hash)
}

// Assemble converts an increment to a complete backup. named writes the content of a part that the increment only
// names. The output lacks its end frame unless all input was valid.
func Assemble(dst io.Writer, increment io.Reader, named func(io.Writer, snap.PartRef) error) error {
	in, err := newReader(increment)
	if err != nil {
		return err
	}
	h := in.Header
	h.Increment = false
	out, err := NewWriter(dst, &h)
	if err != nil {
		return err
	}
	buf := make([]byte, chunkSize)
	err = in.ReadParts(func(ref snap.PartRef, content io.Reader) error {
		return out.WritePart(ref, func(w io.Writer) error {
			if content == nil {
				return named(w, ref)
			}
			_, err := io.CopyBuffer(w, content, buf)
			return err
		})
	})
	if err != nil {
		return err
	}
	if _, err := io.CopyBuffer(out, in, buf); err != nil {
		return err
	}
	switch _, err := in.Next(); {
	case err == nil:
		return in.fail("an increment has commands")
	case !errors.Is(err, io.EOF):
		return err
	}
	return out.Close()
}
