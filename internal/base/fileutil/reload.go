package fileutil

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/mosaik-go/mosaik/internal/base/input"
)

const (
	// MaxReloadBytes is the maximum size of a reloaded file, and the maximum total size of the files of a directory.
	MaxReloadBytes = 1 << 20
	// ReloadInterval is the minimum time between two reads.
	ReloadInterval = 100 * time.Millisecond
)

// Reloader caches the parsed content of a file or directory and reloads it when it changes. It has no goroutine: its
// methods read the files when the cache is older than [ReloadInterval]. It is safe for concurrent use. The exported
// fields must not change after the first call.
type Reloader[T any] struct {
	Path string
	// AllowDir allows Path to be a directory. Its files are read if they have one of the Extensions and are not hidden.
	AllowDir bool
	// Extensions lists file name extensions in lower case. They match in either case. Nil means ".json".
	Extensions []string
	// Parse is called with all files, sorted by name, whenever any of them has changed.
	Parse func([]File) (T, error)

	// EmptyGrace is how long the previous content remains in use after the file has become empty, because a writer may
	// have truncated it. Zero means that an empty file takes effect immediately.
	EmptyGrace time.Duration
	// Merge is for a single file with a list, which is valid even if it is partly written. It returns the union of two
	// versions, and must not modify them. After a change in place, the union is in use until the file has stopped changing.
	Merge func(previous, next T) T

	// Quiet disables the warning in the default logger, for callers that report errors themselves.
	Quiet bool

	mu         sync.Mutex // guards the following fields
	readAt     time.Time  // time of the last read; zero before the first
	lastRead   []File     // result of the last read; nil if it failed
	lastValid  []File     // the files from which content was parsed
	content    T
	err        error          // error of the last read or parse
	changed    bool           // lastRead differs from the read before it
	revision   uint64         // number of changes that a second read has confirmed
	warned     bool           // err has been logged
	emptySince time.Time      // when the file became empty; zero if it is not empty
	rewrite    rewriteTracker // used only with Merge
	pending    *T             // the latest version while content is a result of Merge
}

// File is the name and content of a file.
type File struct {
	Name, Text string
	inDir      bool
	readErr    string // why the file could not be read; empty on success
}

// Wrap attributes a parse error to this file. If Parse returns the result, it is called again with the previous content
// of the file. Wrap returns err unchanged if the file was not read from a directory, because [Reloader] prefixes all
// errors with its path.
func (f File) Wrap(err error) error {
	if !f.inDir {
		return err
	}
	return &fileError{f, err}
}

// fileError is an error in one file of a directory.
type fileError struct {
	file File
	err  error
}

func (e *fileError) Error() string { return e.file.Name + ": " + e.err.Error() }
func (e *fileError) Unwrap() error { return e.err }

// ParseSingle adapts a parser of a single file to [Reloader.Parse].
func ParseSingle[T any](parse func([]byte) (T, error)) func([]File) (T, error) {
	return func(files []File) (T, error) { return parse([]byte(files[0].Text)) }
}

// Load returns the parsed content. If the file is missing or invalid, for example while it is being written, Load
// returns the previous content and the error. In a directory this applies to each file separately, so an invalid file
// does not delay changes to other files, such as a revocation.
func (r *Reloader[T]) Load(now time.Time) (T, error) {
	content, _, err := r.refresh(now)
	return content, err
}

// Revision returns a number that changes after each change of the content, once two successive reads agree. The delay
// keeps a partly written key file from disconnecting the peers whose keys are still missing.
func (r *Reloader[T]) Revision(now time.Time) uint64 {
	_, revision, _ := r.refresh(now)
	return revision
}

// refresh reads the files if a read is due. It logs an error once two successive reads have failed.
func (r *Reloader[T]) refresh(now time.Time) (T, uint64, error) {
	r.mu.Lock()
	content, revision, err, warn := r.refreshLocked(now)
	r.mu.Unlock()
	if warn && !r.Quiet {
		slog.Warn("cannot read a file used for ticket validation; its previous content remains in use", "file", r.Path, "error", err)
	}
	return content, revision, err
}

func (r *Reloader[T]) refreshLocked(now time.Time) (content T, revision uint64, err error, warn bool) {
	if elapsed := now.Sub(r.readAt); r.readAt.IsZero() || elapsed < 0 || elapsed >= ReloadInterval {
		before := r.err
		r.readLocked(now)
		switch {
		case r.err == nil:
			r.warned = false
		case before != nil && !r.warned:
			r.warned, warn = true, true
		}
	}
	return r.content, r.revision, r.err, warn
}

