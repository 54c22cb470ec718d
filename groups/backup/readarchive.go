package backup

import (
	"archive/tar"
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"

	format "github.com/mosaik-go/mosaik/groups/internal/backup"
)

var (
	errTruncated  = fmt.Errorf("%w: the archive is truncated", ErrDamaged)
	errNotArchive = fmt.Errorf("%w: the input is not an archive that \"mosaik backup\" wrote; decompress or extract it first", ErrDamaged)
)

// archive implements input for a tar archive, which holds the contents, one file per group, and the manifest.
type archive struct {
	io.Closer
	tar      *tar.Reader
	manifest *Manifest // the contents until finish has read the manifest
	finished bool
}

func openArchive(r io.ReadCloser) (*Manifest, input, error) {
	in := bufio.NewReaderSize(r, 64<<10)
	if _, err := in.Peek(1); err == io.EOF {
		return nil, nil, fmt.Errorf("%w: the input is empty", ErrDamaged)
	} else if err != nil {
		return nil, nil, err
	}
	a := &archive{Closer: r, tar: tar.NewReader(in)}
	_, err := a.next(contentsName)
	if errors.Is(err, ErrDamaged) {
		return nil, nil, errNotArchive
	}
	if err == nil {
		a.manifest, err = decodeManifest(a)
	}
	return a.manifest, a, err
}

// next advances to the next file, which must have the given name, and returns its size.
func (a *archive) next(name string) (int64, error) {
	h, err := a.tar.Next()
	switch {
	case errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF):
		return 0, errTruncated
	case errors.Is(err, tar.ErrHeader):
		return 0, fmt.Errorf("%w: %w", ErrDamaged, err)
	case err != nil:
		return 0, err
	case h.Name != name:
		return 0, fmt.Errorf("%w: the archive has %q instead of %s", ErrDamaged, h.Name, name)
	}
	return h.Size, nil
}

// Read reads the current file.
func (a *archive) Read(p []byte) (int, error) {
	n, err := a.tar.Read(p)
	if errors.Is(err, io.ErrUnexpectedEOF) {
		err = errTruncated
	}
	return n, err
}

func (a *archive) open(g *Group) (_ io.ReadCloser, err error) {
	if g.File.Size, err = a.next(g.File.Name); err != nil {
		return nil, err
	}
	var start bytes.Buffer
	h, err := format.ReadHeader(io.TeeReader(a, &start))
	if err != nil {
		return nil, err
	}
	if err := g.match(h); err != nil {
		return nil, err
	}
	g.describe(h)
	return io.NopCloser(io.MultiReader(&start, a)), nil
}

func (a *archive) verify(ctx context.Context, g *Group) error {
	content, err := a.open(g)
	if err != nil {
		return err
	}
	s, err := format.Check(format.Cancelable(ctx, content))
	if err != nil {
		return err
	}
	if len(s.Named) > 0 {
		return errNoPart(s.Named[0])
	}
	g.File.BLAKE3 = s.Hash
	return nil
}

// finish reads the manifest, and compares it with the files that preceded it.
func (a *archive) finish() error {
	if a.finished {
		return nil
	}
	if _, err := a.next(ManifestName); err != nil {
		return err
	}
	m, err := decodeManifest(a)
	if err != nil {
		return err
	}
	seen := a.manifest
	if m.ID != seen.ID || m.Consistent != seen.Consistent || len(m.Groups) != len(seen.Groups) {
		return fmt.Errorf("%w: the manifest differs from the contents of the archive", ErrDamaged)
	}
	for i, g := range m.Groups {
		file := &seen.Groups[i].File
		if err := g.File.match(file.Size, file.BLAKE3); err != nil {
			return fmt.Errorf("%s: %w", file.Name, err)
		}
		file.BLAKE3 = g.File.BLAKE3
	}
	a.finished = true
	return nil
}
