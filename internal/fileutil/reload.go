// Package reread holds what files contain, and reads them again when they change: keys, revoked tickets, collateral.
package reread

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

	"github.com/mosaik-go/mosaik/internal/input"
)

const (
	// Most is the greatest number of bytes of a file, and of all files of a folder together.
	Most = 1 << 20
	// After is the time after which files are read again.
	After = 100 * time.Millisecond
)

// File holds the content of a file, or of a folder if Folder is set. It is safe for concurrent use.
type File[T any] struct {
	Path    string
	Folder  bool     // Path can be a folder: its files whose names have one of the endings, in upper or lower case, are read
	Endings []string // nil: .json
	Parse   func([]Page) (T, error)

	// EmptyGrace is how long the previous content remains in use after the file has become empty, because a writer may
	// have truncated it.
	EmptyGrace time.Duration

	mu       sync.Mutex // guards all that follows
	read     time.Time  // when the file was last read
	text     []Page     // its content then; nil if reading failed
	valid    []Page     // what content was made of
	content  T
	err      error     // why the latest text is not valid
	changed  bool      // the latest read found another text than the one before
	revision uint64    // number of contents that two successive reads found
	warned   bool      // err was logged
	emptied  time.Time // when the file became empty; zero if it is not
}

// Page is the text of one file.
type Page struct {
	Name, Text string
	inFolder   bool
	unread     string // why the file could not be read; empty if it could
}

// Wrap adds the name of the file to an error of a parser. It adds nothing if the file is not in a folder, because [File]
// puts its path in front of all errors. A parser that returns the result is called again, with the previous text of that file.
func (p Page) Wrap(err error) error {
	if !p.inFolder {
		return err
	}
	return &pageError{p, err}
}

// pageError is what is wrong with one file of a folder.
type pageError struct {
	page Page
	err  error
}

func (e *pageError) Error() string { return e.page.Name + ": " + e.err.Error() }
func (e *pageError) Unwrap() error { return e.err }

// One returns a parser for a single file.
func One[T any](parse func([]byte) (T, error)) func([]Page) (T, error) {
	return func(pages []Page) (T, error) { return parse([]byte(pages[0].Text)) }
}

// Load returns the content of the file. If the file is missing or not valid, for example while it is being written, Load
// returns the previous content and the error. In a folder that holds for each file by itself: one that is not valid does not
// keep changes of the others from being applied, which may revoke something.
func (f *File[T]) Load(now time.Time) (T, error) {
	content, _, err := f.look(now)
	return content, err
}

// Settled returns a number that changes after each change of the content. It waits until two successive reads find the
// same text: a file that is being written may lack keys for a moment, and must not disconnect their peers.
func (f *File[T]) Settled(now time.Time) uint64 {
	_, revision, _ := f.look(now)
	return revision
}

// look reads the file if that is due. An error that two successive reads find is logged.
func (f *File[T]) look(now time.Time) (T, uint64, error) {
	f.mu.Lock()
	content, revision, err, warn := f.lookLocked(now)
	f.mu.Unlock()
	if warn {
		slog.Warn("a file for the validation of tickets cannot be read; its previous content remains in use", "file", f.Path, "error", err)
	}
	return content, revision, err
}

func (f *File[T]) lookLocked(now time.Time) (content T, revision uint64, err error, warn bool) {
	if since := now.Sub(f.read); f.read.IsZero() || since < 0 || since >= After {
		before := f.err
		f.readLocked(now)
		switch {
		case f.err == nil:
			f.warned = false
		case before != nil && !f.warned:
			f.warned, warn = true, true
		}
	}
	return f.content, f.revision, f.err, warn
}

func (f *File[T]) readLocked(now time.Time) {
	first := f.read.IsZero()
	f.read = now
	text, err := f.pages()
	if f.truncatedLocked(err == nil && !first && len(text) == 1 && text[0].Text == "", now) {
		err = fmt.Errorf("%s: it is empty, which takes effect after %v", f.Path, f.EmptyGrace)
	}
	if err != nil {
		f.text, f.err = nil, err
		return
	}
	if f.text != nil && slices.Equal(text, f.text) {
		if f.changed {
			f.changed = false
			f.revision++
		}
		return
	}
	f.text, f.err, f.changed = text, nil, !first
	if err := f.parseLocked(slices.Clone(text)); err != nil {
		f.err = fmt.Errorf("%s: %w", f.Path, err)
	}
}

// truncatedLocked records whether the file is empty, and reports whether it has been empty for less than EmptyGrace.
func (f *File[T]) truncatedLocked(empty bool, now time.Time) bool {
	if !empty || f.EmptyGrace == 0 {
		f.emptied = time.Time{}
		return false
	}
	if f.emptied.IsZero() {
		f.emptied = now
		if info, err := os.Stat(f.Path); err == nil && info.ModTime().Before(now) {
			f.emptied = info.ModTime() // an idle node may not have read the file for a long time
		}
	}
	return now.Sub(f.emptied) < f.EmptyGrace
}

// parseLocked makes the content of the pages, and returns the first error. A page that is not valid is replaced by the previous
// text of its file, or left out.
func (f *File[T]) parseLocked(pages []Page) (first error) {
	for {
		content, err := f.parse(pages)
		if err == nil {
			f.content, f.valid = content, pages
			return first
		}
		if first == nil {
			first = err
		}
		bad, is := errors.AsType[*pageError](err)
		if !is {
			return first
		}
		at := slices.Index(pages, bad.page)
		was := slices.IndexFunc(f.valid, func(p Page) bool { return p.Name == bad.page.Name && p != bad.page })
		if was >= 0 {
			pages[at] = f.valid[was]
		} else {
			pages = slices.Delete(pages, at, at+1)
		}
	}
}

// parse is Parse for pages of which some may not have been read.
func (f *File[T]) parse(pages []Page) (none T, err error) {
	for _, p := range pages {
		if p.unread != "" {
			return none, p.Wrap(errors.New(p.unread))
		}
	}
	return f.Parse(pages)
}

// pages reads the file, or all files of the folder in the order of their names. The result is not nil.
func (f *File[T]) pages() ([]Page, error) {
	if info, err := os.Stat(f.Path); !f.Folder || err != nil || !info.IsDir() {
		text, err := input.ReadFile(f.Path, Most)
		return []Page{{Name: f.Path, Text: string(text)}}, err
	}
	entries, err := os.ReadDir(f.Path) // in the order of names
	if err != nil {
		return nil, err
	}
	endings := f.Endings
	if endings == nil {
		endings = []string{".json"}
	}
	pages, left := []Page{}, Most
	for _, e := range entries {
		if e.IsDir() || !slices.Contains(endings, strings.ToLower(filepath.Ext(e.Name()))) || strings.HasPrefix(e.Name(), ".") {
			continue
		}
		text, err := input.ReadFile(filepath.Join(f.Path, e.Name()), Most)
		if errors.Is(err, fs.ErrNotExist) { // deleted after it was listed
			continue
		}
		if left -= len(text); left < 0 {
			return nil, fmt.Errorf("%s: its files have more than %d bytes together", f.Path, Most)
		}
		page := Page{Name: e.Name(), Text: string(text), inFolder: true}
		if failed, is := errors.AsType[*fs.PathError](err); is { // as all errors of ReadFile are
			page.unread = failed.Err.Error()
		}
		pages = append(pages, page)
	}
	return pages, nil
}
