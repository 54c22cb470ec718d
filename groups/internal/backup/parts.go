package backup

import (
	"fmt"
	"io"

	"github.com/mosaik-go/mosaik/groups/internal/snap"
	"github.com/mosaik-go/mosaik/internal/base/wirefmt"
)

// WritePart appends a part, whose content the given function writes. The parts must precede the state, and must be
// sorted by key.
func (w *Writer) WritePart(ref snap.PartRef, content func(io.Writer) error) error {
	w.frame = wirefmt.Append(w.frame, &ref)
	w.flushFrame(kindPart)
	out := &partWriter{w: w}
	if ref.Size > 0 { // an empty part may stand in for a damaged one
		if err := content(out); err != nil {
			return err
		}
	}
	if out.size != ref.Size {
		return fmt.Errorf("backup: part %s has %d bytes instead of %d", ref.Hash.Short(), out.size, ref.Size)
	}
	if len(w.frame) > frameHeaderSize {
		w.flushFrame(kindPartData)
	}
	return w.err
}

// WritePartRef appends a part without its content. The header must have Increment set.
func (w *Writer) WritePartRef(ref snap.PartRef) error {
	w.frame = wirefmt.Append(w.frame, &ref)
	w.flushFrame(kindPartRef)
	return w.err
}

// partWriter writes the content of one part.
type partWriter struct {
	w    *Writer
	size int64
}

func (p *partWriter) Write(b []byte) (int, error) {
	p.size += int64(len(b))
	return p.w.writeChunks(kindPartData, b)
}

// ReadParts calls each for every part, in ascending order of keys. It must be called at most once, before Read and
// Next. The content is valid only during the call, and is not compared with its hash. It is nil if an increment
// only names the part.
func (r *Reader) ReadParts(each func(ref snap.PartRef, content io.Reader) error) error {
	r.partsRead = true
	var last uint64
	for n := 0; n < r.Header.Parts && r.err == nil; n++ {
		var ref snap.PartRef
		named := r.kind == kindPartRef && r.Header.Increment
		if r.kind != kindPart && !named || wirefmt.Decode(r.rest, &ref) != nil || n > 0 && ref.Key <= last {
			return r.fail(fmt.Sprintf("invalid part before byte %d", r.offset))
		}
		last, r.rest = ref.Key, nil
		var content io.Reader
		if !named {
			content = &partReader{r: r, missing: ref.Size}
		}
		if err := each(ref, content); err != nil {
			return err
		}
		if !named {
			if _, err := io.Copy(io.Discard, content); err != nil {
				return err
			}
		}
		r.nextFrame()
	}
	if r.err == nil && frameOrder[r.kind] < frameOrder[kindState] {
		return r.fail(fmt.Sprintf("unexpected part before byte %d", r.offset))
	}
	return r.err
}

// skipParts skips the parts unless they were read. It sets r.err on failure.
func (r *Reader) skipParts() {
	if !r.partsRead {
		_ = r.ReadParts(func(snap.PartRef, io.Reader) error { return nil })
	}
}

// partReader reads the content of one part.
type partReader struct {
	r       *Reader
	missing int64 // bytes of the part that follow the current frame
}

func (p *partReader) Read(b []byte) (int, error) {
	r := p.r
	for r.err == nil && len(r.rest) == 0 {
		if p.missing == 0 {
			return 0, io.EOF
		}
		r.nextFrame()
		if r.err == nil && (r.kind != kindPartData || int64(len(r.rest)) > p.missing) {
			r.fail(fmt.Sprintf("the part before byte %d has the wrong size", r.offset))
		}
		p.missing -= int64(len(r.rest))
	}
	if r.err != nil {
		return 0, r.err
	}
	n := copy(b, r.rest)
	r.rest = r.rest[n:]
	return n, nil
}
