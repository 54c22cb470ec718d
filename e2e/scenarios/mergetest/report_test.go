package mergetest

import (
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"

	"github.com/mosaik-go/mosaik/groups"
	"github.com/mosaik-go/mosaik/status"
)

// precision is how a note states the number of dropped writes.
type precision string

const (
	exactly precision = ""
	upTo    precision = "up to "
	unknown precision = "an unknown number"
)

// report is the content of the note writes-dropped. It is zero if a host has no such note.
type report struct {
	precision precision
	writes    int
	copy      string // path of the saved copy
}

var (
	countPattern = regexp.MustCompile(`^a merge has dropped (up to |an unknown number|)(\d*)`)
	copyPattern  = regexp.MustCompile(`the earlier state is in ([^;]+)`)
)

// admits reports whether the report is true if n writes were dropped.
func (r report) admits(n int) bool {
	return r.precision == unknown || n == r.writes || (r.precision == upTo && n < r.writes)
}

func (l *lab) groupStatus(h *host) status.Group {
	list := l.net.Node(h.index).Status().Groups
	return list[slices.IndexFunc(list, func(g status.Group) bool { return g.ID == h.status().Group })]
}

func (l *lab) reportOf(h *host) (r report) {
	l.Helper()
	g := l.groupStatus(h)
	i := slices.Index(g.NoteCodes, status.CodeWritesDropped)
	if i < 0 {
		return r
	}
	count := countPattern.FindStringSubmatch(g.Notes[i])
	if count == nil {
		l.Fatalf("host %d has an unexpected note: %s", h.index, g.Notes[i])
	}
	r.precision = precision(count[1])
	if r.precision != unknown {
		r.writes = must(strconv.Atoi(count[2]))
	}
	if path := copyPattern.FindStringSubmatch(g.Notes[i]); path != nil {
		r.copy = path[1]
	}
	return r
}

// copies returns the files in the host's directory for saved copies.
func (h *host) copies() []string {
	if h.dir == "" {
		return nil
	}
	return must(filepath.Glob(filepath.Join(h.dir, "dropped", "*", "*")))
}

// readCopy returns the state in a saved copy.
func (l *lab) readCopy(path string) state {
	l.Helper()
	node, index := l.net.Add(), l.net.Len()-1
	defer l.net.Kill(index)
	r := openReplica(node, l.kind, fmt.Sprint("copy", index), l.options[0], groups.StartFrom(groups.BackupIn(path, groupName)))
	l.await("a group starts from "+path, func() bool { return r.status().Online })
	return r.state()
}

// wantNothingDropped checks that hosts have no note about dropped writes, and no saved copy.
func (l *lab) wantNothingDropped(hosts ...*host) {
	l.Helper()
	for _, h := range hosts {
		if r := l.reportOf(h); r != (report{}) || len(h.copies()) > 0 {
			l.Errorf("host %d reports %+v and has the copies %q, want neither", h.index, r, h.copies())
		}
	}
}

// wantDropped checks that hosts report exactly n dropped writes.
func (l *lab) wantDropped(n int, hosts ...*host) {
	l.Helper()
	for _, h := range hosts {
		if r := l.reportOf(h); r.precision != exactly || r.writes != n {
			l.Errorf("host %d reports %+v, want exactly %d writes", h.index, r, n)
		}
	}
}

// wantCounted checks that each host has a note that is true if n writes were dropped.
func (l *lab) wantCounted(n int, hosts ...*host) {
	l.Helper()
	for _, h := range hosts {
		if r := l.reportOf(h); r.precision == unknown || !r.admits(n) {
			l.Errorf("host %d reports %+v, but %d writes were dropped", h.index, r, n)
		}
	}
}

// wantCopy checks that the note of each host names a copy with a state.
func (l *lab) wantCopy(want state, hosts ...*host) {
	l.Helper()
	for _, h := range hosts {
		l.wantCopyAmong([]state{want}, h)
	}
}

// wantCopyAmong checks that the note of a host names a copy with one of some states. A restore ends the claims of jobs.
func (l *lab) wantCopyAmong(want []state, h *host) {
	l.Helper()
	if path := l.reportOf(h).copy; path == "" || !slices.Contains(h.copies(), path) {
		l.Errorf("the note of host %d names the copy %q, and its store has %q", h.index, path, h.copies())
	} else if got := l.readCopy(path); !slices.ContainsFunc(want, got.equalsReleased) {
		l.Errorf("the copy of host %d has %v, want one of %v", h.index, got, want)
	}
}