func (r *Reloader[T]) readLocked(now time.Time) {
	first := r.readAt.IsZero()
	r.readAt = now
	files, err := r.readFiles()
	settled := r.Merge != nil && r.rewrite.settled(r.Path, !slices.Equal(files, r.lastRead), now)
	if r.truncatedLocked(err == nil && !first && len(files) == 1 && files[0].Text == "", now) {
		err = fmt.Errorf("%s: it is empty, which takes effect after %v", r.Path, r.EmptyGrace)
	}
	if err != nil {
		r.lastRead, r.err = nil, err
		return
	}
	if r.lastRead == nil || !slices.Equal(files, r.lastRead) {
		r.lastRead, r.err, r.changed = files, nil, !first
		if err := r.parseLocked(slices.Clone(files)); err != nil {
			r.err = fmt.Errorf("%s: %w", r.Path, err)
		}
	} else if r.changed {
		r.changed = false
		r.revision++
	}
	if settled && r.pending != nil && r.err == nil {
		r.content, r.pending = *r.pending, nil
		r.revision++
	}
}

// truncatedLocked records whether the file is empty, and reports whether it has been empty for less than EmptyGrace.
func (r *Reloader[T]) truncatedLocked(empty bool, now time.Time) bool {
	if !empty || r.EmptyGrace == 0 {
		r.emptySince = time.Time{}
		return false
	}
	if r.emptySince.IsZero() {
		r.emptySince = now
		if info, err := os.Stat(r.Path); err == nil && info.ModTime().Before(now) {
			r.emptySince = info.ModTime() // an idle node may not have read the file for a long time
		}
	}
	return now.Sub(r.emptySince) < r.EmptyGrace
}

// parseLocked parses files and returns the first error. It replaces each invalid file by its last valid content, or
// omits the file if it has never been valid.
func (r *Reloader[T]) parseLocked(files []File) (first error) {
	for {
		content, err := r.parse(files)
		if err == nil {
			if r.Merge != nil && r.lastValid != nil {
				r.pending = new(content)
				content = r.Merge(r.content, content)
			}
			r.content, r.lastValid = content, files
			return first
		}
		if first == nil {
			first = err
		}
		bad, ok := errors.AsType[*fileError](err)
		if !ok {
			return first
		}
		i := slices.Index(files, bad.file)
		previous := slices.IndexFunc(r.lastValid, func(p File) bool { return p.Name == bad.file.Name && p != bad.file })
		if previous >= 0 {
			files[i] = r.lastValid[previous]
		} else {
			files = slices.Delete(files, i, i+1)
		}
	}
}

// parse calls Parse, unless one of the files could not be read.
func (r *Reloader[T]) parse(files []File) (none T, err error) {
	for _, p := range files {
		if p.readErr != "" {
			return none, p.Wrap(errors.New(p.readErr))
		}
	}
	return r.Parse(files)
}

// readFiles reads the file, or the files of the directory sorted by name. On success the result is not nil.
func (r *Reloader[T]) readFiles() ([]File, error) {
	if info, err := os.Stat(r.Path); !r.AllowDir || err != nil || !info.IsDir() {
		text, err := input.ReadFile(r.Path, MaxReloadBytes)
		return []File{{Name: r.Path, Text: string(text)}}, err
	}
	entries, err := os.ReadDir(r.Path) // sorted by name
	if err != nil {
		return nil, err
	}
	extensions := r.Extensions
	if extensions == nil {
		extensions = []string{".json"}
	}
	files, remaining := []File{}, MaxReloadBytes
	for _, e := range entries {
		if e.IsDir() || !slices.Contains(extensions, strings.ToLower(filepath.Ext(e.Name()))) || strings.HasPrefix(e.Name(), ".") {
			continue
		}
		text, err := input.ReadFile(filepath.Join(r.Path, e.Name()), MaxReloadBytes)
		if errors.Is(err, fs.ErrNotExist) { // deleted after it was listed
			continue
		}
		remaining -= len(text)
		if remaining < 0 {
			return nil, fmt.Errorf("%s: its files have more than %d bytes together", r.Path, MaxReloadBytes)
		}
		file := File{Name: e.Name(), Text: string(text), inDir: true}
		if pathErr, ok := errors.AsType[*fs.PathError](err); ok { // every error of ReadFile is a PathError
			file.readErr = pathErr.Err.Error()
		}
		files = append(files, file)
	}
	return files, nil
}
