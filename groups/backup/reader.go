package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	format "github.com/mosaik-go/mosaik/groups/internal/backup"
	"github.com/mosaik-go/mosaik/id"
)

// Reader reads the groups of a backup in order, like a tar reader: Next advances to a group, and Read returns its
// content. It is not safe for concurrent use.
type Reader struct {
	manifest *Manifest
	input    input
	pending  []*Group      // groups that Next has not returned
	content  io.ReadCloser // content of the current group; nil if there is none
	openErr  error         // reason why the current group has no content
}

// input is a directory or an archive. Its methods are called at most once per group, in the order of the manifest.
type input interface {
	// open returns the complete backup of a group.
	open(g *Group) (io.ReadCloser, error)
	// verify reads all files of a group.
	verify(ctx context.Context, g *Group) error
	// finish is called after the last group, and fails if the backup is incomplete.
	finish() error
	io.Closer
}

// Open opens the backup in a directory, in a file that [Write] wrote, or in a single *.backup file. A directory of
// *.backup files without a manifest is read as a backup that is not consistent, unless the files were written with a
// manifest; the error then wraps [ErrDamaged]. The caller must close the Reader.
func Open(path string) (*Reader, error) {
	m, in, err := openPath(path)
	if err != nil {
		return nil, fmt.Errorf("backup: open %s: %w", path, err)
	}
	return &Reader{manifest: m, input: in, pending: m.all()}, nil
}

func openPath(path string) (*Manifest, input, error) {
	info, err := os.Stat(path)
	switch {
	case err != nil:
		return nil, nil, errors.Unwrap(err)
	case info.IsDir():
		return openDir(path)
	case info.Name() == ManifestName:
		return openDir(filepath.Dir(path))
	}
	f, err := os.Open(path)
	if err != nil {
		return nil, nil, errors.Unwrap(err)
	}
	prefix := make([]byte, 32)
	if n, _ := f.ReadAt(prefix, 0); format.HasMagic(prefix[:n]) { // a pipe fails here, and is read as an archive
		f.Close()
		return openFiles(filepath.Dir(path), []string{info.Name()}, false)
	}
	m, in, err := openArchive(f)
	if err != nil {
		f.Close()
	}
	return m, in, err
}

// NewReader reads an archive that [Write] wrote. The archive is known to be complete only when Next returns [io.EOF].
func NewReader(r io.Reader) (*Reader, error) {
	m, in, err := openArchive(io.NopCloser(r))
	if err != nil {
		return nil, fmt.Errorf("backup: read the archive: %w", err)
	}
	return &Reader{manifest: m, input: in, pending: m.all()}, nil
}

// Manifest returns the manifest. In an archive, a group has only its id, name and file name until Next returns it, and
// the checksums are set when Next returns [io.EOF].
func (r *Reader) Manifest() *Manifest { return r.manifest }

// Next advances to the next group, and skips the unread content of the current group. It returns the groups of
// [Manifest.Groups], then the groups of [Manifest.Earlier], and then [io.EOF]. If the files of a group are missing or
// damaged, Read reports that, so the other groups remain readable.
func (r *Reader) Next() (*Group, error) {
	r.closeContent()
	if len(r.pending) == 0 {
		if err := r.input.finish(); err != nil {
			return nil, fmt.Errorf("backup: %w", err)
		}
		return nil, io.EOF
	}
	g := r.pending[0]
	r.pending = r.pending[1:]
	content, err := r.input.open(g)
	switch {
	case errors.Is(err, errTruncated):
		return nil, fmt.Errorf("backup: %s: %w", g.Label(), err)
	case err != nil:
		r.openErr = err
	default:
		r.content = content
	}
	return g, nil
}

// Read reads the current group as one complete backup in the format of groups.Group.Backup, even if it is stored in
// increments. Pass the Reader to groups.CheckBackup or groups.BackupFrom, which verify the content.
func (r *Reader) Read(p []byte) (int, error) {
	if r.content == nil {
		return 0, cmp.Or(r.openErr, io.EOF)
	}
	return r.content.Read(p)
}

// Verify reads every byte of the groups that Next has not returned, and compares it with the checksums and the manifest.
// It also fails if a group could not be saved. The error wraps [ErrDamaged] unless it is an I/O error. A backup that
// passes may still have [Manifest.Warnings].
func (r *Reader) Verify(ctx context.Context) error {
	r.closeContent()
	var errs []error
	for _, g := range r.pending {
		if err := r.input.verify(ctx, g); ctx.Err() != nil {
			return context.Cause(ctx)
		} else if errors.Is(err, errTruncated) {
			return fmt.Errorf("backup: %s: %w", g.Label(), err)
		} else if err != nil {
			errs = append(errs, fmt.Errorf("backup: %s: %w", g.Label(), err))
		}
	}
	r.pending = nil
	if err := r.input.finish(); err != nil {
		errs = append(errs, fmt.Errorf("backup: %w", err))
	}
	for _, o := range r.manifest.Omitted {
		if o.Failed {
			errs = append(errs, fmt.Errorf("backup: %w as a whole: saving %s failed", ErrDamaged, o.Label()))
		}
	}
	return errors.Join(errs...)
}

// Close releases the files of the Reader. It does not close the reader that was passed to NewReader.
func (r *Reader) Close() error {
	r.closeContent()
	return r.input.Close()
}

func (r *Reader) closeContent() {
	r.openErr = nil
	if r.content != nil {
		r.content.Close()
		r.content = nil
	}
}

// match fails unless a header belongs to the group's file.
func (g *Group) match(h *format.Header) error {
	if h.Group != g.ID || !g.StateID.IsZero() && (h.ID != g.StateID || h.Index != g.Index) {
		return fmt.Errorf("%w: the file belongs to another backup than the manifest", ErrDamaged)
	}
	return nil
}

// match fails unless the file has the given size and hash. A zero hash is unknown.
func (f File) match(size int64, hash id.ID) error {
	switch {
	case size != f.Size:
		return fmt.Errorf("%w: the file has %d bytes, but the manifest lists %d", ErrDamaged, size, f.Size)
	case hash != f.BLAKE3 && !hash.IsZero() && !f.BLAKE3.IsZero():
		return fmt.Errorf("%w: the checksum of the file differs from the manifest", ErrDamaged)
	}
	return nil
}
