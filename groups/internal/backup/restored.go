package backup

import (
	"errors"
	"io"

	"github.com/mosaik-go/mosaik/groups/internal/snap"
)

// A backup that is restored into a store is kept as an increment that names all of its parts. Their content is in the store's
// parts, where the group finds it when it starts.

// NewRestoredReader is like [NewReader] for the output of [CopyWithoutParts].
func NewRestoredReader(src io.Reader) (*Reader, error) { return newReader(src) }

// CopyWithoutParts writes the rest of a backup to dst, and passes the content of its parts to store instead.
func CopyWithoutParts(dst io.Writer, in *Reader, store func(snap.PartRef, io.Reader) error) error {
	h := in.Header
	h.Increment = h.Parts > 0
	out, err := NewWriter(dst, &h)
	if err != nil {
		return err
	}
	err = in.ReadParts(func(ref snap.PartRef, content io.Reader) error {
		if err := store(ref, content); err != nil {
			return err
		}
		return out.WritePartRef(ref)
	})
	if err == nil {
		_, err = io.Copy(out, in)
	}
	for err == nil {
		var call Call
		call, err = in.Next()
		if errors.Is(err, io.EOF) {
			return out.Close()
		}
		if err == nil {
			err = out.WriteCall(call)
		}
	}
	return err
}
