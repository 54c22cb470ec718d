package collections

import (
	"context"
	"errors"

	"github.com/mosaik-go/mosaik/codec"
	"github.com/mosaik-go/mosaik/collections/internal/replica"
	"github.com/mosaik-go/mosaik/groups"
)

// ChangeKind is the kind of a [Change].
type ChangeKind uint8

// The kinds of changes.
const (
	// Reset invalidates all changes and elements seen before: the current elements follow. It comes first if
	// the changes since the given version are no longer available.
	Reset    ChangeKind = iota + 1
	Put                 // Key was set to New; Old is the previous value
	Deleted             // Key with the value Old was removed by a write
	Expired             // Key with the value Old has expired, see [Expire]
	Evicted             // Key with the value Old was evicted from a full queue, see [Bounded]
	Cleared             // all elements were removed
	Inserted            // New was inserted at position At of a Vec
	Replaced            // New has replaced Old at position At of a Vec
	Removed             // Old was removed from position At of a Vec, also because the Vec was full
)

var changeKinds = [...]string{Reset: "reset", Put: "put", Deleted: "deleted", Expired: "expired", Evicted: "evicted", Cleared: "cleared",
	Inserted: "inserted", Replaced: "replaced", Removed: "removed"}

// String returns the kind in lower case.
func (k ChangeKind) String() string {
	if int(k) >= len(changeKinds) || changeKinds[k] == "" {
		return "unknown"
	}
	return changeKinds[k]
}

// Change is one change of a collection.
type Change[K comparable, V any] struct {
	Kind     ChangeKind
	Key      K
	At       int // position in a Vec
	New, Old V

	// Version is the point in the history at which the change happened. One write can cause several changes.
	Version Version

	// Resume is the position to pass to Watch, on any node, to continue after this change. It is more than a
	// version and has no other use. If this is not the last change of its write, Watch repeats the others of
	// that write. If the initial elements were not read to the end, Watch repeats all of them after a Reset. So
	// it does if the collection continues without some of the writes that were seen: from a backup, after the loss of
	// a majority, or anew since it was in memory and all its members have stopped.
	Resume Version
}

// event is a change as the collection stores it.
type event struct {
	kind            ChangeKind
	at              int
	version, resume Version
	now, was        row // typ is empty if there is none
}

// read decodes a change for the types of the program, which may make another kind of it. It returns false if they have
// no place for it.
func (e *event) read(key, now, was any) bool {
	if e.kind >= Put && e.kind <= Evicted && !e.now.read(key, nil, nil) {
		return false
	}
	c := e.now.of.(*collection)
	before := c.types.valueAs(e.was.typ, e.was.value, was)
	err := c.types.valueAs(e.now.typ, e.now.value, now)
	switch {
	case errors.Is(err, codec.ErrLoss) && e.kind == Put: // reads do not show the row any more
		e.kind = Deleted
		return e.was.typ != "" && before == nil
	case errors.Is(err, codec.ErrLoss): // the positions in a list must stay right
		return true
	default:
		return err == nil
	}
}

// watch implements core.
func (c *collection) watch(ctx context.Context, from Version, yield func(*event) bool) {
	var hidden *replica.Change // the first of the two changes that import a failed job, see appendPush
	c.follow(ctx, from, func(s *replica.Schema, x *replica.Change, resume Version) bool {
		switch top := string(replica.TopRank); {
		case x.Rank == top:
			hidden = x
			return true
		case x.OldRank == top && hidden != nil:
			both := *x
			both.Old, both.OldRank = hidden.Old, hidden.OldRank
			x, hidden = &both, nil
		}
		return yield(&event{
			kind: ChangeKind(x.What) + 1, at: x.At, version: Version(x.Version), resume: resume,
			now: c.rowOf(s, x.Key, x.Rank, x.New), was: c.rowOf(s, x.Key, x.OldRank, x.Old),
		})
	})
}

// resume implements core.
func (c *collection) resume() Version {
	at := again // of a closed handle
	c.see(func(m *machine) { at = Version(m.data.History().Position(m.data.At().Version)) })
	return at
}

// again is the Resume of elements that were not read to the end: they are repeated after a Reset.
const again Version = replica.NoPosition

// wasReset is the replica.What of a Reset. The replica itself has no such change.
const wasReset replica.What = 0

// follow calls yield with the changes after a version, until yield returns false, ctx ends or the handle is
// closed.
func (c *collection) follow(ctx context.Context, from Version, yield func(*replica.Schema, *replica.Change, Version) bool) {
	n := &c.instance.numbers
	n.watchers.Add(1)
	defer n.watchers.Add(-1)
	var last *machine // the machine of the previous pass
	for {
		committed := c.group.When().Committed()
		var seen *machine
		var frozen *replica.Frozen
		var changes []replica.Change
		var schema replica.Schema
		var history *replica.History
		var ahead bool
		c.see(func(m *machine) {
			var ok bool
			seen, schema, history = m, *m.data.Schema(), m.data.History()
			changes, ok = m.data.After(uint64(from))
			ahead = ok && !m.data.Reaches(uint64(from))
			begins := last == nil && from == 0
			replaced := last != nil && last != m // this node has fetched a new copy
			if !ok || begins || replaced {
				frozen = m.freeze()
			}
		})
		switch {
		case seen == nil:
			return
		case frozen != nil:
			if from != 0 {
				n.resets.Inc()
			}
			if !c.reset(frozen, from, yield) {
				return
			}
			from = Version(history.Position(frozen.At().Version))
		default:
			if from == 0 && len(changes) > 0 {
				from = again // zero would begin with the elements, without a Reset
			}
			for i := range changes {
				if i == len(changes)-1 || changes[i+1].Version != changes[i].Version {
					from = Version(history.Position(changes[i].Version))
				}
				if !yield(&schema, &changes[i], from) {
					return
				}
			}
		}
		last = seen
		if !awaitChange(ctx, committed, ahead) {
			return
		}
	}
}

// awaitChange waits until there may be something new. It returns false if the loop has to end. If the loop is ahead of
// this node's copy, there is no change when the group continues in another history, without what the loop has seen: so
// the wait is short.
func awaitChange(ctx context.Context, committed groups.Watch, ahead bool) bool {
	wait, cancel := ctx, func() {}
	if ahead {
		wait, cancel = context.WithTimeout(ctx, keepPause)
	}
	defer cancel()
	_, err := committed.Changed(wait)
	return err == nil || ahead && ctx.Err() == nil && errors.Is(err, context.DeadlineExceeded)
}

// reset yields the current elements, after a Reset if the loop has seen earlier changes.
func (c *collection) reset(f *replica.Frozen, from Version, yield func(*replica.Schema, *replica.Change, Version) bool) bool {
	version := f.At().Version
	next, now := replica.Change{What: wasReset, Version: version}, c.now() // what comes next, as the last one is not like the others
	for x := range f.Rows() {
		if x.Expires != 0 && x.Expires <= now {
			continue
		}
		if (next.What != wasReset || from != 0) && !yield(f.Schema(), &next, again) {
			return false
		}
		next, next.Version = x, version
	}
	return next.What == wasReset && from == 0 || yield(f.Schema(), &next, Version(f.History().Position(version)))
}
