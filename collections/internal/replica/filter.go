package replica

import (
	"iter"
	"slices"
	"sort"
	"strings"
)

// KeyFilter selects the encoded keys of a table that start with Key or, if Exact is set, that equal it. The zero value
// selects everything.
type KeyFilter struct {
	Key   string
	Exact bool
}

// IsZero reports whether f selects everything.
func (f KeyFilter) IsZero() bool { return f == KeyFilter{} }

// Matches reports whether a change concerns the selected keys.
func (f KeyFilter) Matches(c *Change) bool {
	return c.Kind == ChangeCleared || c.Key == f.Key || (!f.Exact && strings.HasPrefix(c.Key, f.Key))
}

// MatchingRows is like [Frozen.Rows] for the selected keys.
func (f *Frozen) MatchingRows(filter KeyFilter) iter.Seq[Change] {
	if filter.IsZero() {
		return f.Rows()
	}
	return func(yield func(Change) bool) {
		for r := range f.Table().Range(filter.Key, "") {
			c := Change{Kind: ChangePut, Key: r.Key, New: r.Value, Expires: r.Expires}
			if !filter.Matches(&c) || !yield(c) {
				return
			}
		}
	}
}

// maxSpans limits the spans of a FilteredLog. More spans are merged, which makes reads scan more changes.
const maxSpans = 16

// versionSpan holds the versions v with after < v <= last.
type versionSpan struct{ after, last uint64 }

// FilteredLog reads the changes of a replica that match a filter. It records which versions can have such changes, so a
// read skips the other versions, and succeeds even if the replica has dropped them.
type FilteredLog struct {
	Filter KeyFilter
	spans  []versionSpan // ascending, and never empty
}

// NewFilteredLog returns a log of r. The caller must call Record for each later change of r that matches f.
func NewFilteredLog(r *Replica, f KeyFilter) FilteredLog {
	return FilteredLog{f, []versionSpan{{0, r.applied.Version}}}
}

// Record records that the command that r is applying has a matching change.
func (l *FilteredLog) Record(r *Replica) {
	version := r.applied.Version
	if l.spans[len(l.spans)-1].last == version {
		return
	}
	if len(l.spans) == maxSpans {
		i := maxSpans - 2
		if l.spans[1].last <= r.changes.floor { // both of the oldest spans are dropped, so merging them loses nothing
			i = 0
		}
		l.spans[i].last = l.spans[i+1].last
		l.spans = slices.Delete(l.spans, i+1, i+2)
	}
	l.spans = append(l.spans, versionSpan{version - 1, version})
}

// ChangesAfter is like [Replica.ChangesAfter] for the matching changes.
func (l *FilteredLog) ChangesAfter(r *Replica, position uint64) (changes []Change, ok bool) {
	version, ok := r.history.version(position)
	if !ok {
		return nil, false
	}
	for _, s := range l.spans {
		if s.last <= version {
			continue
		}
		s.after = max(s.after, version)
		if s.after < r.changes.floor {
			return nil, false
		}
		changes = r.changes.appendMatches(changes, s, l.Filter)
	}
	return changes, true
}

// appendMatches appends the changes in a span that match f.
func (c *changeLog) appendMatches(out []Change, s versionSpan, f KeyFilter) []Change {
	for _, b := range c.blocks[c.firstBlockAfter(s.after):] {
		first := sort.Search(len(b.list), func(i int) bool { return b.list[i].Version > s.after })
		for i := first; i < len(b.list); i++ {
			if b.list[i].Version > s.last {
				return out
			}
			if f.Matches(&b.list[i]) {
				out = append(out, b.list[i])
			}
		}
	}
	return out
}
