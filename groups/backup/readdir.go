package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	format "github.com/mosaik-go/mosaik/groups/internal/backup"
	"github.com/mosaik-go/mosaik/groups/internal/snap"
	"github.com/mosaik-go/mosaik/id"
	"github.com/mosaik-go/mosaik/internal/base/platform"
)

// directory is the path of a backup directory. It implements input.
type directory string

func (d directory) path(name string) string { return filepath.Join(string(d), name) }

// readManifest reads the manifest. The error wraps fs.ErrNotExist if there is none.
func (d directory) readManifest() (*Manifest, error) {
	f, err := platform.Open(d.path(ManifestName))
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return decodeManifest(f)
}

func openDir(path string) (*Manifest, input, error) {
	d := directory(path)
	if m, err := d.readManifest(); !errors.Is(err, fs.ErrNotExist) {
		return m, d, err
	}
	entries, err := os.ReadDir(path)
	if err != nil {
		return nil, nil, err
	}
	var files []string
	for _, e := range entries {
		if e.Name() == pendingName || e.Name() == contentsName {
			return nil, nil, fmt.Errorf("%w: it has no %s, because it was interrupted or is in progress", ErrDamaged, ManifestName)
		}
		if strings.HasSuffix(e.Name(), groupSuffix) && !strings.HasPrefix(e.Name(), ".") { // macOS adds files named ._*
			files = append(files, e.Name())
		}
	}
	if len(files) == 0 {
		return nil, nil, fmt.Errorf("%w: the directory has neither %s nor *%s files", ErrDamaged, ManifestName, groupSuffix)
	}
	return openFiles(path, files, true)
}

// openFiles derives a manifest from the headers of backup files. wholeDir reports that the files stand for a whole backup, so
// none of them may have been written with a manifest.
func openFiles(dir string, files []string, wholeDir bool) (*Manifest, input, error) {
	d := directory(dir)
	m := &Manifest{Consistent: len(files) == 1}
	if !m.Consistent {
		m.Reasons = []string{"it has no manifest, so its groups were saved one after another"}
	}
	if wholeDir {
		m.Notes = []string{"the directory has no " + ManifestName + ", so a missing file cannot be detected; check the list of groups"}
	} else if strings.HasSuffix(files[0], incrementSuffix) {
		m.Notes = []string{"the file is part of an incremental backup, whose directory may have a newer state"}
	}
	for _, name := range files {
		h, size, err := readFileHeader(d.path(name))
		if err != nil {
			return nil, nil, fmt.Errorf("%s: %w", name, err)
		}
		if wholeDir && !h.Manifest.IsZero() {
			return nil, nil, fmt.Errorf("%w: %s is missing, and other files may be missing too; copy the whole directory again, "+
				"or restore the %s files one at a time", ErrDamaged, ManifestName, groupSuffix)
		}
		if i := slices.IndexFunc(m.Groups, func(g Group) bool { return g.ID == h.Group }); i >= 0 {
			return nil, nil, fmt.Errorf("%s and %s are backups of the same group; keep one of them in the directory", m.Groups[i].File.Name, name)
		}
		g := Group{File: File{Name: name, Size: size}}
		g.describe(h)
		m.Groups = append(m.Groups, g)
		if m.Time.IsZero() || h.Taken.Before(m.Time) {
			m.Time, m.Network = h.Taken, h.Network
		}
	}
	return m, d, nil
}

// readFileHeader returns the header and the size of a complete backup file.
func readFileHeader(path string) (*format.Header, int64, error) {
	f, err := platform.Open(path)
	if err != nil {
		return nil, 0, err
	}
	defer f.Close()
	in, err := format.NewReader(f)
	if err != nil {
		return nil, 0, err
	}
	size, err := f.Seek(0, io.SeekEnd)
	return &in.Header, size, err
}

// use opens a file of the manifest, checks its size, and calls do. It adds the file's name to the error.
func (d directory) use(file File, do func(*os.File) error) error {
	f, err := d.openFile(file)
	if err == nil {
		defer f.Close()
		err = do(f)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", file.Name, err)
	}
	return nil
}

func (d directory) openFile(file File) (*os.File, error) {
	f, err := platform.Open(d.path(file.Name))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("%w: the file is missing", ErrDamaged)
	} else if err != nil {
		return nil, err
	}
	info, err := f.Stat()
	if err == nil {
		err = file.match(info.Size(), id.ID{})
	}
	if err != nil {
		f.Close()
		return nil, err
	}
	return f, nil
}

func (d directory) open(g *Group) (io.ReadCloser, error) {
	err := d.use(g.File, func(f *os.File) error {
		h, err := format.ReadHeader(f)
		if err != nil {
			return err
		}
		return g.match(h)
	})
	if err != nil {
		return nil, err
	}
	if len(g.Bases) == 0 {
		return d.openFile(g.File)
	}
	parts := make(partIndex)
	for _, base := range g.Bases {
		if err := parts.add(d, base); err != nil {
			return nil, err
		}
	}
	r, w := io.Pipe()
	done := make(chan struct{})
	go func() {
		defer close(done)
		w.CloseWithError(d.use(g.File, func(f *os.File) error {
			return format.Assemble(w, f, func(w io.Writer, ref snap.PartRef) error { return parts.copy(w, d, ref) })
		}))
	}()
	return assembly{r, done}, nil
}

// assembly is the output of a goroutine that assembles increments.
type assembly struct {
	*io.PipeReader
	done <-chan struct{}
}

// Close stops the goroutine and waits for it.
func (a assembly) Close() error {
	err := a.PipeReader.Close()
	<-a.done
	return err
}

func (d directory) verify(ctx context.Context, g *Group) error {
	stored := make(map[id.ID]bool)
	var named []id.ID
	for i, file := range g.files() {
		s, err := d.check(ctx, file)
		if err != nil {
			return err
		}
		if i == 0 {
			if err := g.match(s.Header); err != nil {
				return fmt.Errorf("%s: %w", file.Name, err)
			}
			named = s.Named
			continue
		}
		for _, hash := range s.Stored {
			stored[hash] = true
		}
	}
	if i := slices.IndexFunc(named, func(hash id.ID) bool { return !stored[hash] }); i >= 0 {
		return errNoPart(named[i])
	}
	return nil
}

// check reads a whole file, and compares it with its checksums and the manifest.
func (d directory) check(ctx context.Context, file File) (s *format.Summary, err error) {
	err = d.use(file, func(f *os.File) (err error) {
		s, err = format.Check(format.Cancelable(ctx, f))
		if err != nil {
			return err
		}
		return file.match(s.Size, s.Hash)
	})
	return s, err
}

func errNoPart(hash id.ID) error {
	return fmt.Errorf("%w: no file holds part %s", ErrDamaged, hash.Short())
}

func (directory) finish() error { return nil }
func (directory) Close() error  { return nil }

// partIndex locates parts in the files of a directory, by hash.
type partIndex map[id.ID]partLocation

type partLocation struct {
	file   File
	offset int64
}

// add adds the parts whose content a file holds.
func (x partIndex) add(d directory, file File) error {
	return d.use(file, func(f *os.File) error {
		offsets, err := format.IndexParts(f)
		for hash, offset := range offsets {
			x[hash] = partLocation{file, offset}
		}
		return err
	})
}

// copy writes the content of a part to w.
func (x partIndex) copy(w io.Writer, d directory, ref snap.PartRef) error {
	at, ok := x[ref.Hash]
	if !ok {
		return errNoPart(ref.Hash)
	}
	return d.use(at.file, func(f *os.File) error { return format.CopyPart(w, f, at.offset, ref) })
}
